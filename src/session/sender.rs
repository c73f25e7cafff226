//! Tells the census who sends the requests of a connection.

use super::census::Identity;
use super::{Env, Session};
use crate::settings::accounts::Role;
use crate::wire::codes::request;
use crate::wire::frame::Frame;
use crate::wire::header::Header;

impl Session {
    /// Counts a request. The first one says who the client is.
    #[inline]
    pub(super) fn count_request(&mut self, frame: &Frame<'_>, header: &Header<'_>, env: &Env<'_>) {
        if self.client.is_none() {
            self.identify(frame, header, false, false, env);
        }
        if let Some(client) = &self.client {
            client.add_request(env.now.mono_ms);
        }
    }

    /// A request that needs `role` has passed the checks of its sender. That can show that the client
    /// is a broker, or that it owns its account.
    #[inline]
    pub(super) fn note_permitted(
        &mut self,
        role: Role,
        frame: &Frame<'_>,
        header: &Header<'_>,
        env: &Env<'_>,
    ) {
        let Some(client) = &self.client else {
            return;
        };
        let is_verified = env.snapshot.settings.require_signature.include(role);
        let is_broker = header.code == request::REGISTER_BROKER;
        if is_verified && !client.is_verified || is_broker && !client.is_broker {
            let is_broker = is_broker || client.is_broker;
            self.identify(frame, header, is_verified, is_broker, env);
        }
    }

    #[cold]
    fn identify(
        &mut self,
        frame: &Frame<'_>,
        header: &Header<'_>,
        is_verified: bool,
        is_broker: bool,
        env: &Env<'_>,
    ) {
        if let Some(tally) = env.tally {
            let mut identity = Identity::of(self.peer, frame, header);
            identity.is_verified = is_verified;
            identity.broker_conn = is_broker.then_some(self.conn);
            self.client = Some(tally.counter.connect(identity, env.now.mono_ms));
        }
    }

    /// Looks a topic up for a route request, and counts the client as its reader.
    #[inline]
    pub(super) fn find_topic(&self, topic: &str, env: &Env<'_>) -> Option<u32> {
        let hash = env.snapshot.topic_hash(topic);
        let id = env.snapshot.hashed_topic_id(hash, topic);
        if let (Some(tally), Some(client)) = (env.tally, &self.client) {
            match id {
                Some(_) => tally.counter.add_read(hash, client, env.now.mono_ms),
                None => tally.counter.add_miss(topic, hash, client, env.now.mono_ms),
            }
        }
        id
    }
}
