//! What the application was seen to do, which decides the rows of the table.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{
    super::{
        TestArgs,
        early_commits::has_committed_early,
        history::{History, Producer},
        input_ids::InputIds,
        overtakes::has_parallel_workers,
        timing::Timing,
    },
    Call, ProxyStep, Role, Selector,
    cell::APIS,
};

const TOPICS_MAX: usize = 8;

#[derive(Clone, Debug, Default)]
pub(crate) struct Profile {
    /// The written topics: the outputs, and then the rarest.
    pub(super) topics: Vec<String>,
    /// Those that the quiet application wrote. The others may need an error or a restart.
    pub(super) regular_topics: BTreeSet<String>,
    pub(super) writes_regularly: bool,
    pub(super) has_weak_acks: bool,
    pub(super) has_plain_producer: bool,
    pub(super) is_transactional: bool,
    pub(super) uses_groups: bool,
    pub(super) shows_progress: bool,
    /// It has committed past a record whose output came later.
    pub(super) commits_early: bool,
    /// It may do so once an output is slow.
    pub(super) has_parallel_workers: bool,
    /// The API that commits its offsets.
    pub(super) commit: Option<&'static str>,
    pub(super) apis: BTreeSet<&'static str>,
    pub(super) steps: Vec<ProxyStep>,
}

impl Profile {
    pub(crate) fn new(
        history: &History,
        timing: &Timing,
        steps: Vec<ProxyStep>,
        input: &InputIds,
        args: &TestArgs,
    ) -> Self {
        let mut commits = history.commits_since(Duration::ZERO);
        let commit = if commits.any(|it| it.is_transactional()) {
            Some("TxnOffsetCommit")
        } else {
            let api = history.share_commit_api.unwrap_or("OffsetCommit");
            history.should_commit().then_some(api)
        };
        let writes = || history.writes.iter();
        Self {
            topics: topics(history, args),
            regular_topics: timing.topics.keys().map(ToString::to_string).collect(),
            writes_regularly: timing.write_interval.is_some(),
            has_weak_acks: writes().any(|it| it.acks != -1),
            has_plain_producer: writes().any(|it| it.producer == Producer::Plain),
            is_transactional: history.is_transactional(),
            uses_groups: history.uses_groups,
            shows_progress: history.shows_progress(),
            commits_early: has_committed_early(history, input),
            has_parallel_workers: has_parallel_workers(history, input),
            commit,
            apis: history.apis.clone(),
            steps,
        }
    }

    pub(super) fn calls(&self) -> Vec<Call> {
        let mut calls = Vec::from_iter((!self.topics.is_empty()).then_some(Call::Produce(None)));
        calls.extend(self.topics.iter().cloned().map(Some).map(Call::Produce));
        for (api, role) in APIS {
            // A share consumer may acknowledge in its fetches.
            if self.commit == Some(api) {
                calls.push(Call::Api(api, Role::Commit));
            } else if api == "ListOffsets" && self.commit.is_some() {
                // It was called only until the first commit.
            } else if self.apis.contains(api) || api == "EndTxn" && self.is_transactional {
                calls.push(Call::Api(api, role));
            }
        }
        calls.extend(self.steps.iter().cloned().map(Call::Step));
        calls
    }

    pub(super) fn commits_in_transactions(&self) -> bool {
        self.commit == Some("TxnOffsetCommit")
    }

    /// Whether this call makes its work final.
    pub(super) fn finishes_with(&self, call: &Call) -> bool {
        match call {
            Call::Api(api, _) if self.is_transactional => *api == "EndTxn",
            Call::Api(api, _) => self.commit == Some(api),
            _ => false,
        }
    }

    /// Whether this is the best call for a kill before the output. If that goes elsewhere, it is the commit.
    pub(super) fn hands_over_with(&self, call: &Call) -> bool {
        match self.commit {
            Some(commit) if !self.writes_regularly => *call == Call::Api(commit, Role::Commit),
            _ => *call == Call::Produce(None),
        }
    }

    /// Whether an instance has unfinished records at this call.
    pub(super) fn is_busy_at(&self, call: &Call) -> bool {
        if self.writes_regularly
            || !self
                .apis
                .iter()
                .any(|it| ["Fetch", "ShareFetch"].contains(it))
        {
            return *call == Call::Produce(None);
        }
        matches!(call, Call::Api("Fetch" | "ShareFetch", _))
    }

    /// Whether this is the call that a paused instance must not get through.
    pub(super) fn is_fenced_at(&self, call: &Call) -> bool {
        match self.commit {
            Some(commit) if self.commits_in_transactions() || !self.writes_regularly => {
                *call == Call::Api(commit, Role::Commit)
            }
            _ => self.is_busy_at(call),
        }
    }
}

fn topics(history: &History, args: &TestArgs) -> Vec<String> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for write in history.acknowledged_since(Duration::ZERO) {
        *counts.entry(&write.partition.topic).or_default() += 1;
    }
    let outputs = args.workload.output_topics();
    let mut topics = Vec::from_iter(counts.keys().map(ToString::to_string));
    topics.sort_by_key(|it| (!outputs.contains(it), counts[&**it]));
    topics.truncate(TOPICS_MAX);
    for named in args.faults.only.iter().filter_map(Selector::topic) {
        if !topics.iter().any(|it| it == named) {
            topics.push(named.to_owned());
        }
    }
    topics
}
