//! Limits the rate at which replicas outside the ISR catch up (KIP-73).

use crate::time::Instant;

/// Unused credit is kept this long, which covers a fetcher's long poll. After a longer pause none is left, so a move starts without a burst.
const CREDIT_MS: u64 = 1_000;
/// A throttled replica looks again at least this often, since the rate may have changed.
const WAIT_MS_MAX: u64 = 500;
const NANOS_PER_SECOND: i128 = 1_000_000_000;

/// The limit that applies to a replica.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RateLimit {
    pub(crate) bytes_per_second: i64,
    /// The balancer's moves have a budget of their own, beside that of Kafka's throttle configs.
    pub(crate) is_balancer: bool,
}

/// One direction of a broker's throttled replication: a token bucket per budget.
#[derive(Debug)]
pub(crate) struct ByteRateLimiter {
    buckets: [Bucket; 2],
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    /// In billionths of a byte; negative after an overdraft.
    credit: i128,
    /// When the credit was computed.
    at: Instant,
}

impl ByteRateLimiter {
    pub(crate) const NEW: Self = Self {
        buckets: [Bucket {
            credit: 0,
            at: Instant::ORIGIN,
        }; 2],
    };

    /// Returns the bytes available now, or when to try again.
    pub(crate) fn credit(&mut self, now: Instant, limit: RateLimit) -> Result<u32, Instant> {
        let Bucket { credit, at } = &mut self.buckets[usize::from(limit.is_balancer)];
        let rate = i128::from(limit.bytes_per_second);
        let most = if at.plus_millis(CREDIT_MS) < now {
            0
        } else {
            rate * i128::from(CREDIT_MS) * 1_000_000
        };
        let earned = rate.saturating_mul(now.since(*at).as_nanos().cast_signed());
        (*credit, *at) = (credit.saturating_add(earned).min(most), now);
        if *credit >= 0 {
            return Ok(u32::try_from(*credit / NANOS_PER_SECOND).unwrap_or(u32::MAX));
        }
        let wait_ms = (-*credit)
            .checked_div(rate * 1_000_000)
            .and_then(|ms| u64::try_from(ms + 1).ok());
        Err(now.plus_millis(wait_ms.unwrap_or(u64::MAX).min(WAIT_MS_MAX)))
    }

    pub(crate) fn charge(&mut self, now: Instant, limit: RateLimit, bytes: usize) {
        let _ = self.credit(now, limit);
        self.buckets[usize::from(limit.is_balancer)].credit -=
            i128::from(u32::try_from(bytes).unwrap_or(u32::MAX)) * NANOS_PER_SECOND;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(bytes_per_second: i64) -> RateLimit {
        RateLimit {
            bytes_per_second,
            is_balancer: false,
        }
    }

    #[test]
    fn greedy_reader_gets_the_rate_and_one_read_more() {
        for (rate, read) in [(0, 500), (1_000, 7_000), (50 << 20, 64 << 10)] {
            let (mut throttle, mut total) = (ByteRateLimiter::NEW, 0);
            let mut now = Instant::ORIGIN.plus_millis(60_000);
            let end = now.plus_millis(10_010);
            while now < end {
                match throttle.credit(now, limit(rate)) {
                    Ok(_) => {
                        throttle.charge(now, limit(rate), read as usize);
                        total += read;
                    }
                    Err(at) => now = at,
                }
            }
            assert!(
                (rate * 10..=rate * 1_001 / 100 + read).contains(&total),
                "{total} at {rate}"
            );
            assert!(throttle.credit(now.plus_millis(1), limit(i64::MAX)).is_ok());
        }
    }

    #[test]
    fn credit_lasts_one_second_and_an_overdraft_is_rechecked_every_half_second() {
        let at = |ms| Instant::ORIGIN.plus_millis(ms);
        let mut throttle = ByteRateLimiter::NEW;
        assert_eq!(throttle.credit(at(1_000), limit(100)), Ok(100));
        assert_eq!(throttle.credit(at(2_001), limit(100)), Ok(0));
        throttle.charge(at(2_001), limit(100), 1_000);
        assert_eq!(throttle.credit(at(2_001), limit(100)), Err(at(2_501)));
    }
}
