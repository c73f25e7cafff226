//! Network namespaces for three controllers and their brokers, joined by a switch that can drop or
//! delay the packets of any direction.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tun::{Configuration, Device};

use crate::net::link::Namespace;

/// The controllers are hosts 0 to 2.
pub(super) const BROKERS: usize = 3;
const MTU: u16 = 1500;

pub(super) fn ip_of(host: usize) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, 1 + host as u8)
}

pub(super) struct Network {
    hosts: [(Namespace, Device); 4],
    /// Pairs of sender and receiver.
    cuts: Mutex<Vec<(usize, usize)>>,
    /// For each direction of the link of each host.
    delays: Mutex<[Duration; 4]>,
}

impl Network {
    pub(super) fn new() -> Self {
        let hosts = std::array::from_fn(|host| {
            let namespace = Namespace::new().expect("no network namespace");
            let mut configuration = Configuration::default();
            configuration.address(ip_of(host)).mtu(MTU).up();
            configuration.netmask(Ipv4Addr::new(255, 255, 255, 0));
            let device = namespace.run(|| Device::new(&configuration));
            (namespace, device.expect("no TUN device"))
        });
        let (cuts, delays) = Default::default();
        Self {
            hosts,
            cuts,
            delays,
        }
    }

    pub(super) fn on<T: Send>(&self, host: usize, work: impl FnOnce() -> T + Send) -> T {
        self.hosts[host].0.run(work)
    }

    pub(super) fn cut(&self, from: usize, to: usize) {
        self.cuts.lock().unwrap().push((from, to));
    }

    pub(super) fn slow_down(&self, host: usize, round_trip: Duration) {
        self.delays.lock().unwrap()[host] = round_trip / 2;
    }

    pub(super) fn heal(&self) {
        *self.delays.lock().unwrap() = Default::default();
        self.cuts.lock().unwrap().clear();
    }

    /// Forwards the packets of one host until the test is done.
    pub(super) fn forward(&self, from: usize, done: &AtomicBool) {
        let mut buffer = [0; MTU as usize];
        let mut in_transit: [VecDeque<(Instant, Vec<u8>)>; 4] = Default::default();
        while !done.load(Ordering::Relaxed) {
            for (packets, (_, device)) in in_transit.iter_mut().zip(&self.hosts) {
                while let Some((_, packet)) =
                    packets.pop_front_if(|(due, _)| *due <= Instant::now())
                {
                    device.send(&packet).unwrap();
                }
            }
            let device = &self.hosts[from].1;
            let packet = match device.recv_timeout(&mut buffer, Duration::from_millis(10)) {
                Ok(length) => &buffer[..length],
                Err(error) if error.kind() == ErrorKind::TimedOut => continue,
                Err(error) => panic!("a packet cannot be received: {error}"),
            };
            let is_for = |to: &usize| packet[0] >> 4 == 4 && packet[16..20] == ip_of(*to).octets();
            if let Some(to) = (0..self.hosts.len()).find(is_for)
                && !self.cuts.lock().unwrap().contains(&(from, to))
            {
                let delays = *self.delays.lock().unwrap();
                in_transit[to]
                    .push_back((Instant::now() + delays[from] + delays[to], packet.to_vec()));
            }
        }
    }
}
