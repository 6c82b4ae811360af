//! One reading of every broker's counters.

use std::collections::BTreeMap;

use seedlog_core::{
    client::{AdminCall, AdminResult, RawRequest, RequestError},
    ids::NodeId,
    protocol::{
        messages::DescribeLogDirsRequestData,
        private::{Carrier as _, UsageQuery, UsageReport},
    },
};

use crate::{
    bootstrap::{CommandError, unexpected},
    session::{Session, check},
};

pub(super) struct Sample {
    pub(super) brokers: BTreeMap<NodeId, Reading>,
    /// Why the other brokers are missing.
    pub(super) gaps: Vec<String>,
}

pub(super) struct Reading {
    pub(super) usage: UsageReport,
    /// The size of the volume, and its free space.
    pub(super) disk_bytes: Option<(u64, u64)>,
}

impl Sample {
    /// Fails only if no broker reports.
    pub(super) async fn take(session: &mut Session<'_>) -> Result<Self, CommandError> {
        let AdminResult::Brokers(Some(status)) = session.call(AdminCall::DescribeBrokers).await?
        else {
            return Err(unexpected());
        };
        let brokers = status.map_err(RequestError::from)?.brokers;
        let (fenced, live): (Vec<_>, Vec<_>) = brokers.iter().partition(|it| it.is_fenced);

        let request = DescribeLogDirsRequestData::default()
            .with_topics(Some(Vec::new()))
            .with_payload(&UsageQuery);
        let calls = (live.iter()).map(|it| AdminCall::Raw(RawRequest::new(Some(it.id), &request)));
        let results = session.read_all(calls.collect()).await?;

        let mut sample = Self {
            brokers: BTreeMap::new(),
            gaps: Vec::from_iter(
                fenced
                    .iter()
                    .map(|it| format!("broker {} is fenced", it.id)),
            ),
        };
        let mut last_error = None;
        for (broker, result) in live.iter().zip(results) {
            match result.and_then(reading) {
                Ok(reading) => drop(sample.brokers.insert(broker.id, reading)),
                Err(error) => {
                    sample.gaps.push(format!("broker {}: {error}", broker.id));
                    last_error = Some(error);
                }
            }
        }
        last_error
            .filter(|_| sample.brokers.is_empty())
            .map_or(Ok(sample), Err)
    }
}

fn reading(result: AdminResult) -> Result<Reading, CommandError> {
    let AdminResult::Raw(response) = result else {
        return Err(unexpected());
    };
    let response = response.decode::<DescribeLogDirsRequestData>()?;
    check(response.error_code, None).map_err(RequestError::from)?;

    let unsupported =
        || CommandError::Message("it reports no usage; that needs Seedlog 0.5 or later".into());
    let sizes = response
        .results
        .first()
        .map(|it| (it.total_bytes, it.usable_bytes));
    Ok(Reading {
        usage: response.payload().ok_or_else(unsupported)?,
        disk_bytes: sizes
            .and_then(|(total, usable)| Some((total.try_into().ok()?, usable.try_into().ok()?))),
    })
}
