//! Explains a failed --check by the input ids that it printed.

use std::{collections::BTreeMap, time::Duration};

use super::{
    super::table::{Call, Outcome},
    Cause, Evidence, FaultReport, Finding, Id, Position, Story, Symptom,
};

const SAMPLE_MAX: usize = 200;
/// Work that is committed this long before a crash has usually ended.
const IN_PROGRESS: Duration = Duration::from_secs(3);

impl Evidence<'_> {
    pub(crate) fn failed_check(&self, summary: String, output: Vec<String>, ids: &[Id]) -> Finding {
        let (input, mut causes) = (self.input_ids(), BTreeMap::<_, Vec<_>>::new());
        let sample = ids.iter().step_by(ids.len() / SAMPLE_MAX + 1);
        for id in sample.clone() {
            let position = input.get(id).and_then(|it| it.first().copied());
            let cause = position.and_then(|it| self.likely_cause(*id, it));
            causes.entry(cause).or_default().push((*id, position));
        }
        let mut finding = Finding::new(Cause::Check, summary, output);
        if let Some((cause, records)) = causes.into_iter().max_by_key(|(_, it)| it.len()) {
            let story = |(id, position): &(Id, _)| Story::of_id(self, Some(*id), *position, &[]);
            finding.symptom =
                Symptom::Check(cause.filter(|_| 3 * records.len() >= 2 * sample.count()));
            finding.story.push(format!(
                "it printed {} of the input ids, such as:",
                ids.len()
            ));
            finding.add_stories(&records, story);
        }
        finding
    }

    fn likely_cause(&self, id: Id, position @ (partition, offset): Position<'_>) -> Option<Cause> {
        if self.is_duplicated(id) {
            return Some(Cause::UpstreamDuplicate);
        }
        if let Some(fault) = self.bad_input_beside(position) {
            return Some(Cause::of_bad_input(fault));
        }
        if self.was_started_behind(position) {
            return Some(Cause::NoOffsets);
        }
        let consumption = self.history.consumed.get(partition)?;
        let commit = consumption.commits.iter().find(|it| it.covers(offset));
        let mut fetches = consumption
            .fetches
            .iter()
            .filter(|it| it.offsets.contains(&offset));
        let first = fetches.next()?;
        if fetches.any(|it| {
            it.instance != first.instance
                || self.history.has_restarted(it.instance, first.at..it.at)
        }) {
            return Some(Cause::Redelivery);
        }
        let end = commit.map_or(first.at, |it| it.at);
        let is_during =
            |it: &&FaultReport| it.has_fired && it.time.start <= end && first.at <= it.time.end;
        let faults = Vec::from_iter(self.faults.iter().filter(is_during));
        if commit.is_some() && faults.iter().any(|it| it.refused.contains(&id)) {
            return Some(Cause::IgnoredRejection);
        }
        let mut cells = faults.iter().filter_map(|it| it.entry.cell());
        let lost_response = cells.any(|it| {
            matches!(it.call, Call::Step(_))
                && matches!(it.outcome, Outcome::LoseResponse | Outcome::DelayResponse)
        });
        let has_crashed = self
            .history
            .has_restarted(first.instance, first.at..end + IN_PROGRESS);
        lost_response
            .then_some(Cause::LostResponse)
            .or_else(|| has_crashed.then_some(Cause::CommitBeforeOutput))
    }
}
