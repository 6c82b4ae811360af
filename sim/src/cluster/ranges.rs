//! Reads the file ranges of responses as a node does, and checks what fetches read against what they deliver.

use bytes::Bytes;
use seedlog_core::storage::{FaultKind, Frame, Part, RangeError, RangeReader, StorageFault};

use super::Cluster;

/// Far less than a node's, so that the steps end inside small batches too.
const STEP_BYTES: usize = 1 << 10;

/// The book's bound on the bytes read for each one that is delivered, in tenths.
const READ_TENTHS_MAX: u64 = 22;
/// What fetches may have read that they have not delivered yet.
const PENDING_BYTES: u64 = 16 << 10;

/// The fetches of one process.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FetchCosts {
    /// By the driver. The broker counts the reads that it submits.
    read_bytes: u64,
    delivered_bytes: u64,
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
                Part::Bytes(bytes) | Part::Downloaded(bytes) => {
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
        let (Frame::Parts(parts), host) = (frame, &mut self.hosts[node]) else {
            return;
        };
        let ranges = parts.iter().filter(|it| matches!(it, Part::File(_)));
        let costs = &mut host.fetch_costs;
        costs.delivered_bytes += ranges.map(|it| it.len() as u64).sum::<u64>();

        let located = host.machine.as_ref().map_or(0, |it| it.fetch_read_bytes());
        let (read, delivered) = (costs.read_bytes + located, costs.delivered_bytes);
        if read > delivered * READ_TENTHS_MAX / 10 + PENDING_BYTES {
            let seen = format!("broker {} has read {read} bytes for {delivered}", node + 1);
            self.fail(
                "FetchCost",
                "fetches read at most 2.2 times what they deliver",
                seen,
            );
        }
    }
}
