//! Sends a report request to a NameServer.

use std::io;

use serde::de::DeserializeOwned;

use super::client::{Client, Request};
use crate::diagnosis::record::Forgotten;
use crate::diagnosis::report::{ReportQuery, ReportResponse};
use crate::session::admin::report::{FORGET, MAX_QUERY_BYTES, REPORT};
use crate::wire::codes::request;

pub(crate) fn read<T: DeserializeOwned>(client: &mut Client, query: &ReportQuery) -> io::Result<T> {
    send(client, &serde_json::to_string(query)?)
}

/// Ends the server's record of as many brokers as one query can name, and removes them from `brokers`.
pub(crate) fn forget(client: &mut Client, brokers: &mut &[&str]) -> io::Result<Forgotten> {
    let mut bytes = FORGET.len();
    let fitting = brokers.iter().take_while(|broker| {
        bytes += broker.len() + 1;
        bytes <= MAX_QUERY_BYTES
    });
    let (named, rest) = brokers.split_at(fitting.count().max(1));
    let forgotten = send(client, &format!("{FORGET}{}", named.join("\n")))?;
    *brokers = rest;
    Ok(forgotten)
}

fn send<T: DeserializeOwned>(client: &mut Client, query: &str) -> io::Result<T> {
    let (code, ext) = (request::GET_NAMESRV_CONFIG, &[(REPORT, query)]);
    client.ask_one(Request { code, ext }, |response| {
        if !response.success()?.starts_with('{') {
            // Java ignores the query, and responds with its settings.
            return Err(io::Error::new(
                io::ErrorKind::Unsupported,
                "Java's NameServer sends no reports",
            ));
        }
        match serde_json::from_str(response.body)? {
            ReportResponse::Report(body) => Ok(body),
            ReportResponse::Error(reason) => Err(io::Error::other(reason)),
        }
    })
}
