//! Combines the deadlines of a machine's parts.

use crate::time::Instant;

/// Returns the earliest of some `Option<Instant>`s. This runs after every input, and an iterator costs far more.
macro_rules! earliest {
    ($only:expr $(,)?) => {
        $only
    };
    ($first:expr, $($rest:expr),+ $(,)?) => {
        $crate::deadline::earlier($first, $crate::deadline::earliest!($($rest),+))
    };
}
pub(crate) use earliest;

#[inline]
pub(crate) const fn earlier(left: Option<Instant>, right: Option<Instant>) -> Option<Instant> {
    match (left, right) {
        (Some(first), Some(second)) if second.as_nanos() < first.as_nanos() => right,
        (Some(_), _) => left,
        (None, _) => right,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earliest_deadline_is_the_minimum_of_those_that_exist() {
        let choices =
            [None, Some(1), Some(2), Some(u64::MAX)].map(|it| it.map(Instant::from_nanos));
        for first in choices {
            for second in choices {
                for third in choices {
                    let expected = [first, second, third].into_iter().flatten().min();
                    assert_eq!(earliest!(first, second, third), expected);
                }
            }
        }
    }
}
