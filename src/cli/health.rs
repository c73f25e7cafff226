//! `namesrv health` and `namesrv controller health`. They ask the servers of `-n`, or else the one of the settings.

use serde_json::json;

use super::args::Cli;
use super::context::{Checked, Context};
use super::named::{TIMEOUT, controller_at, is_own, report_of};
use super::output::{DONE, Format, PROBLEM, print_error, print_json, print_line};
use super::suggest::SettingsArgs;
use crate::diagnosis::checks::table::NOT_READY;
use crate::diagnosis::controller::Summary;
use crate::diagnosis::controller::report::NodeState;
use crate::server::health::readiness;
use crate::server::outgoing::Outgoing;
use crate::server::process::threads::on_each;
use crate::server::remote::client::Identity;
use crate::server::remote::controller::summary_of;
use crate::settings::controller::Peer;

/// The word for a server that has passed, or the reason why it has not.
type Verdict = Result<String, String>;

/// Faults in the settings exit with 1 too, because Docker reserves the other codes of a health check.
pub(super) fn ready(options: &Cli) -> i32 {
    let verdict = Context::read(options).and_then(|context| {
        let ask_other = match options.is_controller {
            true => controller_readiness,
            false => server_readiness,
        };
        ask(&context, || readiness::ask(&context.settings), ask_other)
    });
    let verdict = verdict.unwrap_or_else(|problems| Err(problems.join("\n")));
    print(&verdict, "isReady", "", options.format)
}

/// Asks the controller's own port, so it also works without a NameServer.
pub(super) fn voting(context: &Context<'_>, own: &Peer) -> Checked<i32> {
    let (identity, options) = (context.admin()?, context.options);
    let ask_own = || match summary_of(own, identity) {
        Ok(summary) => vote_of(&summary),
        Err(error) => Err(format!("no response from {}: {error}", own.address)),
    };
    let verdict = ask(context, ask_own, |server, identity| {
        vote_of(&controller(server, identity)?)
    })?;
    let verdict = verdict.map_err(|text| SettingsArgs::of(options).complete(&text, &[]));
    Ok(print(&verdict, "isVoting", "not voting: ", options.format))
}

fn ask(
    context: &Context<'_>,
    ask_own: impl Fn() -> Verdict + Sync,
    ask_other: fn(&str, &Identity) -> Verdict,
) -> Checked<Verdict> {
    let verdicts = on_each(context.servers_of_option()?, |server| {
        // The settings may be mere defaults, so they do not prove that anything listens there.
        let verdict = match Outgoing::connect(&*server, TIMEOUT, None).map(drop) {
            Err(error) => Err(error.to_string()),
            Ok(()) if is_own(&server, &context.settings) => ask_own(),
            Ok(()) => ask_other(&server, context.admin()?),
        };
        Ok(verdict.map_err(|reason| format!("{server}: {}", reason.trim_end())))
    });
    let mut verdicts = Checked::<Vec<Verdict>>::from_iter(verdicts)?;
    let reasons = Vec::from_iter(verdicts.iter().filter_map(|it| it.clone().err()));
    Ok(match reasons.is_empty() {
        true => verdicts.pop().unwrap_or_else(ask_own),
        false => Err(reasons.join("\n")),
    })
}

fn server_readiness(server: &str, identity: &Identity) -> Verdict {
    let report = report_of(server, identity).map_err(|error| error.to_string())?;
    if report.server.is_ready == Some(true) {
        return Ok("ready".to_owned());
    }
    let mut checks = report.server.checks.0.into_iter();
    let finding = checks.find(|it| it.code == NOT_READY.code);
    Err(finding.map_or_else(|| "not ready".to_owned(), |it| it.text))
}

fn controller_readiness(server: &str, identity: &Identity) -> Verdict {
    match controller(server, identity)?.node.state {
        NodeState::Failed => Err("the controller has failed".to_owned()),
        _ => Ok("ready".to_owned()),
    }
}

fn controller(server: &str, identity: &Identity) -> Result<Summary, String> {
    let summary = controller_at(server, identity).map_err(|error| error.to_string())?;
    summary.ok_or_else(|| "this NameServer reports no controller; leave out -n".to_owned())
}

fn vote_of(summary: &Summary) -> Verdict {
    summary
        .not_voting()
        .map_or_else(|| Ok("voting".to_owned()), Err)
}

fn print(verdict: &Verdict, json_field: &str, prefix: &str, format: Format) -> i32 {
    match (format, verdict) {
        (Format::Json, _) => {
            let reason = verdict.as_ref().err().map(|reason| reason.trim_end());
            print_json(&json!({json_field: reason.is_none(), "reason": reason}));
        }
        (Format::Text, Ok(word)) => print_line(word.trim_end()),
        (Format::Text, Err(reasons)) => {
            for reason in reasons.lines() {
                print_error(&format!("{prefix}{reason}"));
            }
        }
    }
    if verdict.is_ok() { DONE } else { PROBLEM }
}
