//! A queue of outgoing chunks: bytes in memory, written many at a time with vectored writes, and ranges of files, sent
//! from the page cache.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice};
use std::os::fd::BorrowedFd;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use chronik_wire::Outgoing;
use chronik_wire::file_range::FileRange;

const SLICES_MAX: usize = 64;

/// How long to trust a check that a file range is in the page cache. A slow client may leave it queued for minutes.
const CACHED_FOR: Duration = Duration::from_millis(100);

/// The chunks that have yet to be written, in order.
#[derive(Default)]
pub struct Outbox {
    chunks: VecDeque<Chunk>,
    bytes: usize,
}

enum Chunk {
    Memory(Bytes),
    /// The unsent rest of a range, and when it was last found in the page cache.
    File(FileRange, Instant),
}

impl Chunk {
    fn len(&self) -> usize {
        match self {
            Chunk::Memory(bytes) => bytes.len(),
            Chunk::File(range, _) => range.len,
        }
    }

    /// Removes and returns the first `len` bytes.
    fn split_to(&mut self, len: usize) -> Chunk {
        match self {
            Chunk::Memory(bytes) => Chunk::Memory(bytes.split_to(len)),
            Chunk::File(range, checked) => {
                let first = FileRange { len, ..range.clone() };
                range.position += len as u64;
                range.len -= len;
                Chunk::File(first, *checked)
            }
        }
    }
}

impl Outbox {
    pub fn push(&mut self, chunk: Bytes) {
        if !chunk.is_empty() {
            self.bytes += chunk.len();
            self.chunks.push_back(Chunk::Memory(chunk));
        }
    }

    pub fn push_frame(&mut self, frame: Outgoing) {
        let mut files = frame.files.into_iter().peekable();
        for (at, chunk) in frame.chunks.into_iter().enumerate() {
            match files.next_if(|(place, _)| *place == at) {
                Some((_, range)) => {
                    self.bytes += range.len;
                    self.chunks.push_back(Chunk::File(range, Instant::now()));
                }
                None => self.push(chunk),
            }
        }
    }

    /// Returns the number of unwritten bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Calls `write` with a temporary outbox that holds only the first `count` bytes. Bytes that are left unwritten
    /// return to the front of `self`.
    pub(crate) fn with_first<R>(&mut self, count: usize, write: impl FnOnce(&mut Outbox) -> R) -> R {
        let mut first = Outbox { chunks: VecDeque::new(), bytes: count.min(self.bytes) };
        let mut missing = first.bytes;
        while let Some(chunk) = self.chunks.pop_front_if(|chunk| chunk.len() <= missing) {
            missing -= chunk.len();
            first.chunks.push_back(chunk);
        }
        if missing > 0
            && let Some(chunk) = self.chunks.front_mut()
        {
            first.chunks.push_back(chunk.split_to(missing));
        }
        self.bytes -= first.bytes;
        let result = write(&mut first);
        self.bytes += first.bytes;
        for chunk in first.chunks.into_iter().rev() {
            self.chunks.push_front(chunk);
        }
        result
    }

    /// Whether the next bytes are in a file, and must be sent with [`Outbox::send_file`].
    pub fn is_at_file(&self) -> bool {
        matches!(self.chunks.front(), Some(Chunk::File(..)))
    }

    /// Whether any of the bytes are in a file.
    pub fn has_files(&self) -> bool {
        self.files().next().is_some()
    }

    /// Whether any of the bytes are in a deleted file, whose space stays in use until they are sent or dropped.
    pub fn has_deleted_file(&self) -> bool {
        let is_deleted = |file| rustix::fs::fstat(file).is_ok_and(|stat| stat.st_nlink == 0);
        self.files().any(|range| range.source.descriptor().is_none_or(is_deleted))
    }

    fn files(&self) -> impl Iterator<Item = &FileRange> {
        self.chunks.iter().filter_map(|chunk| match chunk {
            Chunk::File(range, _) => Some(range),
            Chunk::Memory(_) => None,
        })
    }

    /// Calls `write` with the leading in-memory chunks and a flag that says whether a file range follows them. Removes
    /// as many bytes as `write` reports written.
    ///
    /// # Errors
    /// `write` failed, in which case nothing is removed.
    pub fn drain_into(
        &mut self,
        write: impl FnOnce(&[IoSlice<'_>], bool) -> io::Result<usize>,
    ) -> io::Result<usize> {
        assert!(!self.is_at_file(), "only transports that send files are given any");
        let mut slices = [IoSlice::new(&[]); SLICES_MAX];
        let mut count = 0;
        for (slice, chunk) in slices.iter_mut().zip(&self.chunks) {
            let Chunk::Memory(bytes) = chunk else { break };
            *slice = IoSlice::new(bytes);
            count += 1;
        }
        let taken = write(&slices[..count], matches!(self.chunks.get(count), Some(Chunk::File(..))))?;
        self.written(taken);
        Ok(taken)
    }

    /// Sends as much of the file range at the front as `socket` takes. Returns the number of bytes.
    ///
    /// # Errors
    /// `WouldBlock`; the socket failed; or the bytes cannot be read any more, so that the message cannot be completed.
    pub fn send_file(&mut self, socket: BorrowedFd<'_>) -> io::Result<usize> {
        let Some(Chunk::File(range, checked)) = self.chunks.front_mut() else { return Ok(0) };
        let gone =
            || io::Error::new(ErrorKind::UnexpectedEof, "the log was truncated while it was being sent");
        let file = range.source.descriptor().ok_or_else(gone)?;
        let send = || chronik_os::send_file(socket, file, range.position, range.len);
        let sent = if checked.elapsed() < CACHED_FOR {
            send()
        } else if range.source.is_cached() {
            *checked = Instant::now();
            send()
        } else {
            crate::scheduler::block_in_place(send)
        }?;
        if sent == 0 {
            return Err(gone());
        }
        (range.position, range.len) = (range.position + sent as u64, range.len - sent);
        self.bytes -= sent;
        if range.len == 0 {
            self.chunks.pop_front();
        }
        Ok(sent)
    }

    fn written(&mut self, mut count: usize) {
        self.bytes -= count;
        while let Some(Chunk::Memory(first)) = self.chunks.front_mut() {
            if first.len() > count {
                first.advance(count);
                return;
            }
            count -= first.len();
            self.chunks.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::Write;
    use std::os::fd::AsFd;
    use std::sync::Arc;

    use chronik_wire::file_range::Source;
    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::transport::Transport;

    #[derive(Debug)]
    struct Evicted(File);

    impl Source for Evicted {
        fn descriptor(&self) -> Option<BorrowedFd<'_>> {
            Some(self.0.as_fd())
        }

        fn is_cached(&self) -> bool {
            false
        }
    }

    /// Sends `head`, a range of a file of `content`, and `tail`. Returns the outcome and what arrived.
    async fn send(content: &[u8], position: u64, len: usize) -> (io::Result<()>, Vec<u8>) {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(content).unwrap();
        let mut frame = Outgoing::single(Bytes::from_static(b"head"));
        frame.chunks.extend([Bytes::new(), Bytes::from_static(b"tail")]);
        frame.files.push((1, FileRange { source: Arc::new(Evicted(file)), position, len }));
        let mut outbox = Outbox::default();
        outbox.push_frame(frame);
        assert_eq!(outbox.bytes(), len + 8);
        if let Chunk::File(_, checked) = &mut outbox.chunks[1] {
            *checked -= CACHED_FOR;
        }
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut server = listener.accept().await.unwrap().0;
        let sending = std::future::poll_fn(move |cx| match Transport::write(&mut server, &mut outbox, cx) {
            Ok(_) if !outbox.is_empty() => std::task::Poll::Pending,
            outcome => std::task::Poll::Ready(outcome.map(drop)),
        });
        let mut received = Vec::new();
        let (sent, _) = tokio::join!(sending, client.read_to_end(&mut received));
        (sent, received)
    }

    #[test]
    fn a_deleted_file_is_noticed() {
        let (file, path) = tempfile::NamedTempFile::new().unwrap().into_parts();
        let mut frame = Outgoing::single(Bytes::new());
        frame.files.push((0, FileRange { source: Arc::new(Evicted(file)), position: 0, len: 1 }));
        let mut outbox = Outbox::default();
        outbox.push_frame(frame);
        assert!(outbox.has_files() && !outbox.has_deleted_file());
        path.close().unwrap();
        assert!(outbox.has_deleted_file());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_file_range_is_sent_in_its_place_or_the_frame_stays_incomplete() {
        let content: Vec<u8> = (0..2_000_000_u32).flat_map(u32::to_be_bytes).collect();
        let (sent, received) = send(&content, 3, content.len() - 5).await;
        sent.unwrap();
        assert!(received == [b"head", &content[3..content.len() - 2], b"tail"].concat());
        let (sent, received) = send(b"short", 0, 100).await;
        assert_eq!((sent.unwrap_err().kind(), &received[..]), (ErrorKind::UnexpectedEof, &b"headshort"[..]));
    }
}
