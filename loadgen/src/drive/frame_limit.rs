//! Finds out before a run whether the server accepts frames as large as the run's registrations.
//!
//! A server closes the connection of a larger frame, which the run would count as a wrong response. No request
//! returns the limit, so loadgen tries a read of that size.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use namesrv::wire::codes::request::GET_BROKER_CLUSTER_INFO;

use crate::access::Access;
use crate::drive::probe::{connect, exchange, wrap};
use crate::options::Options;
use crate::plan::Plan;
use crate::plan::encode::{encode_signed, frame};
use crate::plan::request::{Op, Part, Registration, Request};

/// The default of a broker's `splitRegistrationSize`.
pub(crate) const USUAL_SPLIT: u32 = 800;

/// The size of the frame with which the last broker of those with the most topics registers.
pub(crate) fn registration_bytes(plan: &Plan, access: &Access) -> usize {
    let topology = &plan.topology;
    let topics = |broker: &u32| topology.topics_of(topology.group(*broker)).len();
    let request = Request::Register(Registration {
        broker: (0..topology.brokers).max_by_key(topics).unwrap_or(0),
        versions: Default::default(),
        part: Part::Chunk(0),
    });
    let encoded = encode_signed(plan, access, Op::Register, [(request, i32::MAX)]);
    // Only a frame whose size exceeds its length field cannot be encoded.
    encoded.map_or(usize::MAX, |frame| frame.len())
}

/// # Errors
/// The server at `addr` refuses the registrations of `plan` for their size.
pub(crate) fn check(addr: SocketAddr, access: &Access, plan: &Plan) -> Result<(), String> {
    let bytes = registration_bytes(plan, access);
    match is_refused(addr, access, bytes) {
        true => Err(advice(&plan.options, bytes)),
        false => Ok(()),
    }
}

/// Whether the server closes connections because of frames of this size. It must respond to a small frame in
/// between, so that a crash is not mistaken for a limit. Any other failure is left to the run.
pub(crate) fn is_refused(addr: SocketAddr, access: &Access, bytes: usize) -> bool {
    let is_closed = || {
        use ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        let kind = read_with_padding(addr, access, bytes).map_err(|error| error.kind());
        matches!(kind, Err(BrokenPipe | ConnectionReset | UnexpectedEof))
    };
    i32::try_from(bytes).is_err()
        || is_closed() && read_with_padding(addr, access, 0).is_ok() && is_closed()
}

/// Requests the broker list in a frame of at least `bytes`. A server ignores the body of this request.
fn read_with_padding(addr: SocketAddr, access: &Access, bytes: usize) -> io::Result<()> {
    let request = |body: &[u8]| frame(access, GET_BROKER_CLUSTER_INFO, Some(0), Vec::new(), body);
    let padding = vec![b' '; bytes.saturating_sub(request(&[])?.len())];
    let socket = connect(addr)?;
    socket.set_write_timeout(socket.read_timeout()?)?;
    exchange(&mut wrap(&socket, access)?, &request(&padding)?, 1, drop)
}

fn advice(options: &Options, bytes: usize) -> String {
    let remedy = match options.split {
        0 => format!("Add --split={USUAL_SPLIT}, as for brokers with enableSplitRegistration"),
        _ => "Use a smaller --split".to_owned(),
    };
    format!(
        "a registration with these options has {bytes} bytes, and the server refuses frames of that size. \
         {remedy}, or raise the server's com.rocketmq.remoting.frameMaxLength"
    )
}
