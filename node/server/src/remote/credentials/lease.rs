//! Caches temporary credentials, and renews them before they expire.

use std::{
    ops::Range,
    sync::{Mutex, PoisonError},
    time::{Duration, SystemTime},
};

use rusty_s3::Credentials;
use seedlog_core::remote::StoreError;

use crate::remote::failure::Failure;

const RENEWAL_INTERVAL_MIN: Duration = Duration::from_secs(30);
/// How long a failure is repeated to requests without valid credentials, so that they do not each wait for the issuer.
const FAILURE_LIFETIME: Duration = Duration::from_secs(1);

pub(super) struct Lease {
    pub(super) credentials: Credentials,
    pub(super) expiry: SystemTime,
}

#[derive(Default)]
pub(in crate::remote) struct Cache {
    state: Mutex<Option<State>>,
    /// Held by the one thread that asks the issuer.
    renewal: Mutex<()>,
}

struct State {
    lease: Result<Lease, Failure>,
    /// When no renewal is due. It has a start because the clock can step back.
    fresh: Range<SystemTime>,
}

impl State {
    fn credentials(&self) -> Result<Credentials, Failure> {
        let lease = self.lease.as_ref().map_err(Failure::clone)?;
        Ok(lease.credentials.clone())
    }
}

impl Cache {
    pub(super) fn get(
        &self,
        clock: impl Fn() -> SystemTime,
        fetch: impl FnOnce() -> Result<Lease, Failure>,
    ) -> Result<Credentials, Failure> {
        let lock = || self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let renewal = self.renewal.try_lock().ok();
        if renewal.is_none()
            && let Some(State {
                lease: Ok(lease), ..
            }) = &*lock()
            && clock() < lease.expiry
        {
            return Ok(lease.credentials.clone());
        }
        let _renewal =
            renewal.unwrap_or_else(|| self.renewal.lock().unwrap_or_else(PoisonError::into_inner));
        if let Some(state) = &*lock()
            && state.fresh.contains(&clock())
        {
            return state.credentials();
        }
        let fetched = fetch();
        let mut state = lock();
        let old = state.take().and_then(|it| it.lease.ok());
        state.insert(renew(old, fetched, clock())).credentials()
    }
}

fn renew(old: Option<Lease>, fetched: Result<Lease, Failure>, now: SystemTime) -> State {
    let fetched = fetched.and_then(|lease| match lease.expiry.duration_since(now) {
        Ok(lifetime) => Ok((lease, RENEWAL_INTERVAL_MIN.max(lifetime / 2))),
        Err(_) => Err("the new S3 credentials have already expired; check the clock".into()),
    });
    let (lease, pause) = match (fetched, old) {
        (Ok(new), _) => new,
        (Err(failure), Some(old)) if now < old.expiry => {
            let error = StoreError::from(failure);
            tracing::warn!(%error, "cannot renew the S3 credentials, which are still valid");
            (old, RENEWAL_INTERVAL_MIN)
        }
        (Err(failure), _) => {
            return State {
                lease: Err(failure),
                fresh: now..now + FAILURE_LIFETIME,
            };
        }
    };
    State {
        fresh: now..lease.expiry.min(now + pause),
        lease: Ok(lease),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    fn lease(key: &str, expiry: u64) -> Result<Lease, Failure> {
        Ok(Lease {
            credentials: Credentials::new(key, "secret"),
            expiry: at(expiry),
        })
    }

    #[test]
    fn credentials_are_renewed_early_and_outlast_a_failing_issuer() {
        let cache = Cache::default();
        for (now, issued, expected) in [
            (0, lease("a", 1000), Some("a")),
            (499, lease("unasked", 9000), Some("a")),
            (500, Err("down".into()), Some("a")),
            (501, lease("unasked", 9000), Some("a")),
            (530, lease("b", 2000), Some("b")),
            (1999, lease("expired", 1), Some("b")),
            (2000, Err("down".into()), None),
            (2000, lease("unasked", 9000), None),
            (2001, lease("c", 9000), Some("c")),
            (100, lease("d", 9000), Some("d")),
        ] {
            let found = cache.get(|| at(now), || issued).ok();
            assert_eq!(found.as_ref().map(Credentials::key), expected, "at {now}");
        }
    }

    #[test]
    fn a_renewal_does_not_block_other_requests() {
        let cache = Cache::default();
        cache.get(|| at(0), || lease("a", 1000)).unwrap();
        let fetch = || {
            let meanwhile = cache.get(|| at(600), || unreachable!());
            assert_eq!(meanwhile.unwrap().key(), "a");
            lease("b", 2000)
        };
        assert_eq!(cache.get(|| at(600), fetch).unwrap().key(), "b");
    }
}
