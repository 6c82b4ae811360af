//! Splits input into lines of bounded length.

use bytes::{Buf as _, Bytes, BytesMut};

use crate::cli::bootstrap::CommandError;

/// Input that was read and not sent yet.
#[derive(Debug)]
pub(super) struct Lines {
    buffer: BytesMut,
    /// Bytes that are known to hold no end of line.
    searched: usize,
    ended: bool,
    /// Only LF ends a line. Otherwise CR and CRLF do too, as in Kafka's console producer.
    is_raw: bool,
    /// The last line ended with CR, so an LF that follows belongs to it.
    follows_cr: bool,
    line_max: usize,
    count: u64,
}

impl Lines {
    pub(super) fn new(line_max: usize, is_raw: bool) -> Self {
        Self {
            buffer: BytesMut::new(),
            searched: 0,
            ended: false,
            is_raw,
            follows_cr: false,
            line_max,
            count: 0,
        }
    }

    pub(super) fn push(&mut self, chunk: &[u8]) {
        self.buffer.extend_from_slice(chunk);
    }

    /// At the end of input, the rest is the last line even without a terminator.
    pub(super) const fn end(&mut self) {
        self.ended = true;
    }

    /// Returns the next line without its terminator.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>, CommandError> {
        if !self.buffer.is_empty()
            && std::mem::take(&mut self.follows_cr)
            && self.buffer[0] == b'\n'
        {
            self.buffer.advance(1);
        }
        let is_end = |byte: &u8| *byte == b'\n' || *byte == b'\r' && !self.is_raw;
        let rest = self.buffer.get(self.searched..).unwrap_or_default();
        if let Some(at) = rest.iter().position(is_end) {
            self.follows_cr = rest[at] == b'\r';
            let mut line = self.buffer.split_to(self.searched + at + 1);
            line.truncate(line.len() - 1);
            self.searched = 0;
            self.count += 1;
            return Ok(Some(line.freeze()));
        }
        self.searched = self.buffer.len();
        if self.searched > self.line_max {
            let (line, max) = (self.count + 1, self.line_max);
            let text = format!("line {line} exceeds the request size limit of {max} bytes");
            return Err(CommandError::Message(text.into()));
        }
        if self.ended && !self.buffer.is_empty() {
            self.searched = 0;
            self.count += 1;
            return Ok(Some(self.buffer.split().freeze()));
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_put_together_across_chunks() {
        let mut lines = Lines::new(100, true);
        lines.push(b"one\ntw");
        assert_eq!(&lines.next().unwrap().unwrap()[..], b"one");
        assert!(lines.next().unwrap().is_none());
        lines.push(b"o\r\n\nrest");
        assert_eq!(&lines.next().unwrap().unwrap()[..], b"two\r");
        assert_eq!(&lines.next().unwrap().unwrap()[..], b"");
        assert!(lines.next().unwrap().is_none());
        lines.end();
        assert_eq!(&lines.next().unwrap().unwrap()[..], b"rest");
        assert!(lines.next().unwrap().is_none());
    }

    #[test]
    fn line_ends_do_not_depend_on_chunk_boundaries() {
        let input = b"a\r\n\r\nb\r\rc\n\nd\r\n";
        for size in 1..=input.len() {
            let (mut lines, mut found) = (Lines::new(100, false), Vec::new());
            for chunk in input.chunks(size) {
                lines.push(chunk);
                found.extend(std::iter::from_fn(|| lines.next().unwrap()));
            }
            lines.end();
            found.extend(lines.next().unwrap());
            assert_eq!(found, ["a", "", "b", "", "c", "", "d"], "chunks of {size}");
        }
    }

    #[test]
    fn endless_line_is_rejected_within_its_bound() {
        let mut lines = Lines::new(10, false);
        lines.push(&[b'x'; 11]);
        assert!(lines.next().is_err());
    }
}
