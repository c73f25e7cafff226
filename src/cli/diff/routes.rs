//! Compares routes a few at a time, so that only their differences stay in memory.

use std::collections::BTreeSet;
use std::io;

use super::{Item, Reading, cannot_compare, in_parallel, route_text};
use crate::cli::output::Progress;
use crate::route::read::purpose::Purpose;
use crate::server::remote::client::Client;
use crate::wire::answers::{self, ClusterInfo};
use crate::wire::codes::response;
use crate::wire::json::JsonError;

/// Each step reads about this much from each server.
const STEP_BYTES: usize = 4 << 20;
const MIN_STEP_TOPICS: usize = 16;
const MAX_STEP_TOPICS: usize = 4096;

#[derive(PartialEq, Eq)]
enum Reply {
    Route(String),
    NoRoute,
    Failure(String),
}

impl Reply {
    fn text(&self) -> Result<Option<String>, JsonError> {
        match self {
            Self::Route(body) => route_text(body).map(Some),
            Self::NoRoute => Ok(None),
            Self::Failure(text) => Ok(Some(text.clone())),
        }
    }

    fn body(&self) -> &str {
        match self {
            Self::Route(body) => body,
            _ => "",
        }
    }
}

pub(super) struct Routes<'a> {
    pub(super) servers: &'a [String],
    /// The broker list of the first server.
    pub(super) info: &'a ClusterInfo,
    pub(super) topics: &'a BTreeSet<String>,
    /// Further topics that differ are only named, without their routes.
    pub(super) max_values: usize,
}

impl Routes<'_> {
    /// Adds the result for the topics that `is_wanted` accepts to `reading`.
    pub(super) fn compare(
        mut self,
        clients: &mut [Client],
        is_wanted: impl Fn(&str) -> bool,
        reading: &mut Reading,
    ) -> Result<(), String> {
        let topics = Vec::from_iter(self.topics.iter().filter(|topic| is_wanted(topic)));
        let (mut done, mut step_topics, mut progress) = (0, MIN_STEP_TOPICS, Progress::new());
        while done < topics.len() {
            progress.show_routes(done, topics.len());
            let step = &topics[done..topics.len().min(done + step_topics)];
            let replies = in_parallel(self.servers, &mut *clients, |client| read(client, step))?;
            for (index, topic) in step.iter().enumerate() {
                let replies = Vec::from_iter(replies.iter().map(|all| &all[index].1));
                self.compare_topic(topic, &replies, reading)?;
            }
            let bytes = replies.iter().flatten().map(|(_, it)| it.body().len());
            let average = bytes.sum::<usize>() / (step.len() * replies.len());
            step_topics = (STEP_BYTES / average.max(1))
                .min(2 * step_topics)
                .clamp(MIN_STEP_TOPICS, MAX_STEP_TOPICS);
            done += step.len();
        }
        Ok(())
    }

    fn compare_topic(
        &mut self,
        topic: &str,
        replies: &[&Reply],
        reading: &mut Reading,
    ) -> Result<(), String> {
        reading.items += usize::from(replies.iter().any(|it| **it != Reply::NoRoute));
        let has_failed = replies.iter().any(|it| matches!(it, Reply::Failure(_)));
        if !has_failed && replies[1..].iter().all(|it| *it == replies[0]) {
            return Ok(());
        }
        let servers = self.servers;
        let invalid = |index: usize| move |error| cannot_compare(&servers[index], &error);
        let text = |index: usize| replies[index].text().map_err(invalid(index));
        let order =
            |index: usize| answers::broker_order(replies[index].body()).map_err(invalid(index));
        let texts: Vec<_> = (0..replies.len()).map(text).collect::<Result<_, _>>()?;
        for index in (1..replies.len()).filter(|index| texts[*index] == texts[0]) {
            if self.is_of_application(topic) && order(index)? != order(0)? {
                reading.reordered.insert((topic.to_owned(), index));
            }
        }
        if has_failed || texts[1..].iter().any(|text| *text != texts[0]) {
            let item = Item::Topic(topic.to_owned());
            if self.max_values > 0 {
                self.max_values -= 1;
                for (state, text) in reading.states.iter_mut().zip(texts) {
                    state.texts.extend(text.map(|text| (item.clone(), text)));
                }
            }
            reading.differences.insert(item);
        }
        Ok(())
    }

    fn is_of_application(&self, topic: &str) -> bool {
        let purpose = Purpose::of(
            topic,
            |name| self.info.brokers.contains_key(name),
            |name| self.info.clusters.contains_key(name),
            |name| self.topics.contains(name),
        );
        purpose == Purpose::Application
    }
}

/// Returns the replies in the order of `topics`, which are sorted.
fn read<'a>(client: &mut Client, topics: &[&'a String]) -> io::Result<Vec<(&'a str, Reply)>> {
    let mut replies = Vec::with_capacity(topics.len());
    client.ask_routes(topics.iter().copied(), |topic, response| {
        let reply = match response.code {
            response::SUCCESS => Reply::Route(response.body.to_owned()),
            response::TOPIC_NOT_EXIST => Reply::NoRoute,
            code => Reply::Failure(format!("answers with code {code}: {}", response.remark)),
        };
        replies.push((topic, reply));
        Ok(())
    })?;
    // A request that a busy server has refused gets its response late.
    replies.sort_by_key(|(topic, _)| *topic);
    Ok(replies)
}
