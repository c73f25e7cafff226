//! Reads the steps of the tutorial, and compares real output with the output that it shows.

const PAGE: &str = include_str!("../../../../docs/tutorial.md");

pub(super) enum Step {
    /// A line of an `sh` block, which must succeed.
    Run(&'static str),
    /// A command of a `console` block, with the lines below it.
    Compare {
        command: &'static str,
        expected: String,
    },
    /// A block quotation, which must appear on the status page.
    Look(&'static str),
}

pub(super) fn steps() -> Vec<Step> {
    let mut steps = Vec::new();
    let mut language = None;
    for line in PAGE.lines() {
        match (language, line.strip_prefix("```")) {
            (None, Some(name)) => language = Some(name),
            (Some(_), Some(_)) => language = None,
            (None, None) => steps.extend(line.strip_prefix("> ").map(Step::Look)),
            (Some("sh"), None) => steps.push(Step::Run(line)),
            (Some("console"), None) => match (line.strip_prefix("$ "), steps.last_mut()) {
                (Some(command), _) => steps.push(Step::Compare {
                    command,
                    expected: String::new(),
                }),
                (None, Some(Step::Compare { expected, .. })) => expected.extend([line, "\n"]),
                (None, _) => panic!("output without a command: {line}"),
            },
            (Some(other), None) => panic!("a block of `{other}` would not be tested"),
        }
    }
    steps
}

/// The address that the reader opens in a browser.
pub(super) fn status_url() -> &'static str {
    let (_, rest) = PAGE.split_once("Open <").unwrap();
    rest.split_once('>').unwrap().0
}

/// The id of the message that was sent: the first one in any output.
#[derive(Default)]
pub(super) struct MessageId(Option<String>);

impl MessageId {
    /// Replaces this id with the tutorial's. The id of another message stays, and so does not match.
    pub(super) fn as_on_page(&mut self, output: &str) -> String {
        if self.0.is_none() {
            self.0 = find_message_id(output).map(str::to_owned);
        }
        match &self.0 {
            Some(id) => output.replace(id, find_message_id(PAGE).unwrap()),
            None => output.to_owned(),
        }
    }
}

fn find_message_id(text: &str) -> Option<&str> {
    let is_id = |word: &&str| word.len() >= 32 && word.chars().all(|c| c.is_ascii_hexdigit());
    text.split_whitespace().find(is_id)
}

/// Whether the output is the expected text, apart from dates, times and white space. In the expected
/// text, `...` stands for anything.
pub(super) fn matches(expected: &str, output: &str) -> bool {
    let (expected, output) = (normalize(expected), normalize(output));
    let Some((first, rest)) = expected.split_once("...") else {
        return expected == output;
    };
    let (middle, last) = rest.rsplit_once("...").unwrap_or(("", rest));
    let mut parts = middle.split("...");
    output
        .strip_prefix(first)
        .and_then(|text| text.strip_suffix(last))
        .and_then(|text| parts.try_fold(text, |text, part| Some(text.split_once(part)?.1)))
        .is_some()
}

fn normalize(text: &str) -> String {
    let mask = |word: &str| {
        let shape = word.replace(|c: char| c.is_ascii_digit(), "0");
        match shape.as_str() {
            "0000-00-00" | "00:00:00" => shape,
            _ => word.to_owned(),
        }
    };
    let words: Vec<_> = text.split_whitespace().map(mask).collect();
    words.join(" ")
}

#[test]
fn only_times_and_omissions_may_differ() {
    assert!(matches(
        "at 2026-12-26 20:47:11",
        "at 2027-01-02 03:04:05\n"
    ));
    assert!(matches("a\n...\nb ... c\n...", "a\nx\nb y c\nz"));
    assert!(!matches("1 queue", "2 queue"));
    assert!(!matches("a", "a\nand a warning"));
    assert!(!matches("a ... b", "x a y b"));
    assert!(!matches("a ... b", "a y b x"));
    assert!(!matches("a ... b ... c ... d", "a x c x b x d"));
}

#[test]
fn tutorial_sends_receives_and_shows_an_outage() {
    let promises: Vec<_> = (steps().into_iter())
        .filter_map(|step| match step {
            Step::Run(_) => None,
            Step::Compare { expected, .. } => Some(expected),
            Step::Look(quotation) => Some(quotation.to_owned()),
        })
        .collect();
    let mut promises = promises.iter();
    for wanted in ["SEND_OK", "BODY: ", "is missing", "was lost with broker"] {
        assert!(promises.any(|text| text.contains(wanted)), "{wanted}");
    }
}
