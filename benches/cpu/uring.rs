//! An io_uring with receive buffers, for the raw io_uring server and for the load that keeps a server
//! busy. It only sends bytes that live for ever, and never frees its buffers.
#![allow(
    unsafe_code,
    reason = "requests to io_uring, which no safe crate covers"
)]

use std::sync::atomic::{AtomicU16, Ordering};

use io_uring::opcode::{AcceptMulti, Close, RecvMulti, Send};
use io_uring::types::{BufRingEntry, Fd, Fixed};
use io_uring::{EnterFlags, IoUring, cqueue, squeue};

const BUFFERS: usize = 1024;
/// Registered descriptors.
const FILES: u32 = 2048;
const ACCEPT: u64 = u64::MAX;
const OTHER: u64 = u64::MAX - 1;

#[repr(C, align(65536))]
struct List([BufRingEntry; BUFFERS]);

pub(crate) enum Event<'a> {
    Accepted(u32),
    Received(u32, &'a [u8]),
}

pub(crate) struct Uring {
    uring: IoUring,
    list: *mut BufRingEntry,
    buffers: *mut u8,
    buffer_bytes: usize,
    tail: u16,
}

impl Uring {
    pub(crate) fn new(buffer_bytes: usize) -> Self {
        let mut builder = IoUring::builder();
        builder.setup_single_issuer().setup_defer_taskrun();
        let uring = builder.setup_cqsize(8192).build(2048).unwrap();
        let list = Box::leak(Box::<List>::new_zeroed()).as_mut_ptr().cast();
        let submitter = uring.submitter();
        submitter.register_files_sparse(FILES).unwrap();
        // SAFETY: the list is aligned, and is never freed.
        unsafe { submitter.register_buf_ring_with_flags(list as u64, BUFFERS as u16, 0, 0) }
            .unwrap();
        let mut ring = Self {
            uring,
            list,
            buffers: vec![0; BUFFERS * buffer_bytes].leak().as_mut_ptr(),
            buffer_bytes,
            tail: 0,
        };
        (0..BUFFERS as u16).for_each(|id| ring.provide(id));
        ring
    }

    /// Accepts connections, and receives on each.
    pub(crate) fn accept(&mut self, listener: i32) {
        let accept = AcceptMulti::new(Fd(listener)).allocate_file_index(true);
        self.push(&accept.build().user_data(ACCEPT));
    }

    /// Receives on these sockets. Each is known by its position.
    pub(crate) fn adopt(&mut self, sockets: &[i32]) {
        let submitter = self.uring.submitter();
        submitter.register_files_update(0, sockets).unwrap();
        (0..sockets.len() as u32).for_each(|file| self.receive(file));
    }

    fn receive(&mut self, file: u32) {
        self.push(
            &RecvMulti::new(Fixed(file), 0)
                .build()
                .user_data(file.into()),
        );
    }

    pub(crate) fn send(&mut self, file: u32, bytes: &'static [u8]) {
        let send = Send::new(Fixed(file), bytes.as_ptr(), bytes.len() as u32);
        let send = send.flags(libc::MSG_WAITALL | libc::MSG_NOSIGNAL).build();
        self.push(&send.user_data(OTHER));
    }

    fn push(&mut self, entry: &squeue::Entry) {
        // SAFETY: the memory of each request lives for ever.
        while unsafe { self.uring.submission().push(entry) }.is_err() {
            self.uring.submit().unwrap();
        }
    }

    /// Submits all requests, waits for a completion if `waits`, and passes the events to `handle`.
    pub(crate) fn turn(&mut self, waits: bool, mut handle: impl FnMut(&mut Self, Event<'_>)) {
        let (count, flags) = (self.uring.submission().len(), EnterFlags::GETEVENTS.bits());
        let submitter = self.uring.submitter();
        // SAFETY: the call has no argument.
        let _ = unsafe { submitter.enter::<()>(count as u32, waits.into(), flags, None) };
        loop {
            let Some(entry) = self.uring.completion().next() else {
                return;
            };
            let (file, result) = (entry.user_data() as u32, entry.result());
            match entry.user_data() {
                OTHER => {}
                ACCEPT => {
                    assert!(cqueue::more(entry.flags()), "the accept ended: {result}");
                    self.receive(result as u32);
                    handle(self, Event::Accepted(result as u32));
                }
                _ if result > 0 => {
                    let id = cqueue::buffer_select(entry.flags()).unwrap();
                    // SAFETY: the kernel has filled this buffer, and gets it back only afterwards.
                    let bytes =
                        unsafe { std::slice::from_raw_parts(self.buffer(id), result as usize) };
                    handle(self, Event::Received(file, bytes));
                    self.provide(id);
                    if !cqueue::more(entry.flags()) {
                        self.receive(file);
                    }
                }
                _ if result == -libc::ENOBUFS => self.receive(file),
                _ => {
                    self.push(&Close::new(Fixed(file)).build().user_data(OTHER));
                    handle(self, Event::Received(file, &[]));
                }
            }
        }
    }

    fn buffer(&self, id: u16) -> *mut u8 {
        self.buffers
            .wrapping_add(usize::from(id) * self.buffer_bytes)
    }

    fn provide(&mut self, id: u16) {
        // SAFETY: the entry is within the list, and the kernel reads it only after the tail has moved.
        unsafe {
            let entry = &mut *self.list.add(usize::from(self.tail) % BUFFERS);
            entry.set_addr(self.buffer(id) as u64);
            entry.set_len(self.buffer_bytes as u32);
            entry.set_bid(id);
            self.tail = self.tail.wrapping_add(1);
            let tail = AtomicU16::from_ptr(BufRingEntry::tail(self.list).cast_mut());
            tail.store(self.tail, Ordering::Release);
        }
    }
}
