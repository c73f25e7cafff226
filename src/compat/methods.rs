//! Released methods under their old names.

use bytes::Bytes;

use crate::route::liveness::Live;
use crate::route::topics::entry::Mapping;
use crate::session::upstream::UpstreamReply;
use crate::session::{Env, Next, Session};
use crate::wire::frame::SerializeType;
use crate::wire::reply::Output;

impl Live {
    #[deprecated = "use `add_grace`"]
    pub fn forgive(&self, late_ms: u64, now_ms: u64) {
        self.add_grace(late_ms, now_ms);
    }
}

impl Mapping {
    #[deprecated = "`Mappings::entries` has the sum for a topic"]
    pub fn entries(&self) -> usize {
        1 + self.info.curr_id_map.as_ref().map_or(0, Vec::len)
    }
}

impl Session {
    #[deprecated = "use `upstream_replied`"]
    pub fn asked(&mut self, reply: UpstreamReply, env: &Env<'_>, out: &mut Output) {
        self.upstream_replied(reply, env, out);
    }

    #[deprecated = "use `handle_large`"]
    pub fn large(&mut self, frame: &Bytes, env: &Env<'_>, out: &mut Output) -> Next {
        self.handle_large(frame, env, out)
    }
}

impl SerializeType {
    #[deprecated = "use `to_string`"]
    pub const fn java_name(self) -> &'static str {
        match self {
            Self::Json => "JSON",
            Self::RocketMq => "ROCKETMQ",
        }
    }
}

#[cfg(feature = "server")]
impl<T> crate::server::shared::mailbox::Mailbox<T> {
    #[deprecated = "use `push`"]
    pub fn try_push(&self, item: T) -> Result<(), T> {
        self.push(item)
    }

    #[deprecated = "use `queue.len`"]
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    #[deprecated = "use `queue.is_empty`"]
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }
}
