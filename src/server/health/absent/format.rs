//! The bytes of the file `missing-PORT`. Both formats begin with a line that has their number, and
//! use postcard's encoding.
//!
//! - Format 2 is a sequence of frames: a length, a CRC-32, and [`Changes`]. The first frame inserts
//!   the whole record. The changes of gaps follow within the frame if there are any. Releases up to 0.6.0
//!   skip them.
//! - Format 1 has a CRC-32 and one [`Content`]. It is only read.

use std::collections::BTreeMap;
use std::io;

use serde::{Deserialize, Serialize};

use super::brokers::AbsentBroker;
use super::ledger::Entry;
use super::topics::{AbsentTopic, Gap};
use crate::route::Name;

const HEADER_1: &[u8] = b"namesrv missing brokers and topics, format 1\n";
const HEADER_2: &[u8] = b"namesrv missing brokers and topics, format 2\n";

/// Times are milliseconds since 1970.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Content {
    pub(super) began_time: i64,
    pub(super) brokers_dropped_time: Option<i64>,
    pub(super) topics_dropped_time: Option<i64>,
    pub(super) brokers: Vec<AbsentBroker>,
    pub(super) topics: Vec<AbsentTopic>,
    #[serde(skip)]
    pub(super) gaps: Vec<Gap>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Changes {
    /// The times replace the earlier ones, and the entries those with the same key.
    pub(super) inserted: Content,
    pub(super) removed_brokers: Vec<<AbsentBroker as Entry>::Key>,
    pub(super) removed_topics: Vec<Name>,
    #[serde(skip)]
    pub(super) removed_gaps: Vec<Name>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Decoded {
    pub(crate) content: Content,
    /// Whether an incomplete or damaged frame has ended the reading early.
    pub(crate) is_cut: bool,
}

impl Changes {
    pub(super) fn has_entries(&self) -> bool {
        let inserted = self.inserted.brokers.len() + self.inserted.topics.len();
        inserted + self.removed_brokers.len() + self.removed_topics.len() > 0 || self.has_gaps()
    }

    fn has_gaps(&self) -> bool {
        self.inserted.gaps.len() + self.removed_gaps.len() > 0
    }

    pub(super) fn dropped_times(&self) -> [Option<i64>; 2] {
        self.inserted.dropped_times()
    }
}

impl Content {
    pub(super) fn dropped_times(&self) -> [Option<i64>; 2] {
        [self.brokers_dropped_time, self.topics_dropped_time]
    }
}

pub(super) fn encode_file(content: Content) -> io::Result<Vec<u8>> {
    let changes = Changes {
        inserted: content,
        ..Changes::default()
    };
    Ok([HEADER_2, &encode_frame(&changes)?].concat())
}

pub(super) fn encode_frame(changes: &Changes) -> io::Result<Vec<u8>> {
    let body = match changes.has_gaps() {
        true => postcard::to_vec(&(changes, &changes.inserted.gaps, &changes.removed_gaps)),
        false => postcard::to_vec(changes),
    };
    let body = body.map_err(io::Error::other)?;
    let length = u32::try_from(body.len()).map_err(io::Error::other)?;
    let start = [length, crc32fast::hash(&body)].map(u32::to_be_bytes);
    Ok([start.as_flattened(), &body].concat())
}

pub(super) fn decode(bytes: &[u8]) -> Result<Decoded, &'static str> {
    let decoded = if let Some(frames) = bytes.strip_prefix(HEADER_2) {
        replay(frames)
    } else if let Some(rest) = bytes.strip_prefix(HEADER_1) {
        decode_checked(rest).map(|(content, _)| Decoded {
            content,
            is_cut: false,
        })
    } else {
        return Err("it is damaged, or has the format of another release");
    };
    decoded.ok_or("it is damaged")
}

/// `None` if the first frame is unusable.
fn replay(mut frames: &[u8]) -> Option<Decoded> {
    let (mut brokers, mut topics, mut last) = (BTreeMap::new(), BTreeMap::new(), None);
    let mut gaps = BTreeMap::new();
    while let Some((mut changes, rest)) = split_frame(frames) {
        apply(&mut gaps, &mut changes.inserted.gaps, &changes.removed_gaps);
        apply(
            &mut brokers,
            &mut changes.inserted.brokers,
            &changes.removed_brokers,
        );
        apply(
            &mut topics,
            &mut changes.inserted.topics,
            &changes.removed_topics,
        );
        (frames, last) = (rest, Some(changes.inserted));
    }
    let content = Content {
        brokers: brokers.into_values().collect(),
        topics: topics.into_values().collect(),
        gaps: gaps.into_values().collect(),
        ..last?
    };
    Some(Decoded {
        content,
        is_cut: !frames.is_empty(),
    })
}

fn apply<E: Entry>(entries: &mut BTreeMap<E::Key, E>, inserted: &mut Vec<E>, removed: &[E::Key]) {
    for key in removed {
        entries.remove(key);
    }
    entries.extend(inserted.drain(..).map(|entry| (entry.key(), entry)));
}

/// The first frame, and the bytes after it.
fn split_frame(bytes: &[u8]) -> Option<(Changes, &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (frame, rest) =
        rest.split_at_checked(size_of::<u32>() + u32::from_be_bytes(*length) as usize)?;
    let (mut changes, gaps) = decode_checked::<Changes>(frame)?;
    if !gaps.is_empty() {
        (changes.inserted.gaps, changes.removed_gaps) = postcard::from_bytes(gaps).ok()?;
    }
    Some((changes, rest))
}

/// Decodes a value that follows its CRC-32. Also returns the bytes after the value.
fn decode_checked<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<(T, &'a [u8])> {
    let (checksum, body) = bytes.split_first_chunk()?;
    let is_intact = u32::from_be_bytes(*checksum) == crc32fast::hash(body);
    is_intact.then(|| postcard::take_from_bytes(body).ok())?
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::super::brokers::Departure;
    use super::super::topics::Fate;
    use super::*;

    fn content() -> Content {
        let topic = |name: &str, fate| AbsentTopic {
            name: name.into(),
            time: 3,
            fate,
        };
        Content {
            began_time: 1,
            brokers_dropped_time: None,
            topics_dropped_time: Some(1),
            brokers: vec![AbsentBroker {
                cluster: "c".into(),
                name: "b".into(),
                id: 1,
                addr: "a".into(),
                time: 2,
                departure: Departure::Unregistered,
            }],
            topics: vec![
                topic("t", Fate::BrokerLeft("b".into(), Departure::Expired)),
                topic("u", Fate::Deleted(Some("p".into()))),
                topic("v", Fate::NotRepeated("b".into())),
            ],
            gaps: Vec::new(),
        }
    }

    /// [`content`] as both formats encode it.
    const CONTENT: &[u8] = b"\x02\0\x01\x02\x01\x01c\x01b\x02\x01a\x04\x03\x03\
        \x01t\x06\0\x01b\x01\x01u\x06\x01\x01\x01p\x01v\x06\x03\x01b";

    fn format_1() -> Vec<u8> {
        [HEADER_1, &crc32fast::hash(CONTENT).to_be_bytes(), CONTENT].concat()
    }

    /// Removes the broker and the topic `u`.
    fn removals() -> Vec<u8> {
        let changes = Changes {
            inserted: Content::default(),
            removed_brokers: vec![("b".into(), "c".into(), 1)],
            removed_topics: vec!["u".into()],
            removed_gaps: Vec::new(),
        };
        encode_frame(&changes).unwrap()
    }

    /// If this fails, the format needs a new number.
    #[test]
    fn both_formats_keep_their_bytes() {
        let bytes = encode_file(content()).unwrap();
        assert_eq!(bytes[HEADER_2.len() + 8..], [CONTENT, b"\0\0"].concat());
        assert_eq!(
            bytes[HEADER_2.len()..][..4],
            [0, 0, 0, CONTENT.len() as u8 + 2]
        );
        assert_eq!(&removals()[8..], b"\0\0\0\0\0\x01\x01b\x01c\x02\x01\x01u");
        for bytes in [bytes, format_1()] {
            assert_eq!(decode(&bytes).unwrap().content, content());
        }
    }

    #[test]
    fn gaps_follow_the_bytes_that_older_releases_read() {
        let gap = Gap {
            broker_name: "g".into(),
            time: 4,
        };
        let with_gap = || Content {
            gaps: vec![gap.clone()],
            ..content()
        };
        let bytes = encode_file(with_gap()).unwrap();
        let body = &bytes[HEADER_2.len() + 8..];
        assert_eq!(body, [CONTENT, b"\0\0\x01\x01g\x08\0"].concat());
        assert_eq!(decode(&bytes).unwrap().content, with_gap());
        let old: Changes = postcard::from_bytes(body).unwrap();
        assert_eq!(old.inserted, content());
    }

    /// Release 0.1.1 wrote `missing-1`.
    #[test]
    fn file_of_the_release_opens_whole() {
        let bytes = include_bytes!("../../../../tests/server/observe/released/missing-1");
        let Decoded { content, is_cut } = decode(bytes).unwrap();
        assert!(!is_cut);
        let brokers = content
            .brokers
            .iter()
            .map(|b| (&*b.cluster, &*b.name, b.id, &*b.addr, b.departure));
        let expected = [
            (
                "c",
                "gone",
                0,
                "gone.example:10911",
                Departure::ConnectionClosed,
            ),
            (
                "c",
                "polite",
                0,
                "polite.example:10911",
                Departure::Unregistered,
            ),
        ];
        assert_eq!(Vec::from_iter(brokers), expected);
        let topics = content
            .topics
            .iter()
            .map(|t| (&*t.name, t.time - 1_798_283_136_000, t.fate.clone()));
        let expected = [
            (
                "deleted",
                460,
                Fate::Deleted(Some("127.0.0.1:57176".into())),
            ),
            ("dropped", 459, Fate::Unlisted("up".into())),
            (
                "lost-é",
                466,
                Fate::BrokerLeft("gone".into(), Departure::ConnectionClosed),
            ),
            (
                "retired",
                475,
                Fate::BrokerLeft("polite".into(), Departure::Unregistered),
            ),
        ];
        assert_eq!(Vec::from_iter(topics), expected);
    }

    #[test]
    fn file_of_0_2_0_opens_whole() {
        let bytes = include_bytes!("../../../../tests/server/observe/released/0.2.0/missing");
        let Decoded { content, is_cut } = decode(bytes).unwrap();
        let brokers = content.brokers.iter().map(|b| (&*b.name, &*b.addr));
        assert_eq!(Vec::from_iter(brokers), [("bb", "10.0.0.2:10911")]);
        let topics = content.topics.iter().map(|t| (&*t.name, t.fate.clone()));
        let fate = Fate::BrokerLeft("bb".into(), Departure::ConnectionClosed);
        assert_eq!(
            (Vec::from_iter(topics), is_cut),
            (vec![("lost", fate)], false)
        );
    }

    /// The record was full when `bg` left.
    #[test]
    fn file_of_0_7_0_keeps_its_gap() {
        let bytes = include_bytes!("../../../../tests/server/observe/released/0.7.0/missing");
        let Decoded { content, is_cut } = decode(bytes).unwrap();
        assert!(!is_cut);
        assert!(content.brokers.iter().map(|b| &*b.name).eq(["bd", "bg"]));
        assert!(content.topics.iter().map(|t| &*t.name).eq(["lost"]));
        assert!(content.gaps.iter().map(|gap| &*gap.broker_name).eq(["bg"]));
    }

    #[test]
    fn files_of_0_8_0_to_0_11_0_open_whole() {
        for bytes in [
            &include_bytes!("../../../../tests/server/observe/released/0.8.0/missing")[..],
            &include_bytes!("../../../../tests/server/observe/released/0.9.0/missing")[..],
            &include_bytes!("../../../../tests/server/observe/released/0.10.0/missing")[..],
            &include_bytes!("../../../../tests/server/observe/released/0.11.0/missing")[..],
        ] {
            let Decoded { content, is_cut } = decode(bytes).unwrap();
            assert!(!is_cut);
            assert!(content.brokers.iter().map(|b| &*b.name).eq(["bd"]));
            assert!(content.topics.iter().map(|t| &*t.name).eq(["lost"]));
        }
    }

    #[test]
    fn every_cut_and_every_changed_byte_is_noticed() {
        for bytes in [encode_file(content()).unwrap(), format_1()] {
            for index in 0..bytes.len() {
                assert!(decode(&bytes[..index]).is_err());
                let mut changed = bytes.clone();
                changed[index] ^= 1;
                assert!(decode(&changed).is_err(), "byte {index}");
            }
        }
    }

    #[test]
    fn a_damaged_append_loses_only_itself() {
        let first = encode_file(content()).unwrap();
        let bytes = [first.clone(), removals()].concat();
        let whole = decode(&bytes).unwrap();
        assert!(!whole.is_cut && whole.content.brokers.is_empty());
        assert!(
            whole
                .content
                .topics
                .iter()
                .map(|topic| &*topic.name)
                .eq(["t", "v"])
        );
        let earlier = Ok(Decoded {
            content: content(),
            is_cut: true,
        });
        for index in first.len() + 1..bytes.len() {
            assert_eq!(decode(&bytes[..index]), earlier);
            let mut changed = bytes.clone();
            changed[index] ^= 1;
            assert_eq!(decode(&changed), earlier);
        }
    }
}
