//! A plan as text, with one fault per line.

use super::Plan;

impl Plan {
    /// Writes the plan as text that [`Plan::from_text`] reads.
    #[must_use]
    pub fn to_text(&self) -> String {
        let lines = self.faults.iter().map(|fault| {
            serde_json::to_string(fault).unwrap_or_else(|error| format!("\"{error}\""))
        });
        let mut text = lines.collect::<Vec<_>>().join("\n");
        text.push('\n');
        text
    }

    /// Parses a plan with one fault per line, skipping empty lines and `#` comments.
    ///
    /// # Errors
    ///
    /// Returns the invalid line.
    pub fn from_text(text: &str) -> Result<Self, PlanError> {
        let mut faults = Vec::new();
        for (line, text) in (1..).zip(text.lines()) {
            let text = text.trim();
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            let fault = serde_json::from_str(text).map_err(|source| PlanError { line, source })?;
            faults.push(fault);
        }
        Ok(Self { faults })
    }
}

/// An invalid line in a plan.
#[derive(Debug, thiserror::Error)]
#[error("line {line} of the plan is no fault: {source}")]
pub struct PlanError {
    line: usize,
    source: serde_json::Error,
}

#[cfg(test)]
mod tests {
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
                        node: 0,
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
        assert_eq!(text.lines().count(), 2);
        let edited = format!("# by hand\n\n{text}");
        assert_eq!(Plan::from_text(&edited).unwrap(), plan);
        let error = Plan::from_text("{\"when\":1}").unwrap_err().to_string();
        assert!(error.starts_with("line 1 of the plan"), "{error}");
    }
}
