//! The key-value tables (`KVConfigManager`): small, rarely changed, and kept in a file.

#[cfg_attr(
    not(feature = "server"),
    allow(dead_code, reason = "only the server copies")
)]
pub(crate) mod copy;
pub(crate) mod drain;
pub(crate) mod file;
pub(crate) mod lease;
#[cfg_attr(
    not(feature = "server"),
    allow(dead_code, reason = "only the server stores and compares times")
)]
pub(crate) mod times;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use rpds::RedBlackTreeMapSync;
use thiserror::Error;

use super::command::KvChange;
use super::{Name, SharedBody};
use crate::settings::limits::Limits;
use crate::wire::fastjson;
use crate::wire::json::{self, Value};
use crate::wire::pace::{Pace, run_to_end};
use times::Times;

/// The namespace with the order configuration of topics
/// (`NamesrvUtil.NAMESPACE_ORDER_TOPIC_CONFIG`).
pub(crate) const ORDER_TOPIC_CONFIG: &str = "ORDER_TOPIC_CONFIG";
pub(super) const TOTAL_TOO_LARGE: &str = "the key-value tables would be too large";

/// Size of the fixed text around a namespace, in the response and in the file. Its name is added.
const NAMESPACE_BYTES: usize = 16;

/// The text before a table in a KV list (219).
const BODY_HEAD: &[u8] = b"{\"table\":";
/// The text after a table in a KV list (219).
const BODY_END: &[u8] = b"}";

/// Bytes that are copied between two calls of [`Pace::step`].
const COPY_BYTES: usize = 128 * 1024;
/// A unit of work is one byte for the lexer. Copying is sixteen times faster.
const COPY_BYTES_PER_UNIT: usize = 16;

/// All namespaces. Cloning is cheap, whatever the size.
#[derive(Clone, Debug, Default)]
pub struct Kv {
    namespaces: RedBlackTreeMapSync<Name, Namespace>,
    encoded_bytes: usize,
    times: Times,
    /// Derived by the writer, and never stored.
    expired_leases: Arc<BTreeSet<Name>>,
}

#[derive(Clone, Debug)]
pub struct Namespace {
    table: RedBlackTreeMapSync<Name, Name>,
    encoded_bytes: usize,
    shared: Arc<SharedBody>,
}

/// Why a KV file is invalid. As in Java, the server does not start then.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum KvFileError {
    #[error("it is not UTF-8; save the file as UTF-8")]
    Utf8,
    /// It is not JSON, not even by fastjson's rules.
    #[error("it is not JSON: {0}")]
    Json(#[from] json::JsonError),
    /// It has no `configTable` object.
    #[error("it has no configTable")]
    NoTable,
    /// The content exceeds a limit.
    #[error("{0}")]
    Limit(&'static str),
}

impl Kv {
    pub fn get(&self, namespace: &str, key: &str) -> Option<&Name> {
        self.namespaces.get(namespace)?.table.get(key)
    }

    /// A namespace. It exists even after its last key was deleted.
    pub(crate) fn namespace(&self, namespace: &str) -> Option<&Namespace> {
        self.namespaces.get(namespace)
    }

    /// All values with their namespace and key, in ascending order.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&str, &str, &str)> {
        self.namespaces.iter().flat_map(|(name, namespace)| {
            let entries = namespace.table.iter();
            entries.map(move |(key, value)| (&**name, &**key, &**value))
        })
    }

    pub(crate) fn times(&self) -> &Times {
        &self.times
    }

    /// The same tables with the times that were stored beside their file.
    #[cfg(feature = "server")]
    pub(crate) fn with_times(self, times: Times) -> Self {
        times.text();
        Self { times, ..self }
    }

    /// The names of all namespaces, also of the empty ones.
    #[cfg(feature = "server")]
    pub(crate) fn namespace_names(&self) -> impl Iterator<Item = &str> {
        self.namespaces.keys().map(|name| &**name)
    }

    /// About the size of the file.
    pub(super) fn encoded_bytes(&self) -> usize {
        self.encoded_bytes
    }

    pub(crate) fn len(&self) -> usize {
        self.namespaces.values().map(|n| n.table.size()).sum()
    }

    /// Whether there is no value. There may still be namespaces.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The tables after a change; `None` if it changes nothing. Deleting the last key keeps the
    /// namespace.
    pub(crate) fn changed(
        &self,
        change: &KvChange,
        limits: &Limits,
    ) -> Result<Option<Self>, &'static str> {
        let value = change.value.as_deref();
        if self.get(&change.namespace, &change.key).map(|old| &**old) == value {
            return Ok(None);
        }
        let names = change.namespace.len().max(change.key.len());
        if names > limits.name_bytes {
            return Err("the namespace or the key is too long");
        }
        if value.is_some_and(|value| value.len() > limits.kv_value_bytes) {
            return Err("the value is too long");
        }
        let mut new = self.clone();
        new.set(&change.namespace, &change.key, value);
        let namespace = new.namespaces.get(change.namespace.as_str());
        if namespace.is_some_and(|n| n.encoded_bytes > limits.kv_namespace_bytes) {
            return Err("the namespace would be too large");
        }
        if new.encoded_bytes > limits.kv_total_bytes {
            return Err(TOTAL_TOO_LARGE);
        }
        Ok(Some(new))
    }

    /// The text of the file: `{"configTable":{"NS":{"k":"v"}}}`. This also makes the response
    /// bodies of changed namespaces, so that requests need not wait for them.
    pub(crate) async fn file_text(&self, pace: &Pace) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.encoded_bytes + NAMESPACE_BYTES);
        out.extend_from_slice(b"{\"configTable\":{");
        for (i, (name, namespace)) in self.namespaces.iter().enumerate() {
            if i > 0 {
                out.push(b',');
            }
            fastjson::write_string(&mut out, name);
            out.push(b':');
            let body = namespace.made_body(pace).await;
            for chunk in body[BODY_HEAD.len()..body.len() - BODY_END.len()].chunks(COPY_BYTES) {
                out.extend_from_slice(chunk);
                pace.step(chunk.len() / COPY_BYTES_PER_UNIT).await;
            }
        }
        out.extend_from_slice(b"}}");
        out
    }

    /// Parses a file. As in `KVConfigManager.load`, blanks, `null` and `[]` mean empty tables,
    /// other values than strings become text, and nulls are ignored.
    pub fn from_file(bytes: &[u8], limits: &Limits) -> Result<Self, KvFileError> {
        let text = std::str::from_utf8(bytes).map_err(|_| KvFileError::Utf8)?;
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        let root = json::parse(text)?;
        let namespaces = match &root {
            Value::Null => return Ok(Self::default()),
            Value::Array(items) if items.is_empty() => return Ok(Self::default()),
            Value::Object(_) => match root.field("configTable") {
                Some(Value::Object(members)) => members,
                _ => return Err(KvFileError::NoTable),
            },
            _ => return Err(KvFileError::NoTable),
        };
        let mut kv = Self::default();
        for namespace in namespaces {
            let Value::Object(members) = &namespace.value else {
                match namespace.value {
                    Value::Null => continue,
                    _ => return Err(KvFileError::NoTable),
                }
            };
            // If a name occurs twice, the last namespace counts.
            kv.put_namespace(&namespace.key, Namespace::empty(&namespace.key));
            for member in members {
                let value = json::text(member.value.clone())?;
                kv.set(&namespace.key, &member.key, value.as_deref());
            }
        }
        kv.check(limits)?;
        for namespace in kv.namespaces.values() {
            namespace.body();
        }
        Ok(kv)
    }

    fn check(&self, limits: &Limits) -> Result<(), KvFileError> {
        let too_long = |n: &Namespace| n.table.values().any(|v| v.len() > limits.kv_value_bytes);
        if self.namespaces.values().any(too_long) {
            return Err(KvFileError::Limit("a value is too long"));
        }
        let too_large = |n: &Namespace| n.encoded_bytes > limits.kv_namespace_bytes;
        if self.namespaces.values().any(too_large) {
            return Err(KvFileError::Limit("a namespace is too large"));
        }
        if self.encoded_bytes > limits.kv_total_bytes {
            return Err(KvFileError::Limit("the tables are too large"));
        }
        Ok(())
    }

    fn set(&mut self, namespace: &str, key: &str, value: Option<&str>) {
        let known = self.namespaces.get(namespace).cloned();
        let mut new = known.unwrap_or_else(|| Namespace::empty(namespace));
        if let Some(old) = new.table.get(key) {
            new.encoded_bytes -= entry_bytes(key, old);
            new.table.remove_mut(key);
        }
        if let Some(value) = value {
            new.encoded_bytes += entry_bytes(key, value);
            new.table.insert_mut(Name::from(key), Name::from(value));
        }
        new.shared = Arc::default();
        self.put_namespace(namespace, new);
    }

    fn put_namespace(&mut self, name: &str, new: Namespace) {
        let old = self.namespaces.get(name);
        self.encoded_bytes -= old.map_or(0, |old| old.encoded_bytes);
        self.encoded_bytes += new.encoded_bytes;
        self.namespaces.insert_mut(Name::from(name), new);
    }
}

impl Namespace {
    fn empty(name: &str) -> Self {
        Self {
            table: RedBlackTreeMapSync::default(),
            encoded_bytes: NAMESPACE_BYTES + name.len(),
            shared: Arc::default(),
        }
    }

    /// Keys and values, in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.table.iter().map(|(key, value)| (&**key, &**value))
    }

    /// The body of a KV list (219), `{"table":{…}}` (`KVTable`). A published namespace already has
    /// it, from [`Kv::file_text`] or [`Kv::from_file`].
    pub(crate) fn body(&self) -> Bytes {
        let body = self.shared.get().cloned();
        body.unwrap_or_else(|| run_to_end(self.made_body(&Pace::new(usize::MAX))))
    }

    async fn made_body(&self, pace: &Pace) -> Bytes {
        if let Some(body) = self.shared.get() {
            return body.clone();
        }
        let mut out = Vec::with_capacity(self.encoded_bytes + BODY_HEAD.len() + BODY_END.len());
        out.extend_from_slice(BODY_HEAD);
        write_table(&mut out, &self.table, pace).await;
        out.extend_from_slice(BODY_END);
        let body = Bytes::from(out);
        self.shared.set(body.clone());
        body
    }
}

async fn write_table(out: &mut Vec<u8>, table: &RedBlackTreeMapSync<Name, Name>, pace: &Pace) {
    out.push(b'{');
    for (i, (key, value)) in table.iter().enumerate() {
        if i > 0 {
            out.push(b',');
        }
        fastjson::write_string(out, key);
        out.push(b':');
        fastjson::write_string(out, value);
        pace.step(key.len() + value.len()).await;
    }
    out.push(b'}');
}

/// Size of `"key":"value",` with escapes.
fn entry_bytes(key: &str, value: &str) -> usize {
    let mut out = Vec::with_capacity(key.len() + value.len() + 8);
    fastjson::write_string(&mut out, key);
    fastjson::write_string(&mut out, value);
    out.len() + 2
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use std::assert_matches;

    use super::*;

    fn put(kv: &Kv, namespace: &str, key: &str, value: &str) -> Kv {
        let change = KvChange {
            namespace: namespace.into(),
            key: key.into(),
            value: Some(value.into()),
        };
        kv.changed(&change, &Limits::default()).unwrap().unwrap()
    }

    fn text(kv: &Kv) -> String {
        String::from_utf8(run_to_end(kv.file_text(&Pace::default()))).unwrap()
    }

    #[test]
    fn a_file_is_read_back() {
        let kv = put(&Kv::default(), "b", "k\n\"", "é\u{2028}/");
        let kv = put(&put(&kv, "a", "x", "1"), "a", "y", "");
        let file = text(&kv);
        assert_eq!(
            file,
            r#"{"configTable":{"a":{"x":"1","y":""},"b":{"k\n\"":"é\u2028/"}}}"#
        );
        let read = Kv::from_file(file.as_bytes(), &Limits::default()).unwrap();
        assert_eq!(text(&read), file);
        assert_eq!(read.encoded_bytes, kv.encoded_bytes);
    }

    /// A serving core must not spend 10 ms on the 8 MiB that a namespace may have.
    #[test]
    fn bodies_stand_ready_before_anyone_reads_them() {
        let made = |kv: &Kv| -> Vec<bool> {
            let of = |n: &Namespace| n.shared.get().is_some();
            kv.namespaces.values().map(of).collect()
        };
        let kv = put(&put(&Kv::default(), "a", "x", "1"), "b", "y", "2");
        let file = text(&kv);
        assert_eq!(made(&kv), [true, true]);
        let changed = put(&kv, "b", "y", "3");
        assert_eq!(made(&changed), [true, false]);
        assert_eq!(text(&changed), file.replace('2', "3"));
        assert_eq!(made(&changed), [true, true]);
        let b = changed.namespace("b").unwrap().body();
        assert_eq!(&b[..], br#"{"table":{"y":"3"}}"#);
        let read = Kv::from_file(file.as_bytes(), &Limits::default()).unwrap();
        assert_eq!(made(&read), [true, true]);
    }

    #[test]
    fn bodies_are_made_and_copied_in_slices() {
        let values = 20;
        let value = "v".repeat(100_000);
        let kv = (0..values).fold(Kv::default(), |kv, i| {
            put(&kv, "n", &format!("k{i}"), &value)
        });
        let mut pauses = 0;
        let pace = Pace::default();
        let mut work = std::pin::pin!(kv.file_text(&pace));
        let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
        while work.as_mut().poll(&mut cx).is_pending() {
            pauses += 1;
        }
        // After each value, and four times while the 2 MB are copied.
        assert!(pauses >= values + 2, "{pauses}");
    }

    /// Many changes may wait for one write to the disk, of a namespace with a million entries.
    #[test]
    fn changes_copy_no_other_entry() {
        let kv = put(&Kv::default(), "n", "other", "1");
        let other = Arc::clone(kv.get("n", "other").unwrap());
        let uses = Arc::strong_count(&other);
        let changed = put(&put(&kv, "n", "a", "2"), "n", "b", "3");
        assert_eq!(changed.len(), 3);
        assert_eq!(Arc::strong_count(&other), uses);
    }

    #[test]
    fn a_deleted_key_leaves_its_namespace() {
        let kv = put(&Kv::default(), "a", "x", "1");
        let delete = KvChange {
            namespace: "a".into(),
            key: "x".into(),
            value: None,
        };
        let kv = kv.changed(&delete, &Limits::default()).unwrap().unwrap();
        assert_eq!(text(&kv), r#"{"configTable":{"a":{}}}"#);
        assert_eq!(&kv.namespace("a").unwrap().body()[..], br#"{"table":{}}"#);
        assert!(kv.changed(&delete, &Limits::default()).unwrap().is_none());
        assert_eq!(kv.encoded_bytes, NAMESPACE_BYTES + 1);
    }

    #[test]
    fn files_that_java_takes_for_empty() {
        for text in [
            "",
            " \n",
            "null",
            "[]",
            r#"{"configTable":{}}"#,
            r#"{"configTable":{"a":null}}"#,
        ] {
            let kv = Kv::from_file(text.as_bytes(), &Limits::default()).unwrap();
            assert!(kv.namespaces.is_empty(), "{text}");
        }
    }

    #[test]
    fn files_that_stop_the_start() {
        for text in [
            "{}",
            r#"{"configTable":null}"#,
            "{",
            r#"{"configTable":{}} x"#,
            r#"{"configTable":{"a":{"b":{}}}}"#,
            "7",
        ] {
            assert!(
                Kv::from_file(text.as_bytes(), &Limits::default()).is_err(),
                "{text}"
            );
        }
        assert!(
            Kv::from_file(
                b"{\"configTable\":{\"a\":{\"b\":\"\xff\"}}}",
                &Limits::default()
            )
            .is_err()
        );
    }

    #[test]
    fn odd_values_become_text_and_nulls_vanish() {
        let file = br#"{other:1,'configTable':{"a":{"n":1.50,"b":true,"z":null}}}"#;
        let kv = Kv::from_file(file, &Limits::default()).unwrap();
        assert_eq!(
            text(&kv),
            r#"{"configTable":{"a":{"b":"true","n":"1.50"}}}"#
        );
    }

    #[test]
    fn limits_refuse_a_put_and_a_file() {
        let limits = Limits {
            kv_value_bytes: 10,
            kv_namespace_bytes: 60,
            kv_total_bytes: 80,
            ..Limits::default()
        };
        let change = |namespace: &str, key: &str, value: &str| KvChange {
            namespace: namespace.into(),
            key: key.into(),
            value: Some(value.into()),
        };
        let kv = Kv::default();
        assert!(
            kv.changed(&change("a", "k", "12345678901"), &limits)
                .is_err()
        );
        let kv = kv
            .changed(&change("a", "k", "1234567890"), &limits)
            .unwrap()
            .unwrap();
        let kv = kv
            .changed(&change("a", "l", "1234567890"), &limits)
            .unwrap()
            .unwrap();
        assert!(
            kv.changed(&change("a", "m", "1234567890"), &limits)
                .is_err()
        );
        let kv = kv
            .changed(&change("b", "m", "1"), &limits)
            .unwrap()
            .unwrap();
        assert!(kv.changed(&change("c", "m", "1"), &limits).is_err());
        let tight = Limits {
            kv_total_bytes: 30,
            ..limits
        };
        assert_matches!(
            Kv::from_file(text(&kv).as_bytes(), &tight),
            Err(KvFileError::Limit(_))
        );
    }
}
