//! ACLs and client quotas: every broker learns them, they survive restarts, and they take effect.

use seedlog_core::protocol::{
    ErrorCode,
    messages::{
        self as m,
        alter_client_quotas_request::{EntityData, EntryData, OpData},
        create_acls_request::AclCreation,
        delete_acls_request::DeleteAclsFilter,
        describe_client_quotas_request::ComponentData,
    },
};

use super::{
    Auditor,
    partition::{FETCH_VERSION, Partition, fetched},
    script::{Connection, Step, check, expect_error, only, require, succeeded},
    text,
    writes::plain,
};

// Kafka's codes.
const ANY: i8 = 1;
const TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const ALLOW_ALL: (i8, i8) = (3, 2);
const DENY_READ: (i8, i8) = (2, 3);
/// Bytes per second. Ten seconds' worth pass without throttling.
pub(super) const RATE: usize = 1_000;

pub(super) async fn run(auditor: &mut Auditor) -> Step {
    let mut log = Partition::temporary(auditor, &[("retention.ms", "-1")]).await?;
    // Simulated clients share the principal of the nodes, which in a cluster must be a super user.
    let is_enforced = auditor.plan.nodes == 1;
    let session = log
        .broker
        .call(
            FETCH_VERSION,
            &log.fetch_request(0, 1).with_session_epoch(0),
        )
        .await?;
    require(session.session_id != 0, "no fetch session")?;
    deny_reads(&log).await?;
    log.append(plain(RATE * 5 + 100, 0)).await?;
    let denied = ErrorCode::TopicAuthorizationFailed;
    if is_enforced {
        let request = message!(m::FetchRequestData {
            session_id: session.session_id,
            session_epoch: 1
        });
        expect_error(
            fetched(log.broker.call(FETCH_VERSION, &request).await?)?.error_code,
            denied,
            "a DENY applies to an existing fetch session",
        )?;
    }
    set_quota(&log, "consumer_byte_rate", false).await?;

    // Leaves time for a restart, which changes the leader epoch.
    auditor.io.sleep(1_500).await;
    (log.broker, log.epoch) = (auditor.io.connect(log.broker.node).await?, -1);
    if is_enforced {
        expect_error(
            log.fetch(0, 1).await?.error_code,
            denied,
            "a DENY holds until it is deleted",
        )?;
    }
    await_everywhere(auditor, (2, 1)).await?;
    let filters = vec![message!(DeleteAclsFilter {
        resource_type_filter: TOPIC,
        resource_name_filter: Some(text(&log.topic)),
        pattern_type_filter: ANY,
        operation: ANY,
        permission_type: ANY
    })];
    succeeded(
        only(
            log.broker
                .call(3, &message!(m::DeleteAclsRequestData { filters }))
                .await?
                .filter_results,
        )?
        .error_code,
    )?;
    throttled_fetch(&log).await?;
    set_quota(&log, "consumer_byte_rate", true).await?;
    await_everywhere(auditor, (0, 0)).await
}

/// The quota is for the client id that equals the topic's name.
pub(super) async fn set_quota(log: &Partition, key: &str, remove: bool) -> Step {
    let entity = vec![message!(EntityData {
        entity_type: text("client-id"),
        entity_name: Some(text(&log.topic))
    })];
    let ops = vec![message!(OpData {
        key: text(key),
        value: RATE as f64,
        remove
    })];
    let request = message!(m::AlterClientQuotasRequestData {
        entries: vec![message!(EntryData { entity, ops })]
    });
    succeeded(only(log.broker.call(1, &request).await?.entries)?.error_code)
}

async fn throttled_fetch(log: &Partition) -> Step {
    let began = log.broker.io.now();
    log.broker
        .send_as(&log.topic, FETCH_VERSION, &log.fetch_request(0, 1));
    let response = log
        .broker
        .receive::<m::FetchRequestData>(FETCH_VERSION)
        .await?;
    let throttle_ms = response.throttle_time_ms as usize;
    let bytes = fetched(response)?.records.unwrap_or_default().len();
    require(bytes > 10 * RATE, "no records after the DENY was deleted")?;
    check(
        throttle_ms == bytes * 1_000 / RATE - 10_000,
        "the throttle time pays for the bytes over the quota",
        (throttle_ms, bytes),
    )?;
    log.end().await?;
    // Half allows for a broker clock that runs fast.
    check(
        log.broker.io.now() >= began.plus_millis(throttle_ms as u64 / 2),
        "a throttled connection is muted",
        throttle_ms,
    )
}

async fn await_everywhere(auditor: &Auditor, expected: (usize, usize)) -> Step {
    for node in 0..auditor.plan.nodes {
        let broker = auditor.io.connect(node).await?;
        broker
            .until("an acknowledged ACL or quota did not appear", async || {
                Ok(counts(&broker, &auditor.name).await? == expected)
            })
            .await?;
    }
    Ok(())
}

/// Counts the ACLs and the quotas of a name.
async fn counts(broker: &Connection, name: &str) -> Step<(usize, usize)> {
    let request = message!(m::DescribeAclsRequestData {
        resource_type_filter: TOPIC,
        resource_name_filter: Some(text(name)),
        pattern_type_filter: LITERAL,
        operation: ANY,
        permission_type: ANY
    });
    let acls = broker.call(3, &request).await?;
    succeeded(acls.error_code)?;
    let components = vec![message!(ComponentData {
        entity_type: text("client-id"),
        r#match: Some(text(name))
    })];
    let quotas = broker
        .call(
            1,
            &message!(m::DescribeClientQuotasRequestData { components }),
        )
        .await?;
    succeeded(quotas.error_code)?;
    Ok((
        acls.resources
            .iter()
            .map(|resource| resource.acls.len())
            .sum(),
        quotas.entries.unwrap_or_default().len(),
    ))
}

async fn deny_reads(log: &Partition) -> Step {
    let creations = [ALLOW_ALL, DENY_READ].map(|(permission_type, operation)| {
        message!(AclCreation {
            resource_type: TOPIC,
            resource_name: text(&log.topic),
            resource_pattern_type: LITERAL,
            principal: text("User:*"),
            host: text("*"),
            operation,
            permission_type
        })
    });
    for result in log
        .broker
        .call(
            3,
            &message!(m::CreateAclsRequestData {
                creations: creations.into()
            }),
        )
        .await?
        .results
    {
        succeeded(result.error_code)?;
    }
    Ok(())
}
