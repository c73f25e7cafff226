//! Topics as [`Topic`] values, for programs that use the library. The tables store topics in another
//! form, so a value is made when it is first asked for, and lives as long as its snapshot.

use std::sync::{Arc, OnceLock};

use super::Topics;
use super::entry::Topic;

/// By topic id. A clone is empty, because its tables may change.
#[derive(Debug, Default)]
pub(in crate::route) struct TopicCopies(OnceLock<Box<[OnceLock<Arc<Topic>>]>>);

impl Clone for TopicCopies {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl TopicCopies {
    pub(in crate::route) fn get(&self, topics: &Topics, id: u32, name: &str) -> &Arc<Topic> {
        let copies = self.0.get_or_init(|| {
            let last = topics.names.iter().last().map_or(0, |(id, _)| id);
            (0..=last).map(|_| OnceLock::new()).collect()
        });
        copies[id as usize].get_or_init(|| {
            let (name, pairs) = (name.into(), topics.entries(id).collect());
            Arc::new(Topic { name, id, pairs })
        })
    }
}
