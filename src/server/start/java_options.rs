//! Finds settings that only Java gets: those in its environment variables and in its start script.

use std::path::{self, Path, PathBuf};
use std::{env, fs};

use super::java_data::{is_absent, missed_stores};
use crate::settings::Settings;
use crate::settings::keys::{self, Effect, Key, Kind};
use crate::settings::protection::tls::is_outgoing_key;
use crate::settings::protection::{is_protective, losses};

/// Apache's `runserver.sh` reads the first two, many other scripts the third, and the JVM the rest.
const VARIABLES: [&str; 6] = [
    "JAVA_OPT",
    "JAVA_OPT_EXT",
    "JAVA_OPTS",
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "_JAVA_OPTIONS",
];
const QUOTES: [char; 2] = ['"', '\''];

/// The keys without which a command would trust any server.
const VERIFYING: [&str; 2] = ["tls.client.authServer", "tls.client.trustCertPath"];

/// A `-Dkey=value` that would change the settings, or a script that may have one.
pub(super) struct Unapplied {
    pub(super) stops_server: bool,
    pub(super) stops_commands: bool,
    /// It shows no password.
    pub(super) message: String,
}

/// `file` is the argument of `-c`.
pub(super) fn unapplied(
    settings: &Settings,
    file: Option<&str>,
    defines: &[(String, String)],
) -> Vec<Unapplied> {
    let examine = |word: &str, source: &str| {
        let option = word.trim_start_matches(QUOTES).strip_prefix("-D")?;
        let (name, value) = option.split_once('=')?;
        // The image's scripts pass the variables on, and a later option may override them.
        if defines.contains(&(name.to_owned(), value.to_owned())) {
            return None;
        }
        let key = keys::find(name).filter(|key| key.effect != Effect::Never)?;
        judge(settings, key, value.trim_matches(QUOTES), source)
    };
    let mut found = Vec::new();
    for variable in VARIABLES {
        let options = env::var_os(variable).unwrap_or_default();
        let source = format!(
            "{variable} is ignored, because this program does not read that variable; set the key \
             in the -c file, or with -D on the command line"
        );
        let options = options.to_string_lossy();
        let words = options.split_whitespace();
        found.extend(words.filter_map(|word| examine(word, &source)));
    }
    for path in script_paths(settings, file) {
        let source = format!(
            "{path:?} is ignored, because this program does not run that script; move the key to \
             the -c file, or to JAVA_OPT_EXT if you use the container image"
        );
        match fs::read(&path) {
            Ok(script) => {
                let script = String::from_utf8_lossy(&script);
                found.extend(script_options(&script).filter_map(|word| examine(word, &source)));
            }
            Err(error) if is_absent(&error) => {}
            // Our unit hides /home, so this may say nothing about whether the script exists.
            Err(error) => found.push(Unapplied {
                stops_server: false,
                stops_commands: false,
                message: format!(
                    "{path:?} cannot be read: {error}; if it gives Java options such as \
                     -Dtls.server.mode or -Duser.home, move them to the -c file"
                ),
            }),
        }
    }
    found
}

/// What is lost because only Java gets this value. `None` if nothing is.
fn judge(settings: &Settings, key: &Key, value: &str, source: &str) -> Option<Unapplied> {
    let (name, java) = (key.name, with_value(settings, key, value)?);
    let target = match key.kind {
        Kind::DefaultOf([target, ..]) => target,
        _ => name,
    };
    let is_lost_protection =
        is_protective(target) && !settings.is_written(target) && losses(settings, &java).is_empty();
    let mut sentences = vec![format!("{name} in {source}")];
    if is_lost_protection && !key.is_secret() {
        let (default, value) = (key.shown_value(settings), value.escape_debug());
        // A file that is named must exist, even if its name is the default.
        let other = match name {
            "tls.config.file" => "remove that option of Java's".to_owned(),
            _ => format!("{name}={default}"),
        };
        sentences.push(format!(
            "Write {name}={value} there, or {other} to go without this protection"
        ));
    }
    let stores = match name {
        "user.home" => missed_stores(settings, &java),
        _ => Vec::new(),
    };
    let concerns_server = settings.opens_connections() || !is_outgoing_key(target);
    Some(Unapplied {
        stops_server: is_lost_protection && concerns_server || !stores.is_empty(),
        stops_commands: is_lost_protection && VERIFYING.contains(&name),
        message: [sentences, stores].concat().join(". "),
    })
}

/// Where an installation of RocketMQ that belongs to this server would have its `runserver.sh`.
fn script_paths(settings: &Settings, file: Option<&str>) -> Vec<PathBuf> {
    // The file may be a link into an installation, and the installation's folder a link to elsewhere.
    let files = file.map(|file| [path::absolute(file), fs::canonicalize(file)]);
    let around_file = files.into_iter().flatten().flatten();
    let homes = (env::var_os("ROCKETMQ_HOME").map(PathBuf::from).into_iter())
        .chain(settings.rocketmq_home.iter().map(PathBuf::from))
        .chain(around_file.filter_map(|file| home_around(&file)));
    let mut paths: Vec<PathBuf> = Vec::new();
    for path in homes.map(|home| home.join("bin/runserver.sh")) {
        let path = fs::canonicalize(&path).unwrap_or(path);
        if !paths.contains(&path) {
            paths.push(path);
        }
    }
    paths
}

/// The parent of the folder `conf` that holds this file. Apache's examples lie in its subfolders.
fn home_around(file: &Path) -> Option<PathBuf> {
    let folders = file.ancestors().skip(1);
    // A `..` has left the folders before it.
    let mut folders = folders.take_while(|folder| folder.file_name().is_some());
    let conf = folders.find(|folder| folder.ends_with("conf"))?;
    conf.parent().map(Path::to_owned)
}

/// The `-D` options of a shell script, outside its comments. One may begin inside a word, as in
/// `JAVA_OPT="-Dkey=value"`.
fn script_options(script: &str) -> impl Iterator<Item = &str> {
    let words = script.split(['\n', '\r']).flat_map(|line| {
        line.split_whitespace()
            .take_while(|word| !word.starts_with('#'))
    });
    words.filter_map(|word| word.find("-D").map(|start| &word[start..]))
}

/// `None` if the key has that value already. An invalid value may be a variable of the shell, so it counts as a change.
fn with_value(settings: &Settings, key: &Key, value: &str) -> Option<Settings> {
    let mut changed = settings.clone();
    let is_same = if let Kind::Surrounding(set) = key.kind {
        set(&mut changed.surroundings, value);
        changed.surroundings == settings.surroundings
    } else {
        key.set(&mut changed, value).is_some() && key.value(&changed) == key.value(settings)
    };
    (!is_same).then_some(changed)
}
