//! Every difference over odd bytes that is meant, one name each.
//!
//! No peer sends any of this. Where Java's own two JSON readers disagree, where it accepts
//! damage by accident, or where it judges what it never uses, its answer is not worth a rule in
//! the server. What is about good requests is a rule of `oracle/rules.rs` instead.

/// A case and its answers, as far as they can explain a difference.
pub(crate) struct Evidence<'a> {
    /// The description of the difference.
    pub(crate) text: &'a str,
    /// Names of known differences that the request may show.
    pub(crate) notes: &'a [&'static str],
    pub(crate) version: i32,
    /// Whether a byte was changed.
    pub(crate) damaged: bool,
    /// Whether only one server refused the request or closed the connection.
    pub(crate) one_refused: bool,
    /// Whether Java did not answer.
    pub(crate) java_silent: bool,
}

// Differences that are explained by what was sent.

/// If a key occurs twice, one of fastjson's readers uses the first value, the other the last.
/// Blanks and quotes decide which of them reads the text. Here the last value always counts.
pub(crate) const KEY_TWICE: &str = "a key twice";
/// fastjson accepts comments and control characters between tokens at most places, but not before a
/// colon, nor inside of a value that it skips. Here they are accepted everywhere.
pub(crate) const ODD_BLANKS: &str = "comments and control characters as blanks";
/// At some places fastjson takes 0x1A for the end of the input. Here it is a control character.
pub(crate) const END_MARK: &str = "the character that ends fastjson's input";
/// fastjson accepts a no-break space after some values. Here it is never accepted.
pub(crate) const NO_BREAK_SPACE: &str = "a no-break space";
/// Some of fastjson's readers accept leading and repeated commas. Here all do.
pub(crate) const COMMAS: &str = "more commas than it takes";
/// Words that are not JSON. fastjson accepts them at some places only.
pub(crate) const WORDS: &str = "undefined or NaN";
/// Java reads `2D` as the text `2.0`. Here it becomes `2`.
pub(crate) const LETTER: &str = "a number with a letter";
/// Java makes integers of decimals and of texts with commas, and texts of objects. Here such a value
/// is refused, and a number becomes text as it is written.
pub(crate) const CONVERSION: &str = "a value of another type";
/// A number, or another value, in the place of a key. Here it is accepted; Java refuses it at some
/// places.
pub(crate) const NO_NAME: &str = "a key that is no name";
/// Java refuses a request because of a field that it does not use. Here the field is not parsed.
pub(crate) const UNREAD: &str = "a field that nobody reads";
/// Java reads a map beyond its end. Here the lengths of a binary header must match.
pub(crate) const LENGTHS: &str = "lengths that do not add up in a binary header";
/// `Integer.parseInt` accepts digits of all scripts. Here only ASCII digits are numbers.
pub(crate) const DIGITS: &str = "digits of another script";
/// See the rule `Unregister`.
pub(crate) const NO_ID: &str = "a 104 without an id";
/// See the rule `Mappings`: what is absent is added even under an equal version.
pub(crate) const OTHER_MAPPING: &str = "another mapping under the same version";
/// Java stores and prints a counter that is null; here it is 0.
pub(crate) const NULL_COUNTER: &str = "a null in a DataVersion";

/// The name of the known difference that explains a case, if one does.
pub(crate) fn excuse(case: &Evidence<'_>) -> Option<&'static str> {
    by_remark(case)
        .or_else(|| by_tables(case))
        .or_else(|| by_damage(case))
        .or_else(|| case.notes.first().copied())
}

/// Finds the known difference by the reason in our answer.
fn by_remark(case: &Evidence<'_>) -> Option<&'static str> {
    let remarks = [
        // Java answers with code 0, but applies only a part of the registration
        (
            "topicConfigSerializeWrapper is null",
            "a wrapper that is null",
        ),
        ("topicName is null", "a handler that fails half way"),
        // Java stores it under the key null
        ("static topic has no bname", "a mapping without a bname"),
        // Java allocates as much as the length field says and never answers, or reads on after a
        // negative count
        (
            "bad length or count",
            "a length that claims too much, or too little",
        ),
        // Java converts objects, arrays and booleans to text
        (
            "number or string expected",
            "a text that is neither text nor number",
        ),
        // Java reads it as null
        ("dataVersion expected", "a DataVersion that is none"),
        // Java accepts a single value in the place of a list
        (
            "filterServerList expected",
            "filter servers that are no list",
        ),
    ];
    let found = remarks
        .iter()
        .find(|(remark, _)| case.text.contains(remark));
    // Java answers with code 0 and stores nothing
    let nothing = !case.text.contains("\n  206\n");
    let no_name = nothing && case.text.contains("the body is not a TopicRouteData");
    // Java answers with code 0 and stores an empty group
    let bytes = case.version < 37 && case.text.contains("not UTF-8");
    if let Some((_, name)) = found {
        return Some(name);
    }
    if no_name {
        return Some("a handler that fails half way");
    }
    bytes.then_some("a bare wrapper that is not UTF-8")
}

/// Entries that only Java still shows: nulls among filter servers, and old mappings.
fn by_tables(case: &Evidence<'_>) -> Option<&'static str> {
    let null = ["[null", ",null"]
        .iter()
        .any(|null| case.text.contains(null));
    if null && case.text.contains("filterServerTable") {
        return Some("a null filter server");
    }
    // The changed name belongs to another case, whose mapping Java never removes
    let mapping = case.damaged && case.text.contains("topicQueueMappingByBroker");
    mapping.then_some("a mapping of another case")
}

/// A changed byte that only one of the two parsers refuses.
fn by_damage(case: &Evidence<'_>) -> Option<&'static str> {
    if !case.damaged {
        return None;
    }
    if case.java_silent {
        return Some("a damaged text that Java never answers");
    }
    case.one_refused.then_some("a damaged text")
}
