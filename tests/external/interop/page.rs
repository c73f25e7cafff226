//! The JSON pages of our server.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use serde_json::Value;

pub(crate) fn get(page: &str, path: &str) -> Value {
    let mut stream = TcpStream::connect(page).unwrap();
    write!(stream, "GET {path} HTTP/1.0\r\nHost: {page}\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}
