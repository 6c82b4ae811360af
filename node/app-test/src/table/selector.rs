//! The names of faults, as in `refuse+long+backlog:Produce/out`.

use std::{fmt, str::FromStr};

use super::{Incident, Outcome, REGISTRY, STEPS_MAX, cell::APIS};

/// The cells that have a name of their own, without a target.
const PLAIN_NAMES: [&str; 4] = [
    "kill-before-output",
    "kill-before-commit",
    "drop-produce-response",
    "drop-commit-response",
];
/// Those whose target is a topic.
const TOPIC_NAMES: [&str; 2] = ["hold-topic", "reject-produce"];
/// Those whose target is a proxy.
const PROXY_NAMES: [&str; 3] = ["proxy-delay", "proxy-drop-response", "proxy-kill"];

const TARGET_ERROR: &str = "only the faults at a call have a target, such as Produce/TOPIC, OffsetCommit or the NAME of a --proxy";

/// Names one fault, or selects several.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Selector {
    pub(crate) kind: &'static str,
    pub(crate) target: Option<String>,
    pub(crate) is_long: bool,
    pub(crate) has_backlog: bool,
}

impl Selector {
    /// Selects no fault.
    pub(crate) const NONE: Self = Self::new("none");

    pub(crate) const fn new(kind: &'static str) -> Self {
        Self {
            kind,
            target: None,
            is_long: false,
            has_backlog: false,
        }
    }

    /// Whether it leaves open every part in which it differs from a name. `DB` covers `DB/2`.
    pub(crate) fn covers(&self, name: &Self) -> bool {
        let target = name.target.as_deref();
        let covers_target = self.target.as_deref().is_none_or(|own| {
            target == Some(own)
                || target
                    .and_then(|it| it.split_once('/'))
                    .is_some_and(|it| it.0 == own)
        });
        self.kind == name.kind
            && covers_target
            && (name.is_long || !self.is_long)
            && (name.has_backlog || !self.has_backlog)
    }

    pub(crate) fn is_proxied(&self) -> bool {
        PROXY_NAMES.contains(&self.kind)
    }

    pub(crate) fn is_bad_input(&self) -> bool {
        Incident::ALL
            .iter()
            .any(|it| matches!(it, Incident::BadInput(_)) && it.name() == self.kind)
    }

    /// Returns the topic whose writes it names.
    pub(crate) fn topic(&self) -> Option<&str> {
        let target = self.target.as_deref()?;
        if TOPIC_NAMES.contains(&self.kind) {
            Some(target)
        } else {
            target.strip_prefix("Produce/")
        }
    }

    pub(crate) fn check_target(&self, proxies: &[&str]) -> Result<(), &'static str> {
        if let Some(topic) = self.topic() {
            let is_valid = !topic.is_empty()
                && topic
                    .chars()
                    .all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
            return is_valid.then_some(()).ok_or(
                "expected a topic after the colon, as in hold-topic:out or refuse+long:Produce/out",
            );
        }
        let Some(target) = self.target.as_deref() else {
            return Ok(());
        };
        let proxy = match target.split_once('/') {
            Some((proxy, step))
                if step
                    .parse::<usize>()
                    .is_ok_and(|it| (1..=STEPS_MAX).contains(&it)) =>
            {
                proxy
            }
            _ => target,
        };
        let is_api = target == "Produce" || APIS.iter().any(|(api, _)| *api == target);
        if proxies.contains(&proxy) {
            Ok(())
        } else if self.is_proxied() {
            Err("the target of a proxy fault must be the NAME of a --proxy")
        } else if is_api || proxy == REGISTRY {
            Ok(())
        } else {
            Err(TARGET_ERROR)
        }
    }
}

fn cell_kinds() -> impl Iterator<Item = &'static str> {
    let outcomes = Outcome::ALL.into_iter().map(Outcome::name);
    outcomes
        .chain(PLAIN_NAMES)
        .chain(TOPIC_NAMES)
        .chain(PROXY_NAMES)
}

fn kinds() -> impl Iterator<Item = &'static str> {
    cell_kinds().chain(Incident::ALL.map(Incident::name))
}

pub(crate) fn names() -> String {
    Vec::from_iter(kinds()).join(", ")
}

impl FromStr for Selector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == Self::NONE.kind {
            return Ok(Self::NONE);
        }
        let (name, target) = match text.split_once(':') {
            Some((name, target)) => (name, Some(target.to_owned())),
            None => (text, None),
        };
        let mut words = name.split('+');
        let first = words.next();
        let kind = kinds().find(|it| Some(*it) == first);
        let kind = kind.ok_or_else(|| format!("the faults are {}", names()))?;
        let is_cell = cell_kinds().any(|it| it == kind);
        let mut selector = Self {
            target,
            ..Self::new(kind)
        };
        for word in words {
            match word {
                "long" if is_cell => selector.is_long = true,
                "backlog" if is_cell => selector.has_backlog = true,
                _ => return Err(
                    "only +long and +backlog can follow a name, and only that of a fault at a call"
                        .to_owned(),
                ),
            }
        }
        let is_brief = Outcome::ALL
            .iter()
            .any(|it| it.name() == kind && !it.can_be_long())
            || kind == "proxy-kill";
        if selector.is_long && is_brief {
            return Err(format!("{kind} has no +long form"));
        }
        if selector.target.is_some() && (!is_cell || PLAIN_NAMES.contains(&kind)) {
            return Err(format!("{kind} cannot have a target"));
        }
        Ok(selector)
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind)?;
        if self.is_long {
            f.write_str("+long")?;
        }
        if self.has_backlog {
            f.write_str("+backlog")?;
        }
        self.target.iter().try_for_each(|it| write!(f, ":{it}"))
    }
}
