//! Compares one --output with the input.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Blame, Cause, Evidence, Finding, Guarantee, Id, Position, Positions, Story, Symptom,
    aggregates, finding, order,
};

pub(super) struct Output<'a> {
    evidence: &'a Evidence<'a>,
    input: &'a Positions<'a>,
    topics: &'a [String],
    ids: Positions<'a>,
}

impl<'a> Output<'a> {
    pub(super) fn new(
        evidence: &'a Evidence<'a>,
        input: &'a Positions<'a>,
        topics: &'a [String],
    ) -> Self {
        let (mut ids, replaced) = (
            evidence.ids_in(topics),
            aggregates::replaced(evidence, topics),
        );
        ids.values_mut()
            .for_each(|it| it.retain(|at| !replaced.contains(at)));
        Self {
            evidence,
            input,
            topics,
            ids,
        }
    }

    /// Adds its findings. Fails with the reason if the output cannot be judged.
    pub(super) fn judge(
        &self,
        blame: &Blame<'_>,
        findings: &mut Vec<Finding>,
    ) -> Result<(), String> {
        let (evidence, name) = (self.evidence, self.topics.join(","));
        if evidence.lag.is_none() {
            if evidence
                .logs_of(self.topics)
                .all(|(_, log)| log.committed().next().is_none())
            {
                return Err(format!("the output {name:?} stayed empty"));
            }
            if (evidence.guarantee.is_some() || evidence.is_ordered)
                && !self.input.keys().any(|id| self.ids.contains_key(id))
            {
                return Err(format!(
                    "no record in {name:?} has an input id in its key, value or headers; name it with --topic, and judge it with --check"
                ));
            }
        }
        let order = if evidence.is_ordered {
            order::judge(evidence, self.input, &self.ids, blame, findings)
        } else {
            Ok(())
        };
        if evidence.guarantee.is_some() {
            self.judge_counts(blame, findings)?;
        }
        order
    }

    fn judge_counts(&self, blame: &Blame<'_>, findings: &mut Vec<Finding>) -> Result<(), String> {
        let (evidence, name) = (self.evidence, self.topics.join(","));
        let output = if evidence.outputs.len() > 1 {
            format!("{name:?}")
        } else {
            "the output".to_owned()
        };
        let (missing, repeated) = (
            format!("missing from {output}"),
            format!("in {output} more than once"),
        );
        let (diverted, is_repeated) = (self.diverted(), self.repetition());
        let counted_twice = aggregates::counted_twice(evidence, self.input, &self.ids);
        let is_throughout = self.is_missing_throughout();
        let mut violations: BTreeMap<(Cause, &str), Vec<_>> = BTreeMap::new();
        for (id, inputs) in self
            .input
            .iter()
            .filter(|(id, _)| !diverted.contains_key(id))
        {
            let position = inputs.first().copied();
            // The duplicates of --bad-input must not reach the output.
            let inputs = if evidence.is_duplicated(*id) {
                &inputs[..inputs.len().min(1)]
            } else {
                inputs
            };
            let violation = match self.ids.get(id) {
                None => (blame.missing(*id, position, is_throughout), &*missing),
                Some(outputs) if outputs.is_empty() => {
                    (Cause::LostState, "dropped from their aggregate")
                }
                Some(outputs)
                    if evidence.guarantee == Some(Guarantee::ExactlyOnce)
                        && is_repeated(inputs, outputs) =>
                {
                    (blame.repeated(*id, position), &*repeated)
                }
                Some(_)
                    if evidence.guarantee == Some(Guarantee::ExactlyOnce)
                        && counted_twice.contains(id) =>
                {
                    (
                        if evidence.is_duplicated(*id) {
                            Cause::UpstreamDuplicate
                        } else {
                            Cause::Redelivery
                        },
                        &*repeated,
                    )
                }
                Some(_) => continue,
            };
            violations
                .entry(violation)
                .or_default()
                .push((*id, position));
        }
        for ((cause, what), records) in violations {
            let symptom = if what == missing {
                Symptom::Missing { is_throughout }
            } else {
                Symptom::Repeated
            };
            let finding = finding(cause, &records, "input", what, |(id, position)| {
                Story::of_id(evidence, Some(*id), *position, self.topics)
            });
            findings.extend(finding.map(|it| Finding { symptom, ..it }));
        }
        diverted.values().next().map_or(Ok(()), |topic| Err(format!("input went to {topic:?} instead of {name:?}; if that is intended, pass --output {name},{topic}")))
    }

    /// Returns whether nearly every stretch of the input lacks an id, as behind a filter.
    fn is_missing_throughout(&self) -> bool {
        const STRETCHES: usize = 30;
        let ids = Vec::from_iter(self.input.keys());
        let stretches = ids.chunks((ids.len() / STRETCHES).max(1));
        stretches
            .filter(|it| it.iter().any(|id| !self.ids.contains_key(id)))
            .count()
            >= STRETCHES - 3
    }

    /// Returns the missing ids that went to a dead-letter topic or the like. Unlike an audit log, that has few of the other ids.
    fn diverted(&self) -> BTreeMap<Id, String> {
        let Evidence {
            history, outputs, ..
        } = self.evidence;
        let (outputs, mut diverted) = (outputs.concat(), BTreeMap::new());
        for topic in history.topics().iter().map(|it| [it.to_string()]) {
            let may_lag = self.evidence.lag.is_some() && history.of_topics(&topic).next().is_some();
            if may_lag || outputs.contains(&topic[0]) || self.evidence.inputs.contains(&topic[0]) {
                continue;
            }
            let ids = self
                .evidence
                .ids_in(&topic)
                .into_keys()
                .filter(|id| self.input.contains_key(id));
            let (both, only_there): (Vec<Id>, _) = ids.partition(|id| self.ids.contains_key(id));
            if both.len() < only_there.len() {
                diverted.extend(only_there.into_iter().map(|id| (id, topic[0].clone())));
            }
        }
        diverted
    }

    /// Returns a test for whether an id was processed more often than it was fed. The records of one transaction count once,
    /// as in a fan-out. They are a duplicate only if an id has more of them than the id with the fewest, and either two of them are
    /// equal or all such ids were redelivered.
    fn repetition(&self) -> impl Fn(&[Position<'a>], &[Position<'a>]) -> bool {
        let writes = self.evidence.history.writes.iter();
        let transactions: BTreeMap<_, _> = writes
            .filter_map(|it| Some(((&it.partition, it.acknowledged?), it.transaction?)))
            .collect();
        let (logs, usual) = (
            self.evidence.logs,
            self.ids
                .values()
                .map(Vec::len)
                .filter(|it| *it > 0)
                .min()
                .unwrap_or(1),
        );
        let is_redelivered = |(id, _): &(&Id, _)| {
            self.input
                .get(id)
                .into_iter()
                .flatten()
                .any(|it| self.evidence.is_read_again(*it))
        };
        let (larger, others): (Vec<_>, _) = self.ids.iter().partition(|(_, it)| it.len() > usual);
        let is_fan_out_fixed = larger.iter().all(is_redelivered)
            && others
                .iter()
                .filter(|it| !is_redelivered(it))
                .nth(larger.len())
                .is_some();
        move |inputs, outputs| {
            let fed = inputs
                .chunk_by(|a, b| a.0.topic == b.0.topic)
                .map(<[_]>::len)
                .max()
                .unwrap_or(1);
            let units: BTreeSet<_> = outputs
                .iter()
                .map(|at| transactions.get(at).ok_or(at))
                .collect();
            let distinct: BTreeSet<_> = outputs
                .iter()
                .map(|(partition, offset)| {
                    (
                        &partition.topic,
                        logs[partition].records[offset].content.hash,
                    )
                })
                .collect();
            let fan_out = if is_fan_out_fixed {
                usual
            } else {
                usual.max(distinct.len())
            };
            units.len() > fed || outputs.len() > fed * fan_out
        }
    }
}
