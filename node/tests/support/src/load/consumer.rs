//! Fetches without a session, and looks only at the headers of the batches.

use std::{
    collections::VecDeque,
    io::{self, BufRead as _, BufReader, Read, Write},
};

use super::index;
use crate::raw::{Input, Output, count, framed};

/// A response passes through a buffer that stays in the CPU's cache.
const BUFFER_BYTES: usize = 256 << 10;

/// A batch's header, up to the delta of its last offset.
const HEADER_BYTES: usize = 27;

/// A consumer's `fetch.max.bytes`, `max.partition.fetch.bytes`, `fetch.min.bytes` and `fetch.max.wait.ms`.
#[derive(Clone, Copy, Debug)]
pub struct FetchLimits {
    pub max_bytes: i32,
    pub partition_max_bytes: i32,
    pub min_bytes: i32,
    pub max_wait_ms: i32,
}

impl FetchLimits {
    /// The defaults of the Java consumer.
    pub const JAVA: Self = Self {
        max_bytes: 50 << 20,
        partition_max_bytes: 1 << 20,
        min_bytes: 1,
        max_wait_ms: 500,
    };
}

/// A consumer of some partitions of one leader.
#[derive(Debug)]
pub struct Consumer<S> {
    stream: BufReader<S>,
    topic: String,
    limits: FetchLimits,
    /// In the order of the next request.
    positions: VecDeque<Position>,
}

#[derive(Debug)]
struct Position {
    partition: i32,
    start: i64,
    offset: i64,
    high_watermark: i64,
}

impl<S: Read + Write> Consumer<S> {
    /// `starts` has the partitions, each with its first offset.
    pub fn new(
        stream: S,
        topic: &str,
        starts: impl Iterator<Item = (i32, i64)>,
        limits: FetchLimits,
    ) -> Self {
        let positions = starts.map(|(partition, start)| Position {
            partition,
            start,
            offset: start,
            high_watermark: i64::MAX,
        });
        Self {
            stream: BufReader::with_capacity(BUFFER_BYTES, stream),
            topic: topic.to_owned(),
            limits,
            positions: positions.collect(),
        }
    }

    /// Fetches until every partition is at its high watermark, and returns the bytes of the whole batches.
    pub fn read_to_end(&mut self) -> u64 {
        let mut bytes = 0;
        while !self.is_at_end() {
            bytes += self.fetch().expect("a Fetch response");
        }
        bytes
    }

    /// Goes back to the first offsets.
    pub fn rewind(&mut self) {
        for position in &mut self.positions {
            position.offset = position.start;
        }
    }

    /// Fetches once, and returns the bytes of the whole batches.
    pub fn fetch(&mut self) -> io::Result<u64> {
        self.send_fetch()?;
        self.receive()
    }

    /// Sends a Fetch request, and does not wait.
    pub fn send_fetch(&mut self) -> io::Result<()> {
        let limits = self.limits;
        let mut frame = Output::default();
        frame.i16(1).i16(11).i32(0).text("load");
        frame.i32(-1).i32(limits.max_wait_ms).i32(limits.min_bytes);
        frame.i32(limits.max_bytes).bytes.push(0);
        frame.i32(0).i32(-1).i32(1).text(&self.topic);

        frame.i32(count(self.positions.len()));
        for position in &self.positions {
            frame.i32(position.partition).i32(-1).i64(position.offset);
            frame.i64(-1).i32(limits.partition_max_bytes);
        }
        frame.i32(0).text("");
        self.stream.get_mut().write_all(&framed(&frame.bytes))
    }

    pub fn is_at_end(&self) -> bool {
        (self.positions.iter()).all(|it| it.offset >= it.high_watermark)
    }

    fn receive(&mut self) -> io::Result<u64> {
        let head: [u8; 22] = read(&mut self.stream)?;
        let mut head = Input::of(&head);
        let (_size, _correlation, _throttle) = (head.i32(), head.i32(), head.i32());
        let (error, _session, topics) = (head.i16(), head.i32(), head.i32());
        assert_eq!((error, topics), (0, 1), "an error of the whole fetch");
        skip(&mut self.stream, size_of::<i16>() + self.topic.len())?;
        let partitions = index(i32::from_be_bytes(read(&mut self.stream)?));
        assert_eq!(partitions, self.positions.len());

        let (mut total, mut served) = (0, 0);
        for (number, position) in self.positions.iter_mut().enumerate() {
            let bytes = position.receive(&mut self.stream)?;
            if bytes > 0 {
                total += bytes as u64;
                served = number + 1;
            }
        }

        // As in the Java consumer, the partitions that did not fit come first next time.
        self.positions.rotate_left(served);
        Ok(total)
    }
}

impl Position {
    /// Reads this partition's part of a response, and returns the bytes of its whole batches.
    fn receive(&mut self, stream: &mut BufReader<impl Read>) -> io::Result<usize> {
        let head: [u8; 42] = read(stream)?;
        let mut head = Input::of(&head);
        let (partition, error) = (head.i32(), head.i16());
        assert_eq!((partition, error), (self.partition, 0), "{self:?}");
        self.high_watermark = head.i64();
        let (_stable_and_log_start, aborted, _replica) = (head.take(16), head.i32(), head.i32());
        assert!(aborted <= 0, "the fetch is not read_committed");

        let (mut left, mut whole) = (index(head.i32().max(0)), 0);
        while left >= HEADER_BYTES {
            let header: [u8; HEADER_BYTES] = read(stream)?;
            let size = 12 + index(Input::of(&header[8..]).i32());
            if size > left {
                // Kafka fills the rest of the limit with a part of a batch, which it will send again.
                left -= HEADER_BYTES;
                break;
            }
            skip(stream, size - HEADER_BYTES)?;
            let (base, last_delta) = (Input::of(&header).i64(), Input::of(&header[23..]).i32());
            self.offset = base + i64::from(last_delta) + 1;
            (left, whole) = (left - size, whole + size);
        }
        skip(stream, left)?;
        Ok(whole)
    }
}

fn read<const N: usize>(stream: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn skip(stream: &mut BufReader<impl Read>, mut bytes: usize) -> io::Result<()> {
    while bytes > 0 {
        let step = stream.fill_buf()?.len().min(bytes);
        if step == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        stream.consume(step);
        bytes -= step;
    }
    Ok(())
}
