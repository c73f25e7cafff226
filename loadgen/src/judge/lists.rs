//! A fast check of broker lists (`GET_BROKER_CLUSTER_INFO`, 106) that avoids most JSON parsing.
//!
//! While brokers come and go, a thousand different lists of 420 KB arrive each second, and parsing
//! one takes milliseconds. But the lists share most of their per-group entries, so each entry is
//! parsed once and afterwards recognized by its bytes. A list that fails this fast check is parsed
//! in full by `check_broker_list`, which reports what is wrong.

use bytes::Bytes;
use namesrv::wire::codes::response;

use crate::judge::answers::{Members, Shown, Truth, read_list_entry};
use crate::plan::topology::{Topology, cluster_name};

/// Maximum number of cached variants of one group's `brokerAddrTable` entry. The entry changes as brokers
/// come and go. For example, two brokers give three variants: master only, slave only, or both.
const ENTRIES_PER_GROUP: usize = 8;

/// The brokers that a broker list shows, indexed by group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Listed(Vec<Members>);

impl Listed {
    pub(super) fn new(topology: &Topology, shown: &Shown) -> Self {
        let mut groups = vec![Members::default(); topology.groups as usize];
        for broker in shown {
            groups[topology.group(*broker) as usize].ids |= 1 << topology.broker_id(*broker);
        }
        Self(groups)
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = (u32, Members)> {
        (0..).zip(self.0.iter().copied())
    }

    pub(crate) fn brokers(&self) -> u32 {
        self.0.iter().map(|members| members.ids.count_ones()).sum()
    }

    pub(super) fn contains(&self, topology: &Topology, broker: u32) -> bool {
        self.0[topology.group(broker) as usize].ids >> topology.broker_id(broker) & 1 == 1
    }

    /// Whether the list has all required brokers and no unexpected ones.
    fn is_allowed(&self, truth: &Truth<'_>) -> bool {
        self.groups()
            .all(|(group, members)| members.fault(truth, group).is_none())
    }
}

/// A verified entry of `brokerAddrTable`: its bytes, and the brokers that it lists.
#[derive(Debug)]
struct Entry {
    text: Box<[u8]>,
    members: Members,
}

#[derive(Debug)]
pub(crate) struct KnownEntries {
    /// The cached `brokerAddrTable` entries of each group, newest first.
    groups: Vec<Vec<Entry>>,
    /// Maximum number of cache misses per broker list. A list with more misses needs a full JSON parse.
    new_per_list: usize,
    /// The body of the previous broker list, and the brokers in it. An identical body is not parsed
    /// again. Its brokers are still checked, because the simulated cluster may have changed.
    last: Option<(Bytes, Listed)>,
}

impl KnownEntries {
    pub(crate) const fn new(new_per_list: usize) -> Self {
        Self {
            groups: Vec::new(),
            new_per_list,
            last: None,
        }
    }

    /// Checks a broker list, and returns the brokers in it. `None` means that the list needs a full
    /// parse: it is wrong, has an unexpected JSON layout, or has too many uncached entries.
    pub(crate) fn check(&mut self, truth: &Truth<'_>, code: i32, body: &Bytes) -> Option<Listed> {
        // Compare pointers before bytes, because this body and the previous one usually share a buffer.
        let is_same = |last: &Bytes| std::ptr::eq(&**last, &**body) || last == body;
        if !self.last.as_ref().is_some_and(|(last, _)| is_same(last)) {
            self.last = Some((body.clone(), self.read(truth, body)?));
        }
        let (last, listed) = self.last.as_mut()?;
        last.clone_from(body);
        (code == response::SUCCESS && listed.is_allowed(truth)).then(|| listed.clone())
    }

    /// Clears the entry cache and disables parsing, so that `check` can accept only a repeat of the
    /// previous broker list.
    #[cfg(test)]
    pub(super) fn forget_entries(&mut self) {
        (self.groups, self.new_per_list) = (Vec::new(), 0);
    }

    pub(super) fn read(&mut self, truth: &Truth<'_>, body: &[u8]) -> Option<Listed> {
        let mut listed = Listed(vec![Members::default(); truth.topology.groups as usize]);
        let mut rest = self.read_entries(truth, body, |group, members| {
            (std::mem::replace(&mut listed.0[group], members).ids == 0).then_some(())
        })?;
        check_clusters(truth.topology, &listed, &mut rest)?;
        (rest.0 == b"}").then_some(listed)
    }

    /// Returns the index and the brokers of each group in a partial broker list. Returns `None` if
    /// an entry is wrong or the JSON layout is unexpected.
    pub(super) fn read_partial(
        &mut self,
        truth: &Truth<'_>,
        body: &[u8],
    ) -> Option<Vec<(u32, Members)>> {
        let mut groups = Vec::new();
        let rest = self.read_entries(truth, body, |group, members| {
            groups.push((group as u32, members));
            Some(())
        })?;
        (rest.0 == b"}}").then_some(groups)
    }

    /// Calls `take` with the group index and the brokers of each entry in `brokerAddrTable`. Returns a cursor
    /// just past the opening brace of `clusterAddrTable`, which comes next in the body.
    fn read_entries<'a>(
        &mut self,
        truth: &Truth<'_>,
        body: &'a [u8],
        mut take: impl FnMut(usize, Members) -> Option<()>,
    ) -> Option<Cursor<'a>> {
        self.groups
            .resize_with(truth.topology.groups as usize, Vec::new);
        let (mut rest, mut may_parse) = (Cursor(body), self.new_per_list);
        rest.skip(br#"{"brokerAddrTable":{"#)?;
        rest.items(b"}", |rest| {
            let group = Cursor(rest.0).group()?;
            let known = self.groups.get_mut(group)?;
            let found = known.iter().position(|old| rest.0.starts_with(&old.text));
            if found.is_none() {
                may_parse = may_parse.checked_sub(1)?;
                known.insert(0, Entry::parse(truth, group, rest.0)?);
                known.truncate(ENTRIES_PER_GROUP);
            }
            let entry = &known[found.unwrap_or(0)];
            rest.0 = &rest.0[entry.text.len()..];
            take(group, entry.members)
        })?;
        rest.skip(br#","clusterAddrTable":{"#)?;
        Some(rest)
    }
}

impl Entry {
    /// Parses the `brokerAddrTable` entry at the start of `text`. Returns `None` unless it is a
    /// valid entry for `group`.
    fn parse(truth: &Truth<'_>, group: usize, text: &[u8]) -> Option<Self> {
        // Find the end of the entry by counting braces. A brace inside a string gives a wrong end,
        // which is safe because the entry then fails to parse.
        let mut depth = 0;
        let end = text.iter().position(|byte| {
            depth += i32::from(*byte == b'{') - i32::from(*byte == b'}');
            *byte == b'}' && depth == 0
        })?;
        let (found, members) = read_list_entry(truth, &text[..=end])?;
        (found as usize == group).then(|| Self {
            text: text[..=end].into(),
            members,
        })
    }
}

/// Checks that `clusterAddrTable` names each group of `listed` exactly once, under the correct cluster.
fn check_clusters(topology: &Topology, listed: &Listed, rest: &mut Cursor<'_>) -> Option<()> {
    let mut is_missing: Vec<bool> = listed.0.iter().map(|members| members.ids != 0).collect();
    let mut is_seen = vec![false; topology.clusters as usize];
    rest.items(b"}", |rest| {
        let cluster = Cursor(rest.0).name(b"\"cluster-")?.0;
        rest.skip(format!("\"{}\":[", cluster_name(cluster)).as_bytes())?;
        (!std::mem::replace(is_seen.get_mut(cluster as usize)?, true)).then_some(())?;
        rest.items(b"]", |rest| {
            let group = rest.group()?;
            let is_new = std::mem::take(is_missing.get_mut(group)?);
            (is_new && topology.cluster(group as u32) == cluster).then_some(())
        })
    })?;
    (!is_missing.contains(&true)).then_some(())
}

/// The unread part of a response body. Each method returns `None` on unexpected input.
struct Cursor<'a>(&'a [u8]);

impl Cursor<'_> {
    fn skip(&mut self, expected: &[u8]) -> Option<()> {
        self.0 = self.0.strip_prefix(expected)?;
        Some(())
    }

    /// Reads a comma-separated list by calling `item` for each element, and consumes the terminator `end`.
    fn items(&mut self, end: &[u8], mut item: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        if !self.0.starts_with(end) {
            item(self)?;
            while self.skip(b",").is_some() {
                item(self)?;
            }
        }
        self.skip(end)
    }

    /// Reads a quoted name that consists of `prefix` and a number. Returns the number and its digit
    /// count: `"broker-00042"` gives `(42, 5)`.
    fn name(&mut self, prefix: &[u8]) -> Option<(u32, usize)> {
        self.skip(prefix)?;
        let (mut number, mut digits) = (0, 0);
        while digits < 9
            && let Some(digit @ b'0'..=b'9') = self.0.get(digits)
        {
            number = number * 10 + u32::from(digit - b'0');
            digits += 1;
        }
        self.0 = &self.0[digits..];
        self.skip(b"\"").map(|()| (number, digits))
    }

    /// Reads a broker name such as `"broker-00042"`, and returns its group index. The zero padding
    /// must be exactly as `group_name` writes it.
    fn group(&mut self) -> Option<usize> {
        let (group, digits) = self.name(b"\"broker-")?;
        let needed = group.checked_ilog10().unwrap_or(0) as usize + 1;
        (digits == needed.max(5)).then_some(group as usize)
    }
}
