//! This broker's part in one link: its fetcher, its syncer or preview, and a connection pool for each.
//!
//! | part | exists while |
//! | --- | --- |
//! | fetcher's client | the link runs, its source's cluster id is pinned, and this broker leads a partition that follows it |
//! | syncer, with its client | the link runs, and this broker is the active one with the lowest id |
//! | preview, with the syncer's client | a client keeps asking for it |

use super::{
    Host,
    fetcher::Fetcher,
    survey::{KnownGroups, Survey},
    syncer::Syncer,
};
use crate::{
    capacity::Capacity,
    client::{Address, ClientConfig, ClientInput, ClientOutput, source::SourceClient},
    config::broker_keys,
    controller::{
        image::MetadataImage,
        records::{LinkExclusionsV1, LinkV1},
    },
    effect::Effect,
    ids::ConnectionId,
    log::{FetchSlice, ReadId},
    planted::PlantedSet,
    protocol::{
        ResponseBody,
        private::linking::{Preview, Proposal},
    },
    replication::SlotId,
    storage::Frame,
    time::Instant,
};

/// Backoffs and waits end at the next tick.
const TICK_MS: u64 = 200;
/// A run of the fetcher visits every feed, so with many feeds it rests between runs.
const FEEDS_PER_MS: usize = 100;
const SURVEY_TIMEOUT_MS: u64 = 10_000;
/// A preview ends this long after its client last asked for it.
const PREVIEW_MS: u64 = 3_000;

/// A preview, which has no metadata.
#[derive(Debug)]
struct Trial {
    exclusions: LinkExclusionsV1,
    expires: Instant,
    survey: Option<Survey>,
    result: Option<Preview>,
}

/// What a connection pool is for.
#[derive(Clone, Copy, Debug)]
enum Purpose {
    Fetch,
    Survey,
}

#[derive(Debug)]
pub(super) struct RunningLink {
    record: LinkV1,
    fetcher: Fetcher,
    syncer: Option<Syncer>,
    trial: Option<Trial>,
    /// A long poll would hold up the syncer's requests, so each has its own client.
    fetch_client: Option<SourceClient>,
    sync_client: Option<SourceClient>,
    is_fetch_due: bool,
    is_sync_due: bool,
    /// Something has run since the last look for proposals found none.
    may_propose: bool,
    /// The end of the fetcher's rest.
    fetch_at: Instant,
    deadline: Option<Instant>,
}

impl RunningLink {
    pub(super) fn new(record: LinkV1) -> Self {
        Self {
            record,
            fetcher: Fetcher::default(),
            syncer: None,
            trial: None,
            fetch_client: None,
            sync_client: None,
            is_fetch_due: true,
            is_sync_due: true,
            may_propose: false,
            fetch_at: Instant::ORIGIN,
            deadline: None,
        }
    }

    pub(super) fn preview(now: Instant, record: LinkV1, exclusions: LinkExclusionsV1) -> Self {
        let trial = Trial {
            exclusions,
            expires: now.plus_millis(PREVIEW_MS),
            survey: None,
            result: None,
        };
        Self {
            trial: Some(trial),
            ..Self::new(record)
        }
    }

    pub(super) fn reconcile(&mut self, host: &mut Host<'_, '_>, record: &LinkV1) {
        assert!(self.trial.is_none(), "a preview has no metadata record");
        // The addresses that one source has advertised must never get the credentials for another.
        if (&record.source, &record.cluster_id) != (&self.record.source, &self.record.cluster_id) {
            self.disconnect(host);
        }
        if (record.version, &record.cluster_id) != (self.record.version, &self.record.cluster_id) {
            self.syncer = self.syncer.take().map(Syncer::succeed);
        }
        self.record.clone_from(record);
        self.fetcher
            .reconcile(host, record.id, self.fetch_client.as_mut());
        let image = host.image();
        let has_work = self.fetcher.feeds().any(|feed| feed.is_following(image));
        if !record.is_paused && record.cluster_id.is_some() && has_work {
            self.fetch_client
                .get_or_insert_with(|| connect(host, record, Purpose::Fetch));
        } else {
            close(host, self.fetch_client.take());
            self.fetcher.disconnect();
        }
        if !record.is_paused && image.link_syncer() == Some(host.node_id()) {
            self.sync_client
                .get_or_insert_with(|| connect(host, record, Purpose::Survey));
            self.syncer
                .get_or_insert_with(|| Syncer::new(host.now()))
                .on_metadata(image);
        } else {
            close(host, self.sync_client.take());
            self.syncer = None;
        }
        (self.is_fetch_due, self.is_sync_due) = (true, true);
    }

    pub(super) fn disconnect(&mut self, host: &mut Host<'_, '_>) {
        close(host, self.fetch_client.take());
        close(host, self.sync_client.take());
        self.fetcher.disconnect();
    }

    /// Returns a preview's result, after which it ends. Until then, each call keeps it alive.
    pub(super) fn poll_preview(&mut self, now: Instant) -> Option<Preview> {
        let trial = self.trial.as_mut()?;
        let lasts_ms = if trial.result.is_some() {
            0
        } else {
            PREVIEW_MS
        };
        trial.expires = now.plus_millis(lasts_ms);
        trial.result.clone()
    }

    /// Returns the client that has a connection, and schedules its user.
    pub(super) fn client_of(&mut self, connection: ConnectionId) -> Option<&mut SourceClient> {
        let owns = |client: &&mut SourceClient| client.owns(connection);
        if let Some(client) = self.fetch_client.as_mut().filter(owns) {
            self.is_fetch_due = true;
            return Some(client);
        }
        let client = self.sync_client.as_mut().filter(owns)?;
        self.is_sync_due = true;
        Some(client)
    }

    pub(super) fn on_partition_change(&mut self, slot: SlotId) {
        self.is_fetch_due |= self.fetch_client.is_some()
            && self
                .fetcher
                .feed(slot)
                .is_some_and(|feed| feed.is_waiting());
    }

    pub(super) fn on_read(
        &mut self,
        now: Instant,
        slot: SlotId,
        id: ReadId,
        slice: Option<&FetchSlice>,
    ) {
        if let Some(feed) = self.fetcher.feed_mut(slot) {
            feed.on_read(now, id, slice);
            self.is_fetch_due = true;
        }
    }

    /// Takes the response of a broker of this cluster. It may be for another link.
    pub(super) fn on_response(&mut self, call: u64, response: Option<&ResponseBody>) {
        self.is_fetch_due |= self.fetcher.on_call(&self.record, call, response);
        if let Some(syncer) = &mut self.syncer {
            syncer.on_response(call, response);
        }
        if let Some(survey) = self.trial.as_mut().and_then(|trial| trial.survey.as_mut()) {
            survey.on_call(call, response);
        }
        self.is_sync_due = true;
    }

    pub(super) fn on_timeout(&mut self, now: Instant) {
        if self.deadline.take_if(|deadline| *deadline <= now).is_some() {
            (self.is_fetch_due, self.is_sync_due) = (true, true);
            for client in self.fetch_client.iter_mut().chain(&mut self.sync_client) {
                client.handle(now, ClientInput::Timeout);
            }
        }
    }

    /// Returns whether there was work.
    pub(super) fn run(&mut self, host: &mut Host<'_, '_>) -> bool {
        let now = host.now();
        if now < self.fetch_at && std::mem::take(&mut self.is_fetch_due) {
            self.deadline = self.deadline.into_iter().chain([self.fetch_at]).min();
        }
        if !self.is_fetch_due && !self.is_sync_due {
            return false;
        }
        let mut deadline = self.deadline.unwrap_or_else(|| now.plus_millis(TICK_MS));
        let feeds = self.fetcher.feeds().len();
        if std::mem::take(&mut self.is_fetch_due) {
            self.fetch_at = now.plus_millis((feeds / FEEDS_PER_MS) as u64);
            let unthrottled_at = self
                .fetcher
                .run(host, &self.record, self.fetch_client.as_mut());
            deadline = deadline.min(unthrottled_at.unwrap_or(deadline));
        }
        if std::mem::take(&mut self.is_sync_due) {
            self.sync(host);
        }
        for client in self.fetch_client.iter_mut().chain(&mut self.sync_client) {
            client.pump(now);
            drain(host, client);
            deadline = deadline.min(client.deadline(now).unwrap_or(deadline));
        }
        self.deadline = (self.sync_client.is_some() || feeds > 0).then_some(deadline);
        self.may_propose = true;
        true
    }

    pub(super) fn take_proposals(&mut self, now: Instant, planted: PlantedSet) -> Vec<Proposal> {
        if !self.may_propose {
            return Vec::new();
        }
        let count = Capacity::MirrorProposals.size(planted);
        let mut proposals = Vec::from_iter(self.fetcher.proposals(now).take(count));
        if let Some(syncer) = &mut self.syncer {
            let LinkV1 { id, version, .. } = self.record;
            let changes = syncer.take_changes(planted);
            proposals.extend(changes.map(|change| Proposal::Link(id, version, change)));
        }
        self.may_propose = !proposals.is_empty();
        proposals
    }

    pub(super) const fn record(&self) -> &LinkV1 {
        &self.record
    }

    pub(super) const fn fetcher(&self) -> &Fetcher {
        &self.fetcher
    }

    pub(super) const fn syncer(&self) -> Option<&Syncer> {
        self.syncer.as_ref()
    }

    pub(super) const fn fetch_client(&self) -> Option<&SourceClient> {
        self.fetch_client.as_ref()
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    pub(super) const fn is_preview(&self) -> bool {
        self.trial.is_some()
    }

    pub(super) fn is_preview_of(&self, record: &LinkV1, exclusions: &LinkExclusionsV1) -> bool {
        let trial = self.trial.as_ref();
        self.record == *record && trial.is_some_and(|trial| trial.exclusions == *exclusions)
    }

    pub(super) fn has_ended(&self, now: Instant, image: &MetadataImage) -> bool {
        match &self.trial {
            Some(trial) => trial.expires <= now,
            None => image.links.get(self.record.id).is_none(),
        }
    }

    pub(super) fn owns(&self, connection: ConnectionId) -> bool {
        let mut clients = self.fetch_client.iter().chain(&self.sync_client);
        clients.any(|client| client.owns(connection))
    }

    fn sync(&mut self, host: &mut Host<'_, '_>) {
        if let Some(trial) = &mut self.trial {
            let client = self
                .sync_client
                .get_or_insert_with(|| connect(host, &self.record, Purpose::Survey));
            let survey = trial.survey.get_or_insert_with(|| {
                let exclusions = trial.exclusions.clone();
                Survey::new(host, client, exclusions, KnownGroups::none()).into_preview()
            });
            if trial.result.is_none() && survey.run(host, &self.record, client) {
                trial.result = Some(survey.preview());
            }
        } else if let Some((syncer, client)) = self.syncer.as_mut().zip(self.sync_client.as_mut()) {
            syncer.run(host, &self.record, client);
        }
    }
}

/// A link with a file bootstraps from an empty host, which the driver replaces with one of the file's servers.
fn connect(host: &mut Host<'_, '_>, link: &LinkV1, purpose: Purpose) -> SourceClient {
    let bootstrap = match link.source.as_str() {
        "" => vec![Address::new("", 0)],
        source => Address::parse_list(source).unwrap_or_default(),
    };
    let mut config = ClientConfig::new(
        bootstrap,
        &format!("seedlog-link-{}", link.name),
        host.random() as u64,
    );
    config.metadata_max_age_ms = host.shared.sync_interval_ms;
    config.response_bytes_max = ClientConfig::CONTROL_BYTES_MAX;
    match purpose {
        Purpose::Fetch => {
            // Followers can fetch any batch that a request could have brought.
            let layers = host.env.cluster().layers();
            let limit = layers.get(broker_keys::SOCKET_REQUEST_MAX_BYTES);
            let limit = limit.and_then(|bytes| bytes.try_into().ok()).unwrap_or(0);
            config.response_bytes_max = config.response_bytes_max.max(limit);
        }
        Purpose::Survey => config.request_timeout_ms = SURVEY_TIMEOUT_MS,
    }
    SourceClient::new(config, host.shared.next_client(), link.cluster_id.clone())
}

fn close(host: &mut Host<'_, '_>, client: Option<SourceClient>) {
    if let Some(mut client) = client {
        client.close(host.now());
        drain(host, &mut client);
    }
}

fn drain(host: &mut Host<'_, '_>, client: &mut SourceClient) {
    while let Some(output) = client.poll_output() {
        host.env.outputs.push_back(match output {
            ClientOutput::Connect { connection, to } => Effect::Dial {
                connection,
                host: to.host.to_string(),
                port: to.port,
                frame_bytes_max: client.response_bytes_max(),
            },
            ClientOutput::Send { connection, frame } => Effect::Send {
                connection,
                frame: Frame::Whole(frame),
            },
            ClientOutput::Close { connection } => Effect::Close { connection },
            ClientOutput::Event(()) => continue,
        });
    }
}
