//! Turns the value of `--server`, `--a` or `--b` into the words of the command that starts a server.

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::Path;

use which::which;

use crate::console;

/// Arguments that loadgen adds to a plain call of a namesrv binary.
const NAMESRV: &str = "-DbindAddress=127.0.0.1 -DlistenPort={port} -DkvConfigPath={dir}/kvConfig.json -Duser.home={dir}";
/// Arguments that are added to [`NAMESRV`] to enable the embedded controller.
const CONTROLLER: &str = "-DenableControllerInNamesrv=true -DcontrollerDLegerGroup=loadgen \
    -DcontrollerDLegerPeers=n0-{controller} -DcontrollerDLegerSelfId=n0 -DcontrollerStorePath={dir}/controller";

/// Returns the program and its arguments, which still have their placeholders. An error names `option`.
pub(super) fn parse(
    option: &str,
    target: &str,
    has_controller: bool,
) -> Result<Vec<String>, String> {
    let refuse = |why: &str| format!("{option}: {why}");
    if has_controller && target.to_socket_addrs().is_ok() {
        return Err(lacks_controller(option));
    }
    let words = shlex::split(target);
    let has_program = |words: &Vec<String>| words.first().is_some_and(|word| which(word).is_ok());
    let Some(mut words) = words.clone().filter(has_program) else {
        return Err(refuse(&why_no_program(option, target, words.as_deref())));
    };
    if is_plain_call(&words) {
        if has_controller && !names_controller(&words) {
            words.extend(CONTROLLER.split(' ').map(str::to_owned));
        }
        words.splice(1..1, NAMESRV.split(' ').map(str::to_owned));
    }
    if !words.iter().any(|word| has_port(word)) {
        return Err(refuse(&format!(
            "the program is {:?}, and its arguments lack {{port}} or {{addr}}, which tell it where to listen. \
             If it is namesrv, write: {option} {}",
            words[0],
            for_shell(&format!("{target} {NAMESRV}"))
        )));
    }
    match has_controller && !names_controller(&words) {
        true => Err(lacks_controller(option)),
        false => Ok(words),
    }
}

/// Returns `target` with one more argument such as `-Dkey=value`. Returns `None` for an address, and for a
/// command that does not show where it takes such arguments.
pub(crate) fn with_setting(target: &str, setting: &str) -> Option<String> {
    let mut words = shlex::split(target)?;
    which(words.first()?).ok()?;
    let position = match is_plain_call(&words) {
        true => 1,
        false => words
            .iter()
            .position(|word| word == "-DlistenPort={port}")?,
    };
    words.insert(position, setting.to_owned());
    shlex::try_join(words.iter().map(String::as_str)).ok()
}

/// A running server is refused too, because its controller would store the simulated groups forever.
fn lacks_controller(option: &str) -> String {
    format!(
        "controller-failover needs a {option} that loadgen starts: a namesrv binary, or a command with \
         {{controller}} for the address of its controller"
    )
}

pub(super) fn names_controller(words: &[String]) -> bool {
    words.iter().any(|word| word.contains("{controller}"))
}

fn has_port(word: &str) -> bool {
    word.contains("{port}") || word.contains("{addr}")
}

/// Whether a command looks like `./namesrv -Dkey=value`, and leaves the port to loadgen.
fn is_plain_call(words: &[String]) -> bool {
    let is_setting = |word: &String| word.starts_with("-D") && !has_port(word);
    words[1..].iter().all(is_setting)
}

/// Says what to type instead of `target`. `words` is `None` if `target` has an unclosed quote.
fn why_no_program(option: &str, target: &str, words: Option<&[String]>) -> String {
    let problem = match words {
        None => "a quote is missing".to_owned(),
        Some([]) => return "the value is empty. Give HOST:PORT, or a program".to_owned(),
        Some([program, ..]) => format!("there is no program {program:?}"),
    };
    if let Some(quoted) = with_quoted_path(target) {
        return format!(
            "{problem}. loadgen splits the value into words as a shell does, so add quotes around the \
             path: {option} {}",
            for_shell(&quoted)
        );
    }
    match words {
        Some([word]) if !word.contains('/') => unknown_word(word),
        _ => problem,
    }
}

/// If `target` begins with the path of a file that needs quotes, returns `target` with these quotes.
fn with_quoted_path(target: &str) -> Option<String> {
    let blanks = target.match_indices(' ').map(|(at, _)| at);
    let mut splits = blanks.chain([target.len()]).map(|at| target.split_at(at));
    let (path, arguments) = splits.rfind(|(path, _)| Path::new(path).is_file())?;
    let quoted = shlex::try_quote(path).ok()?;
    (quoted != path).then(|| format!("{quoted}{arguments}"))
}

/// Quotes a value so that it can be pasted into a shell.
fn for_shell(value: &str) -> String {
    let quoted = shlex::try_quote(value).unwrap_or_default();
    console::without_controls(&quoted)
}

/// The error for a single word that is neither a known address nor a program.
fn unknown_word(word: &str) -> String {
    let addr = match word.parse() {
        Ok(ip) => SocketAddr::new(ip, 9876).to_string(),
        Err(_) if word.contains(':') => return format!("cannot resolve {word:?} as HOST:PORT"),
        Err(_) => format!("{word}:9876"),
    };
    format!(
        "{word:?} is no program on the PATH. Write {addr} for a running server, or ./{word} for a file"
    )
}
