//! Clients in another network, which reach the broker only through a forwarded port.
//!
//! Goal: with a view they work at the same time as clients inside, and without it they fail. Method:
//! the server and the broker run in one network namespace, the outside clients in another. Nothing
//! connects the two but this process, which forwards three ports: to the server, its view and the
//! broker.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::thread;

use crate::interop::admin::Admin;
use crate::interop::broker::Broker;
use crate::interop::client::{Client, Headers};
use crate::interop::drain::create_topics;
use crate::interop::network::{enter_own_network, run_command};
use crate::interop::peers::Peers;
use crate::interop::server::{Kind, Server};
use crate::interop::step;

const SERVER_PORT: u16 = 9876;
const VIEW_PORT: u16 = 19876;
const BROKER_PORT: u16 = 10911;
/// An address that exists only in the outside network.
const GATEWAY: &str = "192.0.2.1";
const PUBLISHED_BROKER_PORT: u16 = 30911;
const MESSAGES: u32 = 40;

pub(crate) fn run(_: Kind, peers: &'static [Peers], directory: &Path) {
    // On a thread of its own, because the runner may use this one for further tests.
    thread::scope(|scope| {
        scope.spawn(|| run_inside(peers, directory));
    });
}

fn run_inside(peers: &'static [Peers], directory: &Path) {
    enter_own_network();
    let views = directory.join("views");
    let rule = format!("127.0.0.1:{BROKER_PORT} = {GATEWAY}:{PUBLISHED_BROKER_PORT}");
    std::fs::write(&views, format!("[outside]\nport = {VIEW_PORT}\n{rule}\n")).unwrap();
    let settings = format!("namesrv.views={}\n", views.display());
    let server = Server::start_with(peers, &directory.join("server"), SERVER_PORT, &settings);
    let address = server.address();
    let mut broker = Broker::new(&peers[0], &directory.join("broker"), BROKER_PORT, address);
    broker.start(&peers[0]);

    let start_outside = || {
        enter_own_network();
        run_command(&format!("ip address add {GATEWAY}/32 dev lo"));
        let ports = [SERVER_PORT, VIEW_PORT, PUBLISHED_BROKER_PORT];
        let listeners = ports.map(|port| TcpListener::bind((GATEWAY, port)).unwrap());
        let client = |peers, headers, port: u16| {
            Client::start(peers, headers, directory, &format!("{GATEWAY}:{port}"))
        };
        let with_view = [0, 1].map(|index| client(&peers[index], Headers::Json, VIEW_PORT));
        let without_view = client(&peers[1], Headers::Binary, SERVER_PORT);
        (listeners, with_view, without_view)
    };
    let (listeners, outside, mut without_view) =
        thread::scope(|scope| scope.spawn(start_outside).join().unwrap());
    for (listener, port) in listeners
        .into_iter()
        .zip([SERVER_PORT, VIEW_PORT, BROKER_PORT])
    {
        thread::spawn(move || forward(&listener, ([127, 0, 0, 1], port).into()));
    }
    let inside = Client::start(&peers[0], Headers::Binary, directory, &address.to_string());
    let mut clients: Vec<_> = outside.into_iter().chain([inside]).collect();
    let all = clients.iter().chain([&without_view]);
    let topics: Vec<_> = all.map(|client| client.topic.as_str()).collect();
    let mut admin = Admin::start(&peers[0], &directory.join("admin"), address);
    create_topics(&server, &mut admin, std::slice::from_ref(&broker), &topics);

    step("views: clients outside and inside work at once", || {
        clients.iter_mut().for_each(Client::start_stream);
        clients.iter_mut().for_each(|c| c.wait_for_stream(MESSAGES));
        for client in &mut clients {
            client.stop_stream();
            client.consume_everything();
        }
    });
    step("views: without the view, a client outside fails", || {
        let failure = without_view.failure_of_send();
        let reason = format!("connect to {} failed", broker.address);
        let stderr = std::fs::read_to_string(without_view.home().join("stderr.log")).unwrap();
        assert!(stderr.contains(&reason), "{failure}\n{stderr}");
    });
    server.stop();
}

/// Connects each accepted connection with `target`, in the network of the calling thread.
fn forward(listener: &TcpListener, target: SocketAddr) {
    for outer in listener.incoming().map_while(Result::ok) {
        let Ok(inner) = TcpStream::connect(target) else {
            continue;
        };
        for (from, to) in [(&outer, &inner), (&inner, &outer)] {
            let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
            to.set_nodelay(true).unwrap();
            thread::spawn(move || {
                let _ = io::copy(&mut from, &mut to);
                let _ = to.shutdown(Shutdown::Write);
            });
        }
    }
}
