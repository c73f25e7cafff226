//! DLedger's log. Its entries lie in a row in the files of `data`, which all have the same size and
//! are named after the position of their first byte. The files of `index` have one unit for each
//! entry. Numbers are big-endian.
//!
//! | part | fields, with their bytes |
//! |---|---|
//! | entry | magic (4), size (4), index (8), term (8), position (8), unused (12), body size (4), body |
//! | end of a full file | -1 (4), remaining bytes (4) |
//! | unit | magic (4), position (8), size (4), index (8), term (8) |

use std::collections::BTreeMap;
use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use bytes::{Buf as _, BufMut as _};

use super::error::{StoreError, at};
use super::folder::{CHECKPOINT, DATA, Folder, INDEX, INDEX_FILE_BYTES, StoreFile, names_in};
use crate::collect::CollectTree as _;

const MAGIC: u32 = 1;
const END_OF_FILE: u32 = u32::MAX;
const END_OF_FILE_BYTES: u64 = 8;
const HEADER_BYTES: usize = 48;
const UNIT_BYTES: usize = 32;
/// DLedger cannot write a larger entry.
const MAX_ENTRY_BYTES: u64 = 4 << 20;

pub(super) struct Entry {
    pub(super) index: u64,
    pub(super) term: u64,
    pub(super) body: Vec<u8>,
}

struct Header {
    index: u64,
    term: u64,
    body_bytes: usize,
}

/// Reads entries from the first one on. It touches only their bytes, not the rest of a sparse file.
pub(super) struct Reader<'a> {
    folder: &'a Folder,
    data: Files,
    position: u64,
    next_index: u64,
    last_term: u64,
}

impl<'a> Reader<'a> {
    pub(super) fn open(folder: &'a Folder) -> Result<Self, StoreError> {
        let data = Files::list(&folder.path().join(DATA))?;
        if data.paths.keys().next().is_some_and(|start| *start > 0) {
            return Err(folder.incomplete("its first files were deleted".to_owned()));
        }
        Ok(Self {
            folder,
            data,
            position: 0,
            next_index: 0,
            last_term: 0,
        })
    }

    /// The log ends before the first bytes that are not its next entry. These need not be zeros,
    /// because a follower does not erase the entries that it drops.
    pub(super) fn next_entry(&mut self) -> Result<Option<Entry>, StoreError> {
        let mut magic = [0; 4];
        if self.data.read(self.position, &mut magic)? && u32::from_be_bytes(magic) == END_OF_FILE {
            self.position = self.data.start_after(self.position).unwrap_or(u64::MAX);
        }
        let header = self.header_at(self.position)?;
        if let Some(header) = header.filter(|header| header.index == self.next_index) {
            let mut body = vec![0; header.body_bytes];
            let body_position = self.position + HEADER_BYTES as u64;
            if body.is_empty() || self.data.read(body_position, &mut body)? {
                self.position = body_position + body.len() as u64;
                self.next_index += 1;
                self.last_term = header.term;
                let Header { index, term, .. } = header;
                return Ok(Some(Entry { index, term, body }));
            }
        }
        self.check_end()?;
        Ok(None)
    }

    /// The header at this position, unless it is invalid or left from a term before the last entry.
    fn header_at(&mut self, position: u64) -> Result<Option<Header>, StoreError> {
        let mut bytes = [0; HEADER_BYTES];
        if !self.data.read(position, &mut bytes)? {
            return Ok(None);
        }
        let mut bytes = &bytes[..];
        let (magic, size) = (bytes.get_u32(), u64::from(bytes.get_u32()));
        let (index, term, own_position) = (bytes.get_u64(), bytes.get_u64(), bytes.get_u64());
        bytes.advance(12);
        let body_bytes = bytes.get_u32();
        let is_valid = magic == MAGIC
            && own_position == position
            && size == HEADER_BYTES as u64 + u64::from(body_bytes)
            && size <= MAX_ENTRY_BYTES
            && term >= self.last_term;
        Ok(is_valid.then_some(Header {
            index,
            term,
            body_bytes: body_bytes as usize,
        }))
    }

    /// Tells the end of the log from a hole in it: behind a hole, the index leads to more entries.
    fn check_end(&mut self) -> Result<(), StoreError> {
        let mut units = Files::list(&self.folder.path().join(INDEX))?;
        let mut unit = [0; UNIT_BYTES];
        let mut index = self.next_index + 1;
        while units.read(index * UNIT_BYTES as u64, &mut unit)? {
            let mut unit = &unit[..];
            if unit.get_u32() != MAGIC {
                break;
            }
            let header = self.header_at(unit.get_u64())?;
            if header.is_some_and(|header| header.index == index) {
                let missing = self.next_index;
                let reason = format!("entry {missing} is missing, although entry {index} is there");
                return Err(self.folder.incomplete(reason));
            }
            index += 1;
        }
        Ok(())
    }
}

/// The files of `data` or `index`, as one row of bytes.
struct Files {
    /// By the position of their first byte.
    paths: BTreeMap<u64, PathBuf>,
    /// The start of the file that was read last, and that file.
    open: Option<(u64, File)>,
}

impl Files {
    fn list(folder: &Path) -> Result<Self, StoreError> {
        let paths = names_in(folder)?.into_iter().filter_map(|name| {
            let start = name.to_str()?.parse().ok()?;
            Some((start, folder.join(name)))
        });
        let paths = paths.collect_tree();
        Ok(Self { paths, open: None })
    }

    fn start_after(&self, position: u64) -> Option<u64> {
        self.paths.keys().copied().find(|start| *start > position)
    }

    /// Returns false if no file has all these bytes.
    fn read(&mut self, position: u64, buffer: &mut [u8]) -> Result<bool, StoreError> {
        let found = self.paths.range(..=position).next_back();
        // Positions come from the files, and Java's have 63 bits.
        let Some((&start, path)) = found.filter(|_| position < 1 << 62) else {
            return Ok(false);
        };
        let file = match self.open.take() {
            Some((open_start, file)) if open_start == start => file,
            _ => File::open(path).map_err(at(path))?,
        };
        let read = file.read_exact_at(buffer, position - start);
        self.open = Some((start, file));
        match read {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(false),
            read => read.map(|()| true).map_err(at(path)),
        }
    }
}

/// All files of a store in which these entries are committed.
pub(super) fn encode(entries: &[Entry], file_bytes: u64) -> Result<Vec<StoreFile>, StoreError> {
    let size_of = |entry: &Entry| (HEADER_BYTES + entry.body.len()) as u64;
    let needed = entries.iter().map(size_of).max().unwrap_or(0) + END_OF_FILE_BYTES;
    if file_bytes < needed {
        let size = file_bytes;
        return Err(StoreError::FileSize { size, needed });
    }
    let (mut files, mut units) = (Vec::new(), Vec::new());
    let (mut start, mut data) = (0, Vec::new());
    for entry in entries {
        let (size, remaining) = (size_of(entry), file_bytes - data.len() as u64);
        if size + END_OF_FILE_BYTES > remaining {
            data.put_u32(END_OF_FILE);
            data.put_u32(remaining as u32);
            files.push(numbered(DATA, start, std::mem::take(&mut data), file_bytes));
            start += file_bytes;
        }
        let position = start + data.len() as u64;
        data.put_u32(MAGIC);
        data.put_u32(size as u32);
        data.put_u64(entry.index);
        data.put_u64(entry.term);
        data.put_u64(position);
        data.put_bytes(0, 12);
        data.put_u32(entry.body.len() as u32);
        data.put_slice(&entry.body);

        units.put_u32(MAGIC);
        units.put_u64(position);
        units.put_u32(size as u32);
        units.put_u64(entry.index);
        units.put_u64(entry.term);
    }
    files.push(numbered(DATA, start, data, file_bytes));
    for (number, units) in (0..).zip(units.chunks(INDEX_FILE_BYTES as usize)) {
        let start = number * INDEX_FILE_BYTES;
        files.push(numbered(INDEX, start, units.to_vec(), INDEX_FILE_BYTES));
    }
    if let Some(Entry { index, term, .. }) = entries.last() {
        let checkpoint = format!("committedIndex={index}\nendIndex={index}\n");
        files.push(text_file(CHECKPOINT, checkpoint));
        let vote = format!("voteLeader=\ncurrTerm={term}\n");
        files.push(text_file("currterm", vote));
    }
    Ok(files)
}

fn numbered(folder: &str, start: u64, content: Vec<u8>, len: u64) -> StoreFile {
    let path = Path::new(folder).join(format!("{start:020}"));
    StoreFile { path, content, len }
}

fn text_file(name: &str, text: String) -> StoreFile {
    StoreFile {
        path: name.into(),
        len: text.len() as u64,
        content: text.into_bytes(),
    }
}
