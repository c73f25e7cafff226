//! Mock servers on loopback, which listen until the tests end.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::thread;

use serde_json::{Value, json};

use crate::peer::Peer;
use crate::request::raw_frame;

/// Runs `work` on its own thread for each connection to 127.0.0.`host`.
pub fn accept_at(host: u8, work: impl Fn(Peer) + Send + Sync + 'static) -> SocketAddr {
    let listener = TcpListener::bind(SocketAddr::from(([127, 0, 0, host], 0))).unwrap();
    let (address, work) = (listener.local_addr().unwrap(), Arc::new(work));
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let work = Arc::clone(&work);
            thread::spawn(move || work(Peer::over(stream)));
        }
    });
    address
}

/// `respond` gets the JSON header and the frame of each request. `None` closes the connection.
pub fn serve(mut peer: Peer, mut respond: impl FnMut(&Value, &[u8]) -> Option<Vec<u8>>) {
    while let Ok(frame) = peer.read_frame() {
        match respond(&header_of(&frame), &frame) {
            Some(response) => peer.offer(&response),
            None => break,
        }
    }
}

/// Calls [`serve`] for each connection to 127.0.0.1.
pub fn listen(
    respond: impl Fn(&Value, &[u8]) -> Option<Vec<u8>> + Send + Sync + 'static,
) -> SocketAddr {
    accept_at(1, move |peer| serve(peer, &respond))
}

pub fn header_of(frame: &[u8]) -> Value {
    let mut values = serde_json::Deserializer::from_slice(&frame[8..]).into_iter();
    values.next().unwrap().unwrap()
}

/// Passes a request on, and returns the response.
pub fn forward(frame: &[u8], to: &mut Peer) -> Option<Vec<u8>> {
    to.offer(frame);
    to.read_frame().ok()
}

pub fn response(request: &Value, code: i32, body: impl AsRef<[u8]>) -> Vec<u8> {
    response_with(request, json!({"code": code}), body)
}

/// Adds the flag and the opaque to `header`.
pub fn response_with(request: &Value, mut header: Value, body: impl AsRef<[u8]>) -> Vec<u8> {
    (header["flag"], header["opaque"]) = (1.into(), request["opaque"].clone());
    raw_frame(0, header.to_string().as_bytes(), body.as_ref())
}
