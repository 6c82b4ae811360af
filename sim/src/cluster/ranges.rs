//! Reads the file ranges of responses as a node does, and checks what fetches read against what they deliver.

use bytes::Bytes;
use seedlog_core::storage::{
    FaultKind, FetchReads, Frame, Part, RangeError, RangeReader, StorageFault,
};

use super::Cluster;
use crate::time::SimTime;

/// As on a node.
const STEP_BYTES: usize = 64 << 10;

/// The book's bound on the bytes read for each one that is delivered, in tenths.
const READ_TENTHS_MAX: u64 = 22;
/// For each search, one block of the index and the headers after the range.
const SEARCH_BYTES: u64 = 4 << 10;

/// What fetches may have read for clients that left before the response.
const ABANDONED_BYTES: u64 = 16 << 10;
/// A fetch reads for all its partitions before it delivers any, so only an excess that lasts this long counts.
const EXCESS_MS_MAX: u64 = 5_000;

/// The fetches of one process.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FetchCosts {
    /// By the driver. The broker counts the reads that it submits.
    read_bytes: u64,
    delivered_bytes: u64,
    excess_since: Option<SimTime>,
}

impl Cluster {
    /// Assembles a frame from the current contents of its file ranges.
    pub(super) fn assemble(&mut self, node: usize, frame: Frame) -> Result<Bytes, RangeError> {
        let parts = match frame {
            Frame::Whole(bytes) => return Ok(bytes),
            Frame::Parts(parts) => parts,
        };
        let host = &mut self.hosts[node];
        let mut whole = Vec::with_capacity(parts.iter().map(Part::len).sum());
        for part in parts {
            let range = match part {
                Part::Bytes(bytes) | Part::Cached(bytes) => {
                    whole.extend_from_slice(&bytes);
                    continue;
                }
                Part::File(range) => range,
            };
            let file = range.file;
            RangeReader::new(range).read_to_end(&mut whole, STEP_BYTES, |at, buffer| {
                let bytes = host.device.disk.read(file, at, buffer.len() as u32)?;
                if bytes.len() != buffer.len() {
                    return Err(StorageFault::new(FaultKind::Io));
                }
                buffer.copy_from_slice(&bytes);
                host.fetch_costs.read_bytes += bytes.len() as u64;
                Ok(())
            })?;
        }
        Ok(whole.into())
    }

    /// A response counts as delivered even if its client has left.
    pub(super) fn count_delivery(&mut self, node: usize, frame: &Frame) {
        let now = self.now();
        let (Frame::Parts(parts), host) = (frame, &mut self.hosts[node]) else {
            return;
        };
        // The empty batches that a consumer does not get lie between those that it does.
        let ranges = parts.iter().map(|part| match part {
            Part::File(range) => u64::from(range.len),
            Part::Bytes(_) | Part::Cached(_) => 0,
        });
        let costs = &mut host.fetch_costs;
        costs.delivered_bytes += ranges.sum::<u64>();

        let FetchReads { bytes, searches } =
            host.machine.as_ref().map_or_default(|it| it.fetch_reads());
        let (read, delivered) = (costs.read_bytes + bytes, costs.delivered_bytes);
        let bound = delivered * READ_TENTHS_MAX / 10 + searches * SEARCH_BYTES + ABANDONED_BYTES;
        costs.excess_since = costs.excess_since.or(Some(now)).filter(|_| read > bound);
        if costs
            .excess_since
            .is_some_and(|since| since.plus_millis(EXCESS_MS_MAX) < now)
        {
            let seen = format!(
                "broker {} has read {read} bytes for {delivered}, in {searches} searches",
                node + 1
            );
            self.fail(
                "FetchCost",
                "fetches read at most 2.2 times what they deliver",
                seen,
            );
        }
    }
}
