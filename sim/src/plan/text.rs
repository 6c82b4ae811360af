//! A plan as text, with one fault per line.

use super::{Plan, PlannedFault, migration, node_ids::has_invalid_id};

const VERSION_PREFIX: &str = "# version: ";
/// A plan without the line of its version has version 1.
const VERSION: &str = "2";

impl Plan {
    /// Writes the plan as text that [`Plan::from_text`] reads.
    #[must_use]
    pub fn to_text(&self) -> String {
        let lines = self.faults.iter().map(|fault| {
            serde_json::to_string(fault).unwrap_or_else(|error| format!("\"{error}\""))
        });
        let mut text = format!("{VERSION_PREFIX}{VERSION}\n");
        lines.for_each(|line| text.extend([&line, "\n"]));
        text
    }

    /// Parses a plan with one fault per line, skipping empty lines and `#` comments.
    ///
    /// # Errors
    ///
    /// Returns the invalid line, or the version if a later release wrote the plan.
    pub fn from_text(text: &str) -> Result<Self, PlanError> {
        let version = text
            .lines()
            .find_map(|line| line.trim().strip_prefix(VERSION_PREFIX));
        let migrate = match version {
            None => migration::from_version_1,
            Some(VERSION) => std::convert::identity,
            Some(other) => return Err(PlanError::Version(other.to_owned())),
        };
        let parse = |text: &str| -> serde_json::Result<PlannedFault> {
            let fault = migrate(serde_json::from_str(text)?);
            if has_invalid_id(&fault, false) {
                return Err(serde::de::Error::custom("node ids begin at 1"));
            }
            serde_json::from_value(fault)
        };

        let mut faults = Vec::new();
        for (line, text) in (1..).zip(text.lines()) {
            let text = text.trim();
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            let fault = parse(text).map_err(|source| PlanError::Line { line, source })?;
            faults.push(fault);
        }
        Ok(Self { faults })
    }
}

/// Why a text is no plan.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// A line is invalid.
    #[error("line {line} of the plan is no fault: {source}")]
    Line {
        /// Its number, from 1.
        line: usize,
        /// What is wrong with it.
        source: serde_json::Error,
    },
    /// The plan has an unknown version.
    #[error("the plan has version {0:?}, and this release writes version {VERSION}")]
    Version(String),
}

#[cfg(test)]
mod tests {
    use seedlog_core::ids::NodeId;

    use crate::{disk::Survival, plan::*};

    #[test]
    fn plan_is_text_that_people_can_edit() {
        let plan = Plan {
            faults: vec![
                PlannedFault {
                    when: Trigger::At(1_500),
                    what: Fault::power_loss(0, 20, Survival::Scattered),
                },
                PlannedFault {
                    when: Trigger::Storage {
                        node: NodeId(1),
                        kind: OpKind::Sync,
                        file: Glob::new("*.log"),
                        nth: 3,
                        moment: Moment::After,
                    },
                    what: Fault::crash(0, 5),
                },
            ],
        };
        let text = plan.to_text();
        assert_eq!(text.lines().count(), 3);
        let edited = format!("# by hand\n\n{text}");
        assert_eq!(Plan::from_text(&edited).unwrap(), plan);
        let error = Plan::from_text("{\"when\":1}").unwrap_err().to_string();
        assert!(error.starts_with("line 1 of the plan"), "{error}");
    }

    #[test]
    fn plan_of_version_1_has_the_same_faults() {
        let old = Plan::from_text(include_str!("fixtures/version-1.txt")).unwrap();
        assert_eq!(old.to_text(), include_str!("fixtures/version-2.txt"));
    }

    #[test]
    fn later_version_and_node_0_are_errors() {
        let error = |text: &str| Plan::from_text(text).unwrap_err().to_string();
        assert!(error("# version: 3").contains("version \"3\""));

        let join = r#"{"when":{"At":1},"what":{"Join":{"node":0}}}"#;
        assert_eq!(
            error(&format!("# version: 2\n{join}")),
            "line 2 of the plan is no fault: node ids begin at 1"
        );
    }
}
