//! Sends the commands of one link, and gathers its status from all brokers.

use std::time::Duration;

use seedlog_core::{
    client::RequestError,
    ids::{NodeId, Offset, Uuid},
    protocol::{
        messages::MetadataRequestData,
        private::{
            Carrier,
            linking::{
                Checkpoint, LinkAction, LinkCommand, LinkQuery, LinkReport, LinkStatus,
                MirrorStatus,
            },
        },
    },
};
use tokio::time::{Instant, sleep};

use super::{Named, Selection, failure};
use crate::{
    bootstrap::{Bootstrap, CommandError},
    session::{Session, check},
};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a broker may lag behind a command before the status goes without it.
const LAG_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct LinkSession<'a> {
    bootstrap: &'a Bootstrap,
    session: Session<'a>,
    name: Option<&'a str>,
    /// The latest metadata that any response has shown.
    metadata_offset: Offset,
    /// Whether its commands accept mirrors that are weaker than their source.
    accepts_weaker: bool,
}

impl<'a> LinkSession<'a> {
    pub(super) fn new(
        bootstrap: &'a Bootstrap,
        name: Option<&'a str>,
    ) -> Result<Self, CommandError> {
        Ok(Self {
            bootstrap,
            session: Session::new(bootstrap)?,
            name,
            metadata_offset: 0,
            accepts_weaker: false,
        })
    }

    pub(super) fn of(link: &'a Named) -> Result<Self, CommandError> {
        Self::new(&link.bootstrap, Some(&link.name))
    }

    pub(super) const fn accepting_weaker(mut self, accepts_weaker: bool) -> Self {
        self.accepts_weaker = accepts_weaker;
        self
    }

    /// Returns a session on new connections that has seen the same metadata.
    pub(super) fn renewed(&self) -> Result<Self, CommandError> {
        Ok(Self {
            metadata_offset: self.metadata_offset,
            ..Self::new(self.bootstrap, self.name)?
        })
    }

    pub(super) async fn command(&mut self, action: LinkAction) -> Result<LinkReport, CommandError> {
        self.command_for(action, None).await
    }

    /// Sends a command whose effect the cluster ends after `wait`.
    pub(super) async fn command_for(
        &mut self,
        action: LinkAction,
        wait: Option<Duration>,
    ) -> Result<LinkReport, CommandError> {
        let request = LinkCommand {
            name: self.name.unwrap_or_default().to_owned(),
            action,
            wait_ms: wait.map(|wait| wait.as_millis().try_into().unwrap_or(u64::MAX)),
            accepts_weaker: self.accepts_weaker,
        }
        .to_request();
        let response = self
            .session
            .request(None, &request, |it| {
                check(it.error_code, it.error_message.as_ref())
            })
            .await?;
        let report = response.payload::<LinkReport>().ok_or_else(unsupported)?;
        self.metadata_offset = self.metadata_offset.max(report.metadata_offset);
        Ok(report)
    }

    /// Leaves out the brokers that do not respond. The others have seen all that this session saw before.
    pub(super) async fn report(&mut self) -> Result<LinkReport, CommandError> {
        let request = MetadataRequestData::default().with_topics(Some(Vec::new()));
        let mut reports = Vec::new();
        for broker in self
            .session
            .request(None, &request, |_| Ok(()))
            .await?
            .brokers
        {
            match self
                .query(Some(NodeId(broker.node_id)), LinkQuery::default())
                .await
            {
                Err(CommandError::Request(RequestError::TimedOut(_))) => {}
                report => reports.extend(report?),
            }
        }
        let report = reports.into_iter().reduce(LinkReport::merge);
        let report = report.ok_or_else(|| {
            failure("no broker has current metadata; see `seedlog cluster status`")
        })?;
        self.metadata_offset = report.metadata_offset;
        Ok(report)
    }

    /// Returns the stored checkpoints of a topic.
    pub(super) async fn checkpoints(
        &mut self,
        topic: Uuid,
    ) -> Result<Vec<Checkpoint>, CommandError> {
        let query = LinkQuery {
            is_brief: true,
            checkpoints_of: Some(topic),
            ..LinkQuery::default()
        };
        let link = self
            .query(None, query)
            .await?
            .and_then(|mut report| report.links.pop());
        let link = link.ok_or_else(|| failure("a broker lags; see `seedlog cluster status`"))?;
        Ok(link.checkpoints.unwrap_or_default())
    }

    /// Returns `None` if the broker has not seen all that this session saw before.
    async fn query(
        &mut self,
        broker: Option<NodeId>,
        query: LinkQuery,
    ) -> Result<Option<LinkReport>, CommandError> {
        let request = LinkQuery {
            name: self.name.map(str::to_owned),
            ..query
        }
        .to_request();
        let deadline = Instant::now() + LAG_TIMEOUT;
        while Instant::now() < deadline {
            let response = self
                .session
                .request(broker, &request, |it| {
                    check(it.error_code, it.error_message.as_ref())
                })
                .await?;
            let report = response.payload::<LinkReport>().ok_or_else(unsupported)?;
            if report.metadata_offset >= self.metadata_offset {
                return Ok(Some(report));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(None)
    }

    pub(super) async fn status(&mut self) -> Result<LinkStatus, CommandError> {
        let name = self.name.unwrap_or_default();
        self.report().await?.links.pop().ok_or_else(|| {
            failure(format_args!(
                "there is no link \"{name}\"; see `seedlog link list`"
            ))
        })
    }

    /// Returns the status once every broker knows that the condition holds, or after the timeout.
    pub(super) async fn wait(
        &mut self,
        timeout: Duration,
        holds: impl Fn(&LinkStatus) -> bool,
    ) -> Result<LinkStatus, CommandError> {
        let deadline = Instant::now() + timeout;
        while !holds(&self.status().await?) && Instant::now() < deadline {
            sleep(2 * POLL_INTERVAL).await;
        }
        self.status().await
    }
}

impl Selection {
    /// Returns `None` for the whole link.
    pub(super) fn ids(&self, status: &LinkStatus) -> Result<Option<Vec<Uuid>>, CommandError> {
        require_topics(status)?;
        let ids = self.topics.iter().map(|name| {
            let found = status.partitions.iter().find(|it| it.topic == *name);
            found.map(|it| it.topic_id).ok_or_else(|| {
                failure(format_args!("link {} has no topic \"{name}\"", status.name))
            })
        });
        (!self.topics.is_empty()).then(|| ids.collect()).transpose()
    }

    pub(super) fn of<'a>(
        &'a self,
        status: &'a LinkStatus,
    ) -> impl Iterator<Item = &'a MirrorStatus> {
        status
            .partitions
            .iter()
            .filter(|it| self.topics.is_empty() || self.topics.contains(&it.topic))
    }
}

pub(super) fn require_topics(link: &LinkStatus) -> Result<(), CommandError> {
    if link.partitions.is_empty() {
        return Err(failure(format_args!(
            "link {} has no topics; its regular expression is {:?}",
            link.name, link.spec.topics
        )));
    }
    Ok(())
}

fn unsupported() -> CommandError {
    failure(
        "this cluster does not support links; --bootstrap-server names the Seedlog cluster, not the source",
    )
}
