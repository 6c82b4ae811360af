//! Validates a batch that decompresses to many megabytes, one slice per turn.

use std::{
    fmt,
    panic::{RefUnwindSafe, UnwindSafe},
    pin::Pin,
    task::{Context, Poll, Waker},
};

use bytes::Bytes;

use super::{Batch, BatchError, CodecError, ProduceRules, Validator};

/// A batch that decompresses to at most this is validated in one turn.
pub(super) const SMALL_BYTES_MAX: usize = 4 << 20;

/// The result, and the request's decompressed bytes so far.
type Validated = (Result<Batch, BatchError>, usize);

pub struct LargeBatch {
    work: Pin<Box<dyn Future<Output = Validated> + Send + Sync>>,
    has_started: bool,
}

// The future owns all its state. Without these, `Broker` would lose both traits.
impl UnwindSafe for LargeBatch {}
impl RefUnwindSafe for LargeBatch {}

impl LargeBatch {
    /// Returns whether it holds decompressed data.
    pub const fn has_started(&self) -> bool {
        self.has_started
    }

    pub fn step(&mut self, decompressed: &mut usize) -> Poll<Result<Batch, BatchError>> {
        self.has_started = true;
        let polled = self
            .work
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()));
        polled.map(|(result, total)| {
            *decompressed = total;
            result
        })
    }
}

impl fmt::Debug for LargeBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LargeBatch").finish_non_exhaustive()
    }
}

impl Validator {
    /// Like [`Self::validate`], but returns a large batch for the caller to step through.
    pub fn validate_small(
        &mut self,
        records: Option<&Bytes>,
        rules: ProduceRules,
        now_ms: i64,
        decompressed: &mut usize,
    ) -> Result<Result<Batch, BatchError>, LargeBatch> {
        if rules.decompression_limit(*decompressed) <= SMALL_BYTES_MAX {
            return Ok(self.validate(records, &rules, now_ms, decompressed));
        }
        let small = ProduceRules {
            unpacked_bytes_max: SMALL_BYTES_MAX,
            ..rules
        };
        let mut size = 0;
        let result = self.validate(records, &small, now_ms, &mut size);
        if !matches!(
            result,
            Err(BatchError::Codec(CodecError::OutputLimit { .. }))
        ) {
            *decompressed += size;
            return Ok(result);
        }
        let (records, mut total) = (records.cloned(), *decompressed);
        let work = async move {
            let result = Self::default()
                .run(records.as_ref(), &rules, now_ms, &mut total)
                .await;
            (result, total)
        };
        Err(LargeBatch {
            work: Box::pin(work),
            has_started: false,
        })
    }
}
