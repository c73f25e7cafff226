//! Requests to the ports of running controllers.

use std::io;
use std::time::{Duration, Instant};

use super::client::{Client, Identity, Request};
use crate::diagnosis::controller::Summary;
use crate::server::process::threads::on_each;
use crate::session::controller::STATUS;
use crate::settings::controller::{Members, Peer};
use crate::wire::codes::response;

const STATUS_LIMIT: Duration = Duration::from_secs(5);
const STATUS_REQUEST: Request<'_> = Request {
    code: STATUS,
    ext: &[],
};
const RUNS_JAVA: &str = "it runs Java's controller, or another program";

pub(crate) fn summary_of(peer: &Peer, identity: &Identity) -> io::Result<Summary> {
    summary_at(&peer.address, identity)
}

pub(crate) fn summary_at(address: &str, identity: &Identity) -> io::Result<Summary> {
    let text = ask(address, STATUS_REQUEST, STATUS_LIMIT, identity)?.map_err(io::Error::other)?;
    serde_json::from_str(&text).map_err(io::Error::other)
}

/// Whether [`summary_of`] has failed because the node runs Java's controller.
pub(crate) fn is_java_error(error: &io::Error) -> bool {
    error.to_string() == RUNS_JAVA
}

/// The first listed node that responds as Java's controller does.
pub(crate) fn find_java<'a>(members: &'a Members, identity: &Identity) -> Option<&'a Peer> {
    let responses = on_each(&members.all, |peer| {
        ask(&peer.address, STATUS_REQUEST, STATUS_LIMIT, identity)
    });
    let is_java = |response: &_| matches!(response, Ok(Err(refusal)) if refusal == RUNS_JAVA);
    members.all.get(responses.iter().position(is_java)?)
}

/// The inner error is the controller's refusal.
pub(crate) fn ask(
    address: &str,
    request: Request<'_>,
    limit: Duration,
    identity: &Identity,
) -> io::Result<Result<String, String>> {
    let mut client = Client::connect(address, Instant::now() + limit, identity)?;
    client.ask_one(request, |response| {
        Ok(match response.code {
            response::SUCCESS => Ok(response.body.to_owned()),
            response::REQUEST_CODE_NOT_SUPPORTED => Err(RUNS_JAVA.to_owned()),
            _ => Err(response.remark.to_owned()),
        })
    })
}
