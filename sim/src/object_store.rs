//! The object store of tiered storage, and its faults.

use std::{collections::BTreeMap, ops::Bound};

use bytes::Bytes;
use seedlog_core::remote::{StoreError, StoreOp, StoreResult};
use serde::{Deserialize, Serialize};

use crate::{random::Stream, time::SimTime};

const TIMEOUT_MS: u64 = 2_000;

/// How the object store misbehaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StoreFault {
    /// Every request fails.
    Down,
    /// Writes and deletes are denied.
    ReadOnly,
    /// Half of the requests are rejected.
    Throttled,
    /// Requests take up to their timeout.
    Slow,
    /// Half of the requests time out, and take effect before that or up to 10 s later.
    Late,
    /// Half of the downloads have a flipped bit.
    CorruptReads,
}

/// The course of one request.
pub(crate) struct Fate {
    /// When it takes effect, if at all.
    pub(crate) lands: Option<SimTime>,
    pub(crate) error: Option<(SimTime, &'static str)>,
}

#[derive(Debug)]
pub(crate) struct ObjectStore {
    pub(crate) objects: BTreeMap<String, Bytes>,
    fault: Option<(StoreFault, SimTime)>,
    /// The share of the requests that it rejects, beside any fault.
    pub(crate) error_percent: u32,
    /// Whether it rejects every request that adds bytes.
    pub(crate) is_full: bool,
    stream: Stream,
}

impl ObjectStore {
    pub(crate) const fn new(stream: Stream) -> Self {
        Self {
            objects: BTreeMap::new(),
            fault: None,
            error_percent: 0,
            is_full: false,
            stream,
        }
    }

    pub(crate) const fn set_fault(&mut self, fault: Option<(StoreFault, SimTime)>) {
        self.fault = fault;
    }

    fn fault(&self, now: SimTime) -> Option<StoreFault> {
        self.fault
            .filter(|(_, until)| now < *until)
            .map(|(fault, _)| fault)
    }

    pub(crate) fn draw_fate(&mut self, now: SimTime, op: &StoreOp) -> Fate {
        let soon = now.plus_nanos(self.stream.magnitude(200_000..=30_000_000));
        let (lands, error) = match self.fault(now) {
            Some(StoreFault::Down) => (None, Some((soon, "connection refused"))),
            _ if self.is_full && matches!(op, StoreOp::Put { .. } | StoreOp::Copy { .. }) => {
                (None, Some((soon, "400 QuotaExceeded")))
            }
            _ if self.error_percent > 0 && self.stream.permille(10 * self.error_percent) => {
                (None, Some((soon, "503 SlowDown")))
            }
            Some(StoreFault::ReadOnly)
                if !matches!(op, StoreOp::Get { .. } | StoreOp::List { .. }) =>
            {
                (None, Some((soon, "403 AccessDenied")))
            }
            Some(StoreFault::Throttled) if self.stream.one_in(2) => {
                (None, Some((soon, "503 SlowDown")))
            }
            Some(StoreFault::Slow) => (
                Some(now.plus_millis(self.stream.within(100..=TIMEOUT_MS))),
                None,
            ),
            Some(StoreFault::Late) if self.stream.one_in(2) => (
                Some(now.plus_millis(self.stream.within(1..=TIMEOUT_MS + 10_000))),
                Some((now.plus_millis(TIMEOUT_MS), "timed out")),
            ),
            _ => (Some(soon), None),
        };
        Fate { lands, error }
    }

    pub(crate) fn perform(&mut self, now: SimTime, op: &StoreOp) -> StoreResult {
        match op {
            StoreOp::Put { key, parts } => {
                drop(self.objects.insert(key.clone(), parts.concat().into()))
            }
            StoreOp::Delete { key } => drop(self.objects.remove(key)),
            StoreOp::Copy { from, to } => drop(self.objects.insert(
                to.clone(),
                self.objects.get(from).ok_or(StoreError::Missing)?.clone(),
            )),
            StoreOp::Get { key, range } => {
                let object = self.objects.get(key).ok_or(StoreError::Missing)?;
                let mut bytes = object
                    [object.len().min(range.start as usize)..object.len().min(range.end as usize)]
                    .to_vec();
                if self.fault(now) == Some(StoreFault::CorruptReads)
                    && !bytes.is_empty()
                    && self.stream.one_in(2)
                {
                    let at = self.stream.index(bytes.len());
                    bytes[at] ^= 1;
                }
                return Ok(bytes.into());
            }
            StoreOp::List { prefix, after } => {
                let keys = self
                    .objects
                    .range::<String, _>((Bound::Excluded(prefix.max(after)), Bound::Unbounded))
                    .map(|(key, _)| key);
                let page = keys
                    .take_while(|key| key.starts_with(prefix))
                    .take(self.stream.magnitude(1..=200) as usize);
                return Ok(page.flat_map(|key| [key, "\n"]).collect::<String>().into());
            }
        }
        Ok(Bytes::new())
    }
}

/// Returns the response of a server that has the same page for every request.
pub(crate) fn web_page(op: &StoreOp) -> Bytes {
    const PAGE: &[u8] =
        b"<!doctype html>\n<html><head><title>Console</title></head><body></body></html>\n";
    match op {
        StoreOp::Get { range, .. } => {
            Bytes::from_static(&PAGE[..PAGE.len().min((range.end - range.start) as usize)])
        }
        // The page has no keys.
        _ => Bytes::new(),
    }
}
