//! Splits input into lines of bounded length.

use bytes::{Buf as _, Bytes, BytesMut};
use encoding_rs::{Encoding, UTF_8};

/// The length of the longest byte order mark.
const MARK_BYTES_MAX: usize = 3;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Line {
    /// Without its terminator.
    Whole(Bytes),
    /// Exceeds the limit, with this many bytes so far. The rest is skipped.
    TooLong(usize),
    /// The input begins with the byte order mark of UTF-16, whose line ends are not single bytes.
    Utf16,
}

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
    /// The rest of a line that is too long is being dropped.
    is_skipping: bool,
    /// The input is text, and its start has yet to be checked for a byte order mark.
    may_have_mark: bool,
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
            is_skipping: false,
            may_have_mark: false,
        }
    }

    /// Takes a byte order mark at the start of the input for no part of the first line.
    pub(super) const fn expect_mark(&mut self) {
        self.may_have_mark = true;
    }

    pub(super) fn push(&mut self, chunk: &[u8]) {
        self.buffer.extend_from_slice(chunk);
    }

    /// At the end of input, the rest is the last line even without a terminator.
    pub(super) const fn end(&mut self) {
        self.ended = true;
    }

    pub(super) fn next(&mut self) -> Option<Line> {
        if self.may_have_mark {
            // A short line must not wait for the next one.
            let has_line = self.ended || self.buffer.iter().any(|it| b"\r\n".contains(it));
            if self.buffer.len() < MARK_BYTES_MAX && !has_line {
                return None;
            }
            self.may_have_mark = false;
            match Encoding::for_bom(&self.buffer) {
                Some((encoding, length)) if encoding == UTF_8 => self.buffer.advance(length),
                Some(_) => return Some(Line::Utf16),
                None => {}
            }
        }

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
            return match std::mem::take(&mut self.is_skipping) {
                true => self.next(),
                false => Some(Line::Whole(line.freeze())),
            };
        }
        self.searched = self.buffer.len();
        if self.is_skipping || self.searched > self.line_max {
            self.buffer.clear();
            let size = std::mem::take(&mut self.searched);
            let is_new = !std::mem::replace(&mut self.is_skipping, true);
            return is_new.then_some(Line::TooLong(size));
        }
        if self.ended && !self.buffer.is_empty() {
            self.searched = 0;
            return Some(Line::Whole(self.buffer.split().freeze()));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn whole(text: &'static str) -> Line {
        Line::Whole(text.into())
    }

    #[test]
    fn lines_are_put_together_across_chunks() {
        let mut lines = Lines::new(100, true);
        lines.push(b"one\ntw");
        assert_eq!(lines.next(), Some(whole("one")));
        assert!(lines.next().is_none());
        lines.push(b"o\r\n\nrest");
        assert_eq!(lines.next(), Some(whole("two\r")));
        assert_eq!(lines.next(), Some(whole("")));
        assert!(lines.next().is_none());
        lines.end();
        assert_eq!(lines.next(), Some(whole("rest")));
        assert!(lines.next().is_none());
    }

    #[test]
    fn line_ends_do_not_depend_on_chunk_boundaries() {
        let input = b"a\r\n\r\nb\r\rc\n\nd\r\n";
        for size in 1..=input.len() {
            let (mut lines, mut found) = (Lines::new(100, false), Vec::new());
            for chunk in input.chunks(size) {
                lines.push(chunk);
                found.extend(std::iter::from_fn(|| lines.next()));
            }
            lines.end();
            found.extend(lines.next());
            assert_eq!(
                found,
                ["a", "", "b", "", "c", "", "d"].map(whole),
                "chunks of {size}"
            );
        }
    }

    #[test]
    fn only_the_first_byte_order_mark_is_dropped_however_it_arrives() {
        let input = "\u{feff}a\n\u{feff}b\n".as_bytes();
        for size in 1..=input.len() {
            let (mut lines, mut found) = (Lines::new(100, false), Vec::new());
            lines.expect_mark();
            for chunk in input.chunks(size) {
                lines.push(chunk);
                found.extend(std::iter::from_fn(|| lines.next()));
            }
            assert_eq!(found, ["a", "\u{feff}b"].map(whole), "chunks of {size}");
        }
    }

    #[test]
    fn endless_line_is_rejected_within_its_bound() {
        let mut lines = Lines::new(10, false);
        lines.push(&[b'x'; 11]);
        assert_eq!(lines.next(), Some(Line::TooLong(11)));
        lines.push(&[b'x'; 11]);
        assert!(lines.next().is_none() && lines.buffer.is_empty());
        lines.push(b"x\r\nnext\n");
        assert_eq!(lines.next(), Some(whole("next")));
    }
}
