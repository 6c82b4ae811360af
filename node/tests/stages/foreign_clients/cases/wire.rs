//! Raw requests that no current client sends, and response details that clients rely on.

use std::collections::BTreeMap;

use super::{Verdict, each, error_text, expect};
use crate::{
    client::{Consume, Start},
    raw::Batch,
    suite::{Suite, now_ms},
};

pub(super) fn newer_api_versions(suite: &mut Suite) -> Verdict {
    let mut connection = suite.raw();
    // A compact header's empty list of tags comes before the body.
    let sent = connection
        .send(18, 99, b"\0no broker knows this body")
        .map_err(error_text)?;
    let (received, body) = connection.receive().map_err(error_text)?;
    expect("correlation id", &received, &sent)?;
    // Version 0: the error code, then the supported range of this API alone or among others.
    expect("error code", &body.get(..2), &Some(&[0, 35]))?;
    let listed = body
        .get(6..)
        .unwrap_or_default()
        .as_chunks::<6>()
        .0
        .iter()
        .any(|entry| entry[..2] == [0, 18]);
    expect("ApiVersions is listed", &listed, &true)?;
    let sent = connection
        .send(18, 3, &[0, 2, b'n', 2, b'v', 0])
        .map_err(error_text)?;
    let (received, body) = connection.receive().map_err(error_text)?;
    expect("correlation id on the same connection", &received, &sent)?;
    expect("error code of version 3", &body.get(..2), &Some(&[0, 0]))?;
    Ok(String::new())
}

pub(super) fn unknown_codec(suite: &mut Suite) -> Verdict {
    suite.topic("unknown.codec", 2, &[]);
    let good = Batch::of(&[b"good".to_vec()], now_ms());
    let mut bad = good.clone();
    bad.bytes[22] |= 5;
    let crc = crc32c::crc32c(&bad.bytes[21..]);
    bad.bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    let mut connection = suite.raw();
    let responses = connection
        .produce(
            "unknown.codec",
            -1,
            &[(0, bad.bytes), (1, good.bytes.clone())],
        )
        .map_err(error_text)?;
    let by_partition: BTreeMap<i32, i16> = responses
        .iter()
        .map(|response| (response.partition, response.error))
        .collect();
    expect(
        "the good partition's error",
        &by_partition.get(&1),
        &Some(&0),
    )?;
    if by_partition.get(&0).is_none_or(|&error| error == 0) {
        return Err(format!("the bad batch was answered with {responses:?}"));
    }
    let end = connection
        .offset_at("unknown.codec", 0, -1)
        .map_err(error_text)?;
    expect("end of the bad partition", &end, &(0, -1, 0))?;
    let again = connection
        .produce("unknown.codec", -1, &[(0, good.bytes)])
        .map_err(error_text)?;
    expect(
        "a good batch afterwards",
        &(again[0].error, again[0].base_offset),
        &(0, 0),
    )?;
    Ok(format!("error code {}", by_partition[&0]))
}

pub(super) fn edges_of_the_log(suite: &mut Suite) -> Verdict {
    suite.topic("edges", 1, &[]);
    let mut connection = suite.raw();
    let batch = Batch::of(&[b"a".to_vec(), b"b".to_vec(), b"c".to_vec()], now_ms());
    for _ in 0..2 {
        connection
            .produce("edges", -1, &[(0, batch.bytes.clone())])
            .map_err(error_text)?;
    }
    let at_end = connection.fetch("edges", 0, 6, 10).map_err(error_text)?;
    expect(
        "at the end",
        &(at_end.error, at_end.records.len(), at_end.high_watermark),
        &(0, 0, 6),
    )?;
    let beyond = connection.fetch("edges", 0, 7, 10).map_err(error_text)?;
    expect(
        "beyond the end",
        &(beyond.error, beyond.records.len()),
        &(1, 0),
    )?;
    let inside = connection.fetch("edges", 0, 4, 10).map_err(error_text)?;
    expect(
        "batch around offset 4",
        &Batch::split(&inside.records)[0].base_offset(),
        &3,
    )?;
    let deleted = connection
        .delete_records("edges", 0, 4)
        .map_err(error_text)?;
    expect("deleting below 4", &deleted, &(4, 0))?;
    let below = connection.fetch("edges", 0, 3, 10).map_err(error_text)?;
    expect(
        "below the start",
        &(below.error, below.records.len()),
        &(1, 0),
    )?;
    let start = connection.fetch("edges", 0, 4, 10).map_err(error_text)?;
    expect(
        "at the start",
        &(start.error, start.log_start, start.records.is_empty()),
        &(0, 4, false),
    )?;
    let earliest = connection.offset_at("edges", 0, -2).map_err(error_text)?;
    expect("earliest", &(earliest.0, earliest.2), &(0, 4))?;
    each(suite, |_, client| {
        let got = client
            .consume(&Consume::of("edges", 0, Start::Beginning, 2))
            .map_err(|e| e.message)?;
        let offsets: Vec<_> = got.iter().map(|record| record.offset).collect();
        expect(
            "offsets from the beginning",
            &offsets,
            &vec![Some(4), Some(5)],
        )
    })
}

pub(super) fn created_then_used(suite: &mut Suite) -> Verdict {
    let batch = Batch::of(&[b"at once".to_vec()], now_ms());
    let mut connection = suite.raw();
    // Kafka may acknowledge a topic's creation before it leads the partitions.
    let topics = if suite.is_kafka() { 0 } else { 50 };
    for number in 0..topics {
        let topic = format!("created.{number}");
        expect(
            "creating",
            &connection
                .create_topic(&topic, 3, &[])
                .map_err(error_text)?,
            &0,
        )?;
        let batches = [0, 1, 2].map(|partition| (partition, batch.bytes.clone()));
        for response in connection
            .produce(&topic, -1, &batches)
            .map_err(error_text)?
        {
            expect(&topic, &(response.error, response.base_offset), &(0, 0))?;
        }
    }
    Ok(format!("{topics} topics without a pause"))
}
