//! The result of one check. A checker may cover several guarantees, each with the name that reports show.

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Violation {
    pub(crate) checker: &'static str,
    /// The first affected offset, which the timeline follows.
    pub(crate) offset: Option<i64>,
    pub(crate) guarantee: &'static str,
    pub(crate) seen: String,
}

pub(crate) type Check = Result<(), Violation>;

impl Violation {
    /// Prefixes the observation with where it was made.
    pub(crate) fn within(mut self, context: impl std::fmt::Display) -> Self {
        self.seen = format!("{context}: {}", self.seen);
        self
    }
}

/// Returns a violation unless a condition holds: `ensure!(condition, name: guarantee, observation…)`.
///
/// `at offset,` after the condition names the first affected offset.
macro_rules! ensure {
    ($holds:expr, $checker:tt: $($rest:tt)+) => {
        ensure!($holds, at None, $checker: $($rest)+)
    };
    ($holds:expr, at $offset:expr, $checker:tt: $guarantee:expr, $($seen:tt)+) => {
        if !$holds {
            return Err($crate::checker::Violation { checker: $checker, offset: $offset.into(), guarantee: $guarantee, seen: format!($($seen)+) });
        }
    };
}
