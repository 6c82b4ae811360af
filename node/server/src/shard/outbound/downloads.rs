//! Keeps records from the object store or from a log's tail out of memory while they wait for a connection's socket.

use std::{
    collections::VecDeque,
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;

use super::{COPY_BYTES, Piece};
use crate::files::{Counted, SpillArea};

/// The default `request.timeout.ms`, after which Kafka's clients give a response up.
const KEPT_MAX: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Downloads {
    area: Arc<SpillArea>,
    /// What the connection takes of the area.
    counted: Vec<Counted>,
    /// Since when records that found no room on the disk have waited in memory.
    kept_since: Option<Instant>,
}

impl Downloads {
    pub(super) fn new(area: &Arc<SpillArea>) -> Self {
        Self {
            area: Arc::clone(area),
            counted: Vec::new(),
            kept_since: None,
        }
    }

    pub(super) fn append(&mut self, mut later: Self) {
        self.counted.append(&mut later.counted);
        self.kept_since = self.kept_since.or(later.kept_since);
    }

    /// Replaces the downloaded pieces, each of which pins a whole block of the cache. After an error the connection must close.
    pub(super) fn on_waiting(&mut self, pieces: &mut VecDeque<Piece>) -> io::Result<()> {
        // The memory for what cannot be spilled is soon full, and a paused reader must not keep it from the others.
        if self
            .kept_since
            .is_some_and(|since| since.elapsed() > KEPT_MAX)
        {
            return Err(io::ErrorKind::TimedOut.into());
        }

        let downloads = Vec::from_iter(pieces.iter().filter_map(|piece| match piece {
            Piece::Cached(bytes) => Some(bytes),
            Piece::Bytes(_) | Piece::Range(_) => None,
        }));
        let bytes: usize = downloads.iter().map(|it| it.len()).sum();
        let mut ranges = Vec::new().into_iter();
        match (bytes > COPY_BYTES).then(|| self.area.write(&downloads)) {
            // So few are part of the fixed cost of a connection.
            None => {}
            Some(Ok((written, counted))) => {
                ranges = written.into_iter();
                self.counted.extend(counted);
            }
            Some(Err(error)) => {
                self.counted.push(self.area.keep(bytes).ok_or(error)?);
                self.kept_since.get_or_insert_with(Instant::now);
            }
        }

        for piece in pieces {
            if let Piece::Cached(bytes) = piece {
                *piece = match ranges.next() {
                    Some(range) => Piece::Range(Box::new(range)),
                    None => Piece::Bytes(Bytes::copy_from_slice(bytes)),
                };
            }
        }
        Ok(())
    }
}
