//! `seedlog config --loggers`: the log levels of running brokers.

use seedlog_core::{
    client::{AdminCall, AdminResult, ConfigChange, RequestError},
    ids::NodeId,
};
use serde_json::Value;

use super::{
    bootstrap::{Bootstrap, CommandError, unexpected},
    listing::{Listing, print_listing},
    output::print,
    raw_config::Resource,
    session::Session,
};

const LOGGER_RESOURCE: i8 = 8;

pub(crate) async fn alter(
    bootstrap: &Bootstrap,
    broker: Option<i32>,
    mut changes: Vec<(String, ConfigChange)>,
) -> Result<(), CommandError> {
    // Kafka's levels are in capitals, and those of SEEDLOG_LOG are not.
    for (_, change) in &mut changes {
        if let ConfigChange::Set(level) = change {
            level.make_ascii_uppercase();
        }
    }

    let mut session = Session::new(bootstrap)?;
    let (running, fenced) = brokers(&mut session, broker).await?;
    for id in running {
        resource(id).alter(&mut session, changes.clone()).await?;
        print(format_args!(
            "Altered the loggers of broker {id}, until it stops."
        ))?;
    }
    report_skipped(&fenced)
}

pub(crate) async fn list(listing: &Listing, broker: Option<i32>) -> Result<(), CommandError> {
    let (mut session, mut rows) = (Session::new(&listing.bootstrap)?, Vec::new());
    let (running, fenced) = brokers(&mut session, broker).await?;
    for id in running {
        rows.extend(
            resource(id)
                .describe(&mut session)
                .await?
                .into_iter()
                .map(|it| {
                    [
                        Value::from(id.0),
                        it.name.as_str().into(),
                        it.value.as_ref().map(ToString::to_string).into(),
                    ]
                }),
        );
    }
    print_listing(listing, ["broker", "logger", "level"], rows)?;
    report_skipped(&fenced)
}

fn resource(id: NodeId) -> Resource {
    Resource {
        resource_type: LOGGER_RESOURCE,
        name: id.to_string(),
        broker: Some(id),
    }
}

/// Returns the running and the fenced brokers: all, or only `one`.
async fn brokers(
    session: &mut Session<'_>,
    one: Option<i32>,
) -> Result<(Vec<NodeId>, Vec<NodeId>), CommandError> {
    let AdminResult::Brokers(Some(status)) = session.call(AdminCall::DescribeBrokers).await? else {
        return Err(unexpected());
    };
    let mut brokers = status.map_err(RequestError::from)?.brokers;
    brokers.retain(|it| one.is_none_or(|one| one == it.id.0));
    if let Some(id) = one.filter(|_| brokers.is_empty()) {
        return Err(CommandError::Message(
            format!("there is no broker {id}; see `seedlog cluster status`").into(),
        ));
    }

    let ids = |is_fenced: bool| {
        brokers
            .iter()
            .filter(|it| it.is_fenced == is_fenced)
            .map(|it| it.id)
            .collect()
    };
    Ok((ids(false), ids(true)))
}

/// A fenced broker may still run, with its old levels.
fn report_skipped(fenced: &[NodeId]) -> Result<(), CommandError> {
    let ids = Vec::from_iter(fenced.iter().map(ToString::to_string)).join(", ");
    match fenced {
        [] => Ok(()),
        _ => Err(CommandError::Message(
            format!("skipped the fenced broker(s) {ids}").into(),
        )),
    }
}
