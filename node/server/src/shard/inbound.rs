//! Splits a connection's byte stream into frames.

use bytes::{BufMut, Bytes, BytesMut};
use seedlog_core::{
    admission::{PartialFrame, Sender},
    ids::ConnectionId,
    protocol::{ApiKey, FRAME_PREFIX_BYTES, FrameError, FrameLimits, FrameStage, frame_len},
};

use super::{
    buffers::{Buffers, READ_BYTES},
    mapped::MappedFrame,
};

/// Received bytes that have not been fed to the machine.
#[derive(Debug, Default)]
pub(super) struct Inbound {
    buffer: BytesMut,
    /// Replaces `buffer` for one large frame.
    mapped: Option<MappedFrame>,
    /// The size requested from the pool; 0 if the buffer is not from the pool.
    lent: usize,
    /// Whether the last frame needed a buffer of its own.
    was_large: bool,
}

/// The frames that a peer may send.
#[derive(Debug)]
pub(super) enum Expected<'a> {
    /// Only requests that carry records may be large.
    Requests(&'a FrameLimits, FrameStage),
    Responses {
        bytes_max: usize,
    },
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// A whole frame, without its length.
    Frame(Bytes),
    /// A partial frame.
    More {
        /// The frame's size with its length prefix; 4 until that is known.
        total: usize,
    },
    Invalid(FrameError),
}

impl Inbound {
    /// Takes the next frame if it is there and within its limit.
    pub(super) fn next(&mut self, expected: &Expected<'_>) -> Next {
        let Some((prefix, rest)) = self.received().split_first_chunk::<FRAME_PREFIX_BYTES>() else {
            return Next::More {
                total: FRAME_PREFIX_BYTES,
            };
        };
        // The limit depends on the API key, which arrives after the length.
        let max = match (expected, rest.first_chunk()) {
            (Expected::Responses { bytes_max }, _) => *bytes_max,
            (Expected::Requests(limits, stage), Some(key)) => {
                limits.max_for_key(*stage, i16::from_be_bytes(*key))
            }
            (Expected::Requests(limits, stage), None) => limits.max(*stage),
        };
        let total = match frame_len(*prefix, max) {
            Ok(body) => body.saturating_add(FRAME_PREFIX_BYTES),
            Err(error) => return Next::Invalid(error),
        };
        if self.received().len() < total {
            return Next::More { total };
        }
        self.was_large = total > READ_BYTES;
        let frame = match self.mapped.take() {
            Some(frame) => {
                self.lent = 0;
                Bytes::from_owner(frame)
            }
            None => self.buffer.split_to(total).freeze(),
        };
        Next::Frame(frame.slice(FRAME_PREFIX_BYTES..))
    }

    /// Prepares the next read and returns its maximum size.
    ///
    /// A frame larger than an ordinary buffer gets a dedicated one. Unless its length is `trusted`, that grows only as bytes
    /// arrive, so that a length prefix alone reserves no memory.
    pub(super) fn make_room(&mut self, buffers: &Buffers, total: usize, trusted: bool) -> usize {
        let held = self.received().len();
        if total <= READ_BYTES {
            let room = self.buffer.capacity() - held;
            let missing = total - held.min(total);
            // Keep using the rest of the buffer until reads would become small.
            if room < missing.max(READ_BYTES_MIN) || held == 0 {
                self.exchange(buffers, READ_BYTES);
            }
            // The next frame is probably large too, and bytes read with its length must be copied to its buffer.
            if self.was_large && held == 0 {
                return IDLE_BYTES_MAX;
            }
            return self.buffer.capacity() - self.buffer.len();
        }
        if self.lent <= READ_BYTES || held == self.lent {
            let doubled = held.max(READ_BYTES).saturating_mul(2);
            let size = if trusted { total } else { doubled.min(total) };
            match buffers.map(size, self.received()) {
                Some(frame) => {
                    self.replace(buffers, BytesMut::new(), size);
                    self.mapped = Some(frame);
                }
                None => self.exchange(buffers, size),
            }
        }
        self.lent.min(total) - held
    }

    /// Returns the size of a read that ends a small frame and brings only the head of the next. If that one has to wait for memory,
    /// its bytes stay in the socket.
    pub(super) fn frugal_room(&self, total: usize) -> usize {
        total.saturating_sub(self.received().len()) + HEAD_BYTES
    }

    /// Lets `read` append at most `room` bytes, for which [room was made](Self::make_room).
    pub(super) fn fill<T>(&mut self, room: usize, read: impl FnOnce(&mut dyn BufMut) -> T) -> T {
        match &mut self.mapped {
            Some(frame) => frame.fill(room, read),
            None => read(&mut (&mut self.buffer).limit(room)),
        }
    }

    /// Releases an idle connection's buffer: entirely if it is empty, mostly if it holds few bytes.
    pub(super) fn shrink(&mut self, buffers: &Buffers, scarce: bool) {
        let held = self.received().len();
        if self.lent == 0
            || held
                > if scarce {
                    READ_BYTES / 2
                } else {
                    IDLE_BYTES_MAX
                }
        {
            return;
        }
        self.replace(buffers, BytesMut::from(self.received()), 0);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.received().is_empty()
    }

    pub(super) const fn is_large(&self) -> bool {
        self.lent > READ_BYTES
    }

    pub(super) fn memory(&self) -> usize {
        if self.lent == 0 {
            self.buffer.len()
        } else {
            self.lent
        }
    }

    pub(super) fn partial_frame(&self, connection: ConnectionId, sender: Sender) -> PartialFrame {
        let received = self.received();
        let (prefix, body) = received
            .split_first_chunk()
            .unwrap_or((&[0; FRAME_PREFIX_BYTES], &[]));
        PartialFrame {
            connection,
            sender,
            is_produce: body.starts_with(&ApiKey::Produce.key().to_be_bytes()),
            size: u32::from_be_bytes(*prefix) as usize + FRAME_PREFIX_BYTES,
            received: received.len(),
        }
    }

    fn exchange(&mut self, buffers: &Buffers, bytes: usize) {
        let mut fresh = buffers.take(bytes);
        fresh.extend_from_slice(self.received());
        self.replace(buffers, fresh, bytes.max(READ_BYTES));
    }

    fn replace(&mut self, buffers: &Buffers, buffer: BytesMut, lent: usize) {
        let old = std::mem::replace(&mut self.buffer, buffer);
        if self.mapped.take().is_none() && self.lent > 0 {
            buffers.give(old, self.lent);
        }
        self.lent = lent;
    }

    fn received(&self) -> &[u8] {
        self.mapped.as_ref().map_or(&self.buffer, AsRef::as_ref)
    }
}

/// Below this much room a buffer is exchanged for an empty one.
const READ_BYTES_MIN: usize = 16 * 1024;

/// An idle connection copies up to this many bytes out of its pooled buffer, to release it.
const IDLE_BYTES_MAX: usize = 1024;

/// Holds the length and the API key, which admission needs, or all of a typical small request.
pub(super) const HEAD_BYTES: usize = 512;

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn frames_of_every_size_arrive_whole_through_short_reads_and_pauses() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let sizes: [usize; 8] = [
            20, 65_532, 65_533, 262_139, 262_140, 700_000, 2_097_148, 2_097_149,
        ];
        let (mut sent, mut stream) = (Vec::new(), Vec::new());
        for _ in 0..40 {
            let mut body = vec![0_u8; sizes[rng.random_range(0..sizes.len())]];
            // The first two bytes are the API key of Produce.
            rng.fill(&mut body[2..]);
            stream.put_u32(body.len() as u32);
            stream.put_slice(&body);
            sent.push(body);
        }
        let limits = FrameLimits::default();
        let expected = Expected::Requests(&limits, FrameStage::Established);
        let (mut inbound, buffers) = (Inbound::default(), Buffers::default());
        let mut stream = &stream[..];
        for body in sent {
            let frame = loop {
                let total = match inbound.next(&expected) {
                    Next::More { total } => total,
                    done => break done,
                };
                let room = inbound.make_room(&buffers, total, rng.random_ratio(9, 10));
                let count = room.min(stream.len()).min(1 << rng.random_range(0..20));
                inbound.fill(room, |it| it.put_slice(stream.split_off(..count).unwrap()));
                if rng.random() {
                    inbound.shrink(&buffers, rng.random());
                }
            };
            assert!(frame == Next::Frame(body.into()));
        }
        inbound.shrink(&buffers, false);
        assert_eq!(inbound.memory(), 0);
    }
}
