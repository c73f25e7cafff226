//! Reads the settings and files, and then checks them or starts the server.

use std::sync::Arc;

use super::alone;
use super::checks::{self, Plan};
use super::cpus;
use super::inputs::{Inputs, Review, is_empty};
use super::jraft::jraft_problem;
use super::port::Inherited;
use super::reload::Rereader;
use super::run::{self, FAILED};
use crate::diagnosis::phrases::count;
use crate::rt;
use crate::server::files::config::load_kv;
use crate::server::files::tables_path::TablesPath;
use crate::server::health::memory;
use crate::server::log::events;
use crate::server::tls::{self, Tls};
use crate::server::{say, warn_on_console};
use crate::settings::Settings;
use crate::settings::launch::Launch;
use crate::settings::limits::{Limits, TableMemory};
use crate::settings::print;

/// `--check`: does all checks of a start. Problems are printed last, where they are seen.
pub(crate) fn check(inputs: Inputs, arg_warnings: Vec<String>) -> i32 {
    let mut is_port_in_use = false;
    let mut isolation = None;
    let (warnings, problems) = match prepare(inputs, arg_warnings) {
        Ok(Prepared {
            mut plan,
            mut problems,
            kv_keys,
            ..
        }) => {
            if problems.is_empty() {
                say(print::all(&plan.settings).trim_end());
                print_protection(&plan.settings);
                if let Some(keys) = kv_keys {
                    print_kv(keys, &plan.settings.kv_config_path);
                }
                // A start only warns of this, because the NameServer still serves.
                isolation = tls::controller_isolation(&plan.settings);
                plan.warnings
                    .retain(|warning| Some(warning) != isolation.as_ref());
                plan.warnings.extend(events::check(&plan.settings.log));
                plan.warnings.extend(plan.limit_bytes.map(|bytes| {
                    format!(
                        "the memory limit of {} MiB allows {} MiB of tables in any case; load is shed \
                         only when more than half of it is in use",
                        bytes >> 20,
                        TableMemory::within(bytes).serving_bytes >> 20,
                    )
                }));
                let controller_port = checks::controller_port_problem(&plan);
                let is_alone = plan.settings.controller.is_alone;
                is_port_in_use = is_alone && controller_port.is_some();
                plan.warnings.extend(controller_port);
                let found = match is_alone {
                    true => alone::check(&plan).err(),
                    false => checks::check(&plan).err(),
                };
                if let Some(found) = found {
                    // A running server must stop first, but its new settings can be checked before.
                    is_port_in_use = found.port_in_use.is_some();
                    plan.warnings.extend(found.port_in_use);
                    problems = found.others;
                }
                // Otherwise it is the running server that has these ports too.
                if !is_port_in_use {
                    let http_ports = checks::http_port_problems(&plan.settings);
                    plan.warnings.extend(http_ports);
                }
            }
            (plan.warnings, problems)
        }
        Err(problems) => (Vec::new(), problems),
    };
    for warning in warnings {
        say(&format!("warning: {warning}"));
    }
    for problem in problems.iter().chain(&isolation) {
        say(&format!("problem: {problem}"));
    }
    if !problems.is_empty() {
        say("A server with these settings cannot start.");
        return FAILED;
    }
    if isolation.is_some() {
        say(
            "A server with these settings starts, but controllers that share them elect no leader.",
        );
        return FAILED;
    }
    say(match is_port_in_use {
        true => "These settings are valid, but a server will start only when its port is free.",
        false => "A server with these settings can start.",
    });
    0
}

fn print_protection(settings: &Settings) {
    for line in settings.access_report() {
        say(&format!("access: {line}"));
    }
    for file in Tls::load(settings).iter().flat_map(|tls| &tls.certificates) {
        for certificate in &file.certificates {
            say(&format!(
                "certificate: {}",
                tls::validity::describe(file, certificate)
            ));
        }
    }
    for line in settings.inactive_protection() {
        say(&format!("not in force: {line}"));
    }
}

/// Only this line shows that Java's `kvConfig.json` was not copied. `diff` cannot, because Java does not list its namespaces.
fn print_kv(keys: usize, path: &str) {
    say(&match keys {
        0 => format!(
            "key-value tables: no keys in {path:?}; to replace Java's NameServer, copy its \
             kvConfig.json there before the start"
        ),
        _ => format!(
            "key-value tables: {} in {path:?}",
            count(keys, "key", "keys")
        ),
    });
}

pub(crate) fn start(
    inputs: Inputs,
    arg_warnings: Vec<String>,
    inherited: Inherited,
) -> Result<i32, Vec<String>> {
    let Prepared {
        plan,
        rereader,
        mut problems,
        ..
    } = prepare(inputs, arg_warnings)?;
    if !problems.is_empty() {
        // A warning can explain a problem, for example how a path was read.
        problems.extend(plan.warnings.iter().map(|text| format!("warning: {text}")));
        return Err(problems);
    }
    if let Some(path) = &rereader.inputs.file {
        say(&format!("load config properties file OK, {path}"));
    }
    // The log gets the warnings too.
    for warning in &plan.warnings {
        warn_on_console(&plan.settings, warning);
    }
    let reload = |current: &_| rereader.reload(current);
    match plan.settings.controller.is_alone {
        true => alone::run(&plan, reload),
        false => run::run(&plan, inherited, reload),
    }
}

struct Prepared {
    plan: Plan,
    rereader: Rereader,
    /// The plan may run only if there are none.
    problems: Vec<String>,
    /// The number of keys in `kvConfig.json`, if the server uses that file and can read it.
    kv_keys: Option<usize>,
}

/// Reads settings and files, and collects all problems. Fails only if the `-c` file cannot be read.
fn prepare(inputs: Inputs, arg_warnings: Vec<String>) -> Result<Prepared, Vec<String>> {
    let content = inputs.read_file()?;
    let Review {
        settings,
        mut warnings,
        mut problems,
        ..
    } = inputs.review(&content);
    warnings.extend(arg_warnings);
    problems.extend(jraft_problem(&settings));
    let mut limits = Limits::with_settings(&settings).grow_into(rt::usable_memory_bytes());
    let limit_bytes = memory::limit_bytes();
    if let Some(bytes) = limit_bytes.filter(|_| !settings.controller.is_alone) {
        warnings.extend(cpus::memory_warning(&settings.cores, bytes));
    }
    // The writer takes these out of the budget for commands before their file is written.
    let for_changes = limit_bytes.unwrap_or(usize::MAX) / 16;
    limits.changes_waiting_bytes = limits.changes_waiting_bytes.min(for_changes);
    let mut kv_keys = None;
    match (!settings.controller.is_alone).then(|| load_kv(&settings, &limits)) {
        Some(Ok((kv, warning))) => {
            kv_keys = Some(kv.len());
            warnings.extend(warning);
        }
        Some(Err(problem)) => problems.push(problem),
        None => {}
    }
    let launch = Launch::new(inputs.file.as_deref(), &inputs.defines, &settings);
    let rereader = Rereader {
        inputs,
        launch: launch.clone(),
        store_path: settings.config_store_path.clone(),
        had_content: !is_empty(&content),
        view_ports: settings.view_ports(),
    };
    let for_requests = rereader.clone();
    let vet = Arc::new(move |old: &[u8], new: &[u8]| for_requests.vet(old, new));
    let plan = Plan {
        tables_path: TablesPath::of(&settings),
        settings,
        limit_bytes,
        limits,
        launch,
        vet,
        warnings,
    };
    if !problems.is_empty() {
        checks::check_machine(&plan, &mut problems);
        checks::check_address(&plan.settings, &mut problems);
    }
    Ok(Prepared {
        plan,
        rereader,
        problems,
        kv_keys,
    })
}
