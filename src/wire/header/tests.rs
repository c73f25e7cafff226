//! Tests of both header encodings: recorded examples, accepted and refused input, and properties of
//! random headers.

#![allow(
    clippy::unwrap_used,
    reason = "a failed unwrap is the failure of the test"
)]

mod binary_rules;
mod examples;
mod json_rules;
mod laws;

use super::frame::cut;
use super::*;

const JSON: SerializeType = SerializeType::Json;
const BINARY: SerializeType = SerializeType::RocketMq;
const LIMITS: FrameLimits = FrameLimits::DEFAULT;

fn json(header: &[u8]) -> Result<Header<'_>, HeaderError> {
    json::parse(header, &LIMITS)
}

fn binary(header: &[u8]) -> Result<Header<'_>, HeaderError> {
    binary::parse(header, &LIMITS)
}

fn pairs<'a>(header: &'a Header<'_>) -> Vec<(&'a str, &'a str)> {
    header
        .ext
        .fields
        .iter()
        .map(|(key, value)| (&**key, &**value))
        .collect()
}

/// Code, version, opaque and flag of a header that must be accepted.
fn numbers(header: &str) -> (i32, i32, i32, i32) {
    let read = json(header.as_bytes()).unwrap_or_else(|error| panic!("{header}: {error}"));
    (read.code, read.version, read.opaque, read.flag)
}

fn opaque(value: &str) -> Result<i32, HeaderError> {
    json(format!(r#"{{"opaque":{value}}}"#).as_bytes()).map(|header| header.opaque)
}

/// The text of ext field `k`.
fn ext(value: &str) -> Option<String> {
    let header = format!(r#"{{"extFields":{{"k":{value}}}}}"#);
    json(header.as_bytes())
        .unwrap()
        .ext
        .get("k")
        .map(str::to_owned)
}

#[track_caller]
fn refuse(header: &[u8], error: HeaderError) {
    assert_eq!(
        json(header),
        Err(error),
        "{}",
        String::from_utf8_lossy(header)
    );
}
