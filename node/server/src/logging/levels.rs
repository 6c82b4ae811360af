//! The log levels of the process: from `SEEDLOG_LOG` at first, and later from Kafka's broker loggers.

use std::sync::OnceLock;

use tracing_subscriber::{EnvFilter, filter::LevelFilter};

use super::audit;

const ROOT: &str = "root";

/// Set if this process logs through its own subscriber. A program that embeds a node has its own.
static LEVELS: OnceLock<Levels> = OnceLock::new();

struct Levels {
    initial: Vec<(String, String)>,
    reload: Box<dyn Fn(EnvFilter) + Send + Sync>,
}

/// A general level does not turn the audit log off: only one that names it does.
pub(super) fn from_environment() -> EnvFilter {
    let filter = EnvFilter::builder()
        .with_env_var("SEEDLOG_LOG")
        .with_default_directive(LevelFilter::INFO.into())
        .from_env_lossy();
    if by_logger(&filter)
        .iter()
        .any(|(name, _)| name == audit::TARGET)
    {
        return filter;
    }
    let directive = format!("{}=info", audit::TARGET).parse();
    filter.add_directive(directive.expect("it is a constant"))
}

pub(super) fn by_logger(filter: &EnvFilter) -> Vec<(String, String)> {
    let directives = filter.to_string();
    let levels = directives.split_terminator(',').map(|directive| {
        let (name, level) = directive.rsplit_once('=').unwrap_or((ROOT, directive));
        (name.to_owned(), level.to_uppercase())
    });
    levels.collect()
}

pub(super) fn enable_changes(
    initial: Vec<(String, String)>,
    reload: Box<dyn Fn(EnvFilter) + Send + Sync>,
) {
    LEVELS.get_or_init(|| Levels { initial, reload });
}

/// Returns the levels with which the process has started, if they can be changed.
pub(crate) fn initial_levels() -> Option<Vec<(String, String)>> {
    Some(LEVELS.get()?.initial.clone())
}

pub(crate) fn set_levels(levels: &[(String, String)]) {
    let directives = levels.iter().map(|(name, level)| {
        let level = if level == "FATAL" { "ERROR" } else { level };
        match name.as_str() {
            ROOT => level.to_owned(),
            _ => format!("{name}={level}"),
        }
    });
    if let Some(Levels { reload, .. }) = LEVELS.get() {
        reload(EnvFilter::builder().parse_lossy(Vec::from_iter(directives).join(",")));
    }
}
