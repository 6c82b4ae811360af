//! Finds a live group member that does not fetch its partitions.

use std::time::Duration;

use super::{
    super::{
        brokers,
        judge::{Cause, Finding},
        story,
    },
    Run,
};

impl Run<'_> {
    /// Reports the input partitions that have an owner and new records, and no fetch for half of --timeout.
    pub(super) async fn unfetched_partitions(&self) -> Option<Finding> {
        let (ends, now) = (self.input_ends().await.ok()?, self.now());
        let silence = self.args.timeout() / 2 + self.timing.period();
        let mut unfetched: Vec<(Duration, String)> = Vec::new();
        for group in self.recorder.read(|history| history.live_groups()) {
            let owned =
                brokers::owned_partitions(brokers::bootstrap(&self.cluster), group.clone()).await;
            self.recorder.read(|history| {
                for partition in owned.iter().flatten() {
                    let last = history.consumed.get(partition).and_then(|it| it.fetches.last());
                    if let Some(last) = last
                        && last.at + silence < now
                        && ends.get(partition).is_some_and(|end| last.offsets.end < *end)
                    {
                        let text = format!("instance {} last fetched {partition}, which a member of group {group:?} still owns", last.instance);
                        unfetched.push((last.at, text));
                    }
                }
            });
        }
        unfetched.sort();
        let (at, _) = *unfetched.first()?;
        let suspect = self
            .faults
            .iter()
            .rposition(|it| it.has_fired && it.time.start <= at + Duration::from_secs(1));
        let fault = suspect.map(|it| {
            (
                self.faults[it].time.start,
                format!("fault {}", self.faults[it]),
            )
        });
        let summary = format!(
            "a live member stopped fetching {} of its partitions for {} s",
            unfetched.len(),
            (now - at).as_secs()
        );
        let events = fault.iter().chain(unfetched.iter().take(3));
        let story = events.map(|(at, text)| story::line(*at, text));
        Some(Finding {
            count: unfetched.len(),
            at: Some(at),
            suspects: Vec::from_iter(suspect),
            ..Finding::new(Cause::NotFetching, summary, story.collect())
        })
    }
}
