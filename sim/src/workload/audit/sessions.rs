//! A consumer with an incremental fetch session (KIP-227).

use seedlog_core::protocol::{
    ErrorCode,
    messages::{FetchRequestData, fetch_request::ForgottenTopic},
};

use super::{
    Auditor,
    partition::{FETCH_VERSION, Partition},
    reads::records_from,
    script::{Step, check, equal, expect_error, require, succeeded},
    text,
};

const PARTITION_BYTES: i32 = 1 << 14;

pub(super) async fn run(auditor: &mut Auditor) -> Step {
    let log = Partition::target(auditor).await?;
    let mut position = (log.end().await? - auditor.draw(0, 30)).max(log.start().await?);
    let mut request = log.fetch_request(position, PARTITION_BYTES);
    request.session_epoch = 0;
    request.max_wait_ms = auditor.draw(0, 40) as i32;
    // The log start and high watermark that the session last reported.
    let mut known = (-1, -1);
    for _ in 0..12 {
        let actual = (log.start().await?, log.end().await?);
        let response = log.broker.call(FETCH_VERSION, &request).await?;
        succeeded(response.error_code)?;
        require(response.session_id != 0, "no session was created")?;
        let before = position;
        for partition in response
            .responses
            .into_iter()
            .flat_map(|topic| topic.partitions)
        {
            succeeded(partition.error_code)?;
            known = (partition.log_start_offset, partition.high_watermark);
            for record in records_from(&partition.records.unwrap_or_default(), position) {
                equal(
                    record.offset,
                    position,
                    "a session continues at its fetch offset",
                )?;
                position += 1;
            }
        }
        check(
            known.0 >= actual.0 && known.1 >= actual.1,
            "a session reports each move of the log start and the high watermark",
            format_args!("it knows {known:?} after ListOffsets returned {actual:?}"),
        )?;
        require(
            position > before || position >= actual.1,
            "no records below the high watermark",
        )?;
        request.session_id = response.session_id;
        request.session_epoch += 1;
        request.topics.clear();
        if position > before {
            request.topics = log.fetch_request(position, PARTITION_BYTES).topics;
        } else {
            auditor.io.sleep(auditor.stream.within(1..=150)).await;
        }
    }
    close(&log, request).await
}

async fn close(log: &Partition, mut request: FetchRequestData) -> Step {
    request.topics.clear();
    let stale = request
        .clone()
        .with_session_epoch(request.session_epoch - 1);
    let code = log.broker.call(FETCH_VERSION, &stale).await?.error_code;
    expect_error(
        code,
        ErrorCode::InvalidFetchSessionEpoch,
        "a stale session epoch is rejected",
    )?;
    request.forgotten_topics_data = vec![message!(ForgottenTopic {
        topic: text(&log.topic),
        partitions: vec![log.index]
    })];
    let response = log.broker.call(FETCH_VERSION, &request).await?;
    succeeded(response.error_code)?;
    equal(
        (response.session_id, response.responses.len()),
        (0, 0),
        "a session ends when its last partition is forgotten",
    )
}
