//! Sends a report request to a NameServer.

use std::io;

use serde::de::DeserializeOwned;

use super::client::{Client, Request};
use crate::server::health::absent::Forgotten;
use crate::server::health::report::{ReportQuery, ReportResponse, UNKNOWN_QUERY};
use crate::session::admin::report::{FORGET, MAX_QUERY_BYTES, REPORT};
use crate::wire::codes::request;

/// Returns `None` if the server does not know reports, and has responded with its settings.
pub(crate) fn read<T: DeserializeOwned>(
    client: &mut Client,
    query: &ReportQuery,
) -> io::Result<Option<T>> {
    send(client, &serde_json::to_string(query)?)
}

/// Ends the server's record of as many brokers as one query can name, and removes them from `brokers`. Returns
/// `None` if its release cannot do that.
pub(crate) fn forget(client: &mut Client, brokers: &mut &[&str]) -> io::Result<Option<Forgotten>> {
    let mut bytes = FORGET.len();
    let fitting = brokers.iter().take_while(|broker| {
        bytes += broker.len() + 1;
        bytes <= MAX_QUERY_BYTES
    });
    let (named, rest) = brokers.split_at(fitting.count().max(1));
    match send(client, &format!("{FORGET}{}", named.join("\n"))) {
        Err(error) if error.to_string().starts_with(UNKNOWN_QUERY) => Ok(None),
        result => result.inspect(|forgotten| {
            if forgotten.is_some() {
                *brokers = rest;
            }
        }),
    }
}

fn send<T: DeserializeOwned>(client: &mut Client, query: &str) -> io::Result<Option<T>> {
    let (code, ext) = (request::GET_NAMESRV_CONFIG, &[(REPORT, query)]);
    client.ask_one(Request { code, ext }, |response| {
        if !response.success()?.starts_with('{') {
            return Ok(None);
        }
        match serde_json::from_str(response.body)? {
            ReportResponse::Report(body) => Ok(Some(body)),
            ReportResponse::Error(reason) => Err(io::Error::other(reason)),
        }
    })
}
