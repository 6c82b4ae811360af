//! The limits and banned words that the tidy tests enforce.

/// No file has more lines of code, whatever the reason.
pub(crate) const LINES_MAX: usize = 800;

/// A longer file must be listed in [`LONG_FILES`]. Tests are exempt: a table of cases may be
/// long.
pub(crate) const LINES_LONG: usize = 500;

/// How far a file may stay below its ceiling before the ceiling follows it down.
pub(crate) const SLACK: usize = 100;

/// Files that may be longer than [`LINES_LONG`], each with its ceiling. Ceilings go down and entries disappear; a new entry needs a reason
/// that a reviewer believes.
pub(crate) const LONG_FILES: &[(&str, usize)] = &[("sim/src/cluster/node_side.rs", 600)];

/// Words that no file or private type is named with, and the standard term.
pub(crate) const BANNED_NAMES: &[(&str, &str)] = &[
    ("answer", "response"),
    ("ask", "request"),
    ("cut", "truncation, partition"),
    ("damage", "corruption"),
    ("errand", "controller request"),
    ("folder", "directory"),
    ("founding", "bootstrap"),
    ("ghost", "reference model"),
    ("jury", "checkers"),
    ("promise", "guarantee"),
    ("question", "request"),
    ("refusal", "rejection"),
];

/// Words that Rust code does not contain, and what to write instead.
pub(crate) const BANNED_IN_CODE: &[(&str, &str)] = &[
    (
        "todo!",
        "finish it, or leave it out and say so in the documentation",
    ),
    (
        "unimplemented!",
        "finish it, or leave it out and say so in the documentation",
    ),
    ("dbg!", "remove it, or make it an event"),
    ("fn test_", "a test's name is a claim, without a prefix"),
];

/// Words that no file contains, and what to write instead.
pub(crate) const BANNED_ANYWHERE: &[(&str, &str)] = &[
    (
        concat!("/wo", "rk/"),
        "a path of one machine: make it relative to the workspace",
    ),
    (
        concat!("/ro", "ot/"),
        "a path of one machine: make it relative to the workspace",
    ),
    (
        concat!("/ho", "me/"),
        "a path of one machine: make it relative to the workspace",
    ),
    (
        concat!("FIX", "ME"),
        "fix it, or open an issue and describe the present behaviour",
    ),
];

/// Parts of identifiers in core and simulator that are not Kafka's words, and the word that is.
pub(crate) const BANNED_PARTS: &[(&str, &str)] = &[("term", "epoch"), ("master", "leader")];

/// Module names that say nothing.
pub(crate) const BANNED_MODULES: &[&str] = &[
    "common", "helper", "helpers", "impls", "misc", "shared", "util", "utils",
];

/// Paths that the core must not use, and their replacements; `core/clippy.toml` bans the types behind it once more.
pub(crate) const BANNED_IN_CORE: &[(&str, &str)] = &[
    ("std::time::Instant", "crate::time::Instant"),
    ("std::time::SystemTime", "crate::time::Timestamp"),
    ("std::fs", "crate::storage"),
    ("std::thread", "a deadline, and an input when it is due"),
    ("std::process", "an output: Stopped, or an event"),
    ("std::env", "a setting, which is an input"),
    ("std::sync::Mutex", "one owner and &mut self"),
    ("thread_local!", "state of the machine"),
    ("tokio", "inputs and outputs"),
    ("madsim", "inputs and outputs"),
];

/// Words that are allowed only in some directories.
pub(crate) const FENCES: &[(&str, &[&str])] = &[
    // Other modules get its types through our re-exports.
    ("kacrab_protocol", &["core/wire/src/protocol"]),
    // Only one module has decode limits, without which input controls the size of allocations.
    ("bincode::", &["core/src/controller/records"]),
];

/// The lookups of a config by name. With a literal name, a typed handle does the job and cannot be misspelt.
pub(crate) const LOOKUPS_BY_NAME: &[&str] = &[
    "broker_number(\"",
    "broker_value(\"",
    "topic_default(\"",
    "fixed.text(\"",
    "settings.text(\"",
];

/// The top-level entries of the workspace, apart from dot files.
pub(crate) const TOP_LEVEL: &[&str] = &[
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE",
    "README.md",
    "SECURITY.md",
    "book",
    "chaos-tests",
    "core",
    "deny.toml",
    "node",
    "rustfmt.toml",
    "sim",
    // Created by builds and runs.
    "seedlog-data",
    "target",
];
