//! This broker's part in one link: its fetcher, its syncer or preview, and a connection pool for each.

use std::collections::BTreeSet;

use super::{Host, fetcher::Fetcher, survey::Survey, syncer::Syncer};
use crate::{
    boundary::Output,
    client::{Address, ClientConfig, ClientInput, ClientOutput, source::SourceClient},
    controller::{
        decide::mirrors::{LinkChange, Proposal},
        records::LinkV1,
    },
    ids::ConnectionId,
    protocol::linking::Preview,
    storage::Frame,
    time::Instant,
};

/// Backoffs and waits end at the next tick.
const TICK_MS: u64 = 200;
/// A run of the fetcher visits every feed, so with many feeds it rests between runs.
const FEEDS_PER_MS: usize = 100;
const SURVEY_TIMEOUT_MS: u64 = 10_000;
/// Bounds the records of one request to the controller.
const PROPOSED_MAX: usize = 1_000;

/// A preview, which has no metadata.
#[derive(Debug)]
pub(super) struct Trial {
    pub(super) expires: Instant,
    pub(super) result: Option<Preview>,
    survey: Option<Survey>,
}

#[derive(Debug)]
pub(super) struct RunningLink {
    pub(super) record: LinkV1,
    pub(super) fetcher: Fetcher,
    pub(super) syncer: Option<Syncer>,
    pub(super) trial: Option<Trial>,
    /// A long poll would hold up the syncer's requests, so each has its own client.
    pub(super) fetch_client: Option<SourceClient>,
    sync_client: Option<SourceClient>,
    pub(super) is_fetch_due: bool,
    pub(super) is_sync_due: bool,
    may_propose: bool,
    fetch_at: Instant,
    pub(super) deadline: Option<Instant>,
}

impl RunningLink {
    pub(super) fn new(record: LinkV1, trial_expires: Option<Instant>) -> Self {
        Self {
            record,
            fetcher: Fetcher::default(),
            syncer: None,
            trial: trial_expires.map(|expires| Trial {
                expires,
                result: None,
                survey: None,
            }),
            fetch_client: None,
            sync_client: None,
            is_fetch_due: true,
            is_sync_due: true,
            may_propose: false,
            fetch_at: Instant::ORIGIN,
            deadline: None,
        }
    }

    pub(super) fn reconcile(&mut self, host: &mut Host<'_, '_>, record: &LinkV1) {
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
        if !record.is_paused
            && record.cluster_id.is_some()
            && self.fetcher.feeds.values().any(|it| it.is_following(image))
        {
            self.fetch_client
                .get_or_insert_with(|| connect(host, record, true));
        } else {
            close(host, self.fetch_client.take());
            self.fetcher.disconnect();
        }
        if !record.is_paused && image.link_syncer() == Some(host.env.cluster().node_id()) {
            self.sync_client
                .get_or_insert_with(|| connect(host, record, false));
            self.syncer.get_or_insert_default().on_metadata(image);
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

    /// Returns the client that has a connection, and schedules its user.
    pub(super) fn client_of(&mut self, connection: ConnectionId) -> Option<&mut SourceClient> {
        let clients = [
            (&mut self.fetch_client, &mut self.is_fetch_due),
            (&mut self.sync_client, &mut self.is_sync_due),
        ];
        clients.into_iter().find_map(|(client, is_due)| {
            client
                .as_mut()
                .filter(|it| it.owns(connection))
                .inspect(|_| *is_due = true)
        })
    }

    pub(super) fn owns(&self, connection: ConnectionId) -> bool {
        self.fetch_client
            .iter()
            .chain(&self.sync_client)
            .any(|it| it.owns(connection))
    }

    pub(super) fn on_timeout(&mut self, now: Instant) {
        if self.deadline.take_if(|at| *at <= now).is_some() {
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
        if std::mem::take(&mut self.is_fetch_due) {
            self.fetch_at = now.plus_millis((self.fetcher.feeds.len() / FEEDS_PER_MS) as u64);
            deadline = deadline.min(
                self.fetcher
                    .run(host, self.fetch_client.as_mut())
                    .unwrap_or(deadline),
            );
        }
        if std::mem::take(&mut self.is_sync_due) {
            self.sync(host);
        }
        for client in self.fetch_client.iter_mut().chain(&mut self.sync_client) {
            client.pump(now);
            drain(host, client);
            deadline = deadline.min(client.deadline(now).unwrap_or(deadline));
        }
        self.deadline =
            Some(deadline).filter(|_| self.sync_client.is_some() || !self.fetcher.feeds.is_empty());
        self.may_propose = true;
        true
    }

    fn sync(&mut self, host: &mut Host<'_, '_>) {
        if let Some(trial) = &mut self.trial {
            let client = self
                .sync_client
                .get_or_insert_with(|| connect(host, &self.record, false));
            let survey = trial
                .survey
                .get_or_insert_with(|| Survey::new(host, client, BTreeSet::new(), true));
            if trial.result.is_none() && survey.run(host, &self.record, client) {
                trial.result = Some(survey.preview());
            }
        } else if let Some((syncer, client)) = self.syncer.as_mut().zip(self.sync_client.as_mut()) {
            syncer.run(host, &self.record, client);
        }
    }

    pub(super) fn take_proposals(&mut self, now: Instant) -> Vec<Proposal> {
        if !self.may_propose {
            return Vec::new();
        }
        let mut proposals = Vec::from_iter(self.fetcher.proposals(now).take(PROPOSED_MAX));
        if let Some(Syncer { changes, .. }) = &mut self.syncer {
            let mut records = 0;
            let fits = |change: &&LinkChange| {
                let had_room = records < PROPOSED_MAX;
                if let LinkChange::Topic(it) = change {
                    records += it.epochs.len() + it.configs.len();
                }
                had_room
            };
            let count = changes.iter().take_while(fits).count();
            proposals.extend(
                changes
                    .drain(..count)
                    .map(|it| Proposal::Link(self.record.id, self.record.version, it)),
            );
        }
        self.may_propose = !proposals.is_empty();
        proposals
    }
}

/// A link with a file bootstraps from an empty host, which the driver replaces with one of the file's servers.
fn connect(host: &mut Host<'_, '_>, link: &LinkV1, fetches: bool) -> SourceClient {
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
    if fetches {
        // Followers can fetch any batch that a request could have brought.
        let limit = host
            .env
            .cluster()
            .layers()
            .broker_number("socket.request.max.bytes");
        config.response_bytes_max = limit
            .and_then(|it| it.try_into().ok())
            .unwrap_or(0)
            .max(ClientConfig::CONTROL_BYTES_MAX);
    } else {
        (config.response_bytes_max, config.request_timeout_ms) =
            (ClientConfig::CONTROL_BYTES_MAX, SURVEY_TIMEOUT_MS);
    }
    host.shared.clients += 1;
    SourceClient::new(config, host.shared.clients, link.cluster_id.clone())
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
            ClientOutput::Connect { connection, to } => Output::Dial {
                connection,
                host: to.host.to_string(),
                port: to.port,
                frame_bytes_max: client.response_bytes_max(),
            },
            ClientOutput::Send { connection, frame } => Output::Send {
                connection,
                frame: Frame::Whole(frame),
            },
            ClientOutput::Close { connection } => Output::Close { connection },
            ClientOutput::Event(()) => continue,
        });
    }
}
