//! Tests of the table: each row has golden bytes and stands in the book.

mod golden;
mod golden_links;

use std::{collections::BTreeSet, fmt::Debug};

use super::{
    linking::{LinkQuery, SyncStamp},
    table::{ROWS, Row},
    *,
};
use crate::protocol::{
    DecodeLimits, Listener, RequestBody, decode_request, encode_request, health::HealthReport,
    messages as m,
};

/// The payloads whose bytes have been compared, each with its field.
#[derive(Default)]
struct Pinned(BTreeSet<(&'static str, String)>);

impl Pinned {
    fn note<P>(&mut self, field: &str) {
        let name = std::any::type_name::<P>().rsplit("::").next().unwrap();
        self.0.insert((name, field.to_owned()));
    }

    fn bytes<P: Payload + Debug + PartialEq>(&mut self, tag: u32, payload: &P, expected: &[u8]) {
        let expected = Bytes::copy_from_slice(expected);
        assert_eq!(payload.encode(), expected, "{payload:?}");
        assert_eq!(P::decode(expected.clone()).as_ref(), Some(payload));
        for length in 0..expected.len() {
            // A truncated payload may be an older release's, but must not panic.
            P::decode(expected.slice(..length));
        }
        self.note::<P>(&tag.to_string());
    }

    fn hex<P: Payload + Debug + PartialEq>(&mut self, tag: u32, payload: &P, expected: &str) {
        let digits = expected.replace(' ', "");
        let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
        self.bytes(
            tag,
            payload,
            &Vec::from_iter((0..digits.len()).step_by(2).map(byte)),
        );
    }

    /// JSON names its members, so reading it and writing it again pins them all.
    fn json<P: Payload + Debug + PartialEq>(&mut self, tag: u32, expected: &str) {
        let expected = expected
            .replace([' ', '\n'], "")
            .replace("UUID", "[1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1]");
        let payload = P::decode(expected.clone().into()).expect(&expected);
        self.bytes(tag, &payload, expected.as_bytes());
    }
}

#[test]
fn every_row_keeps_its_field_and_its_bytes() {
    let mut pinned = Pinned::default();
    golden::fetch(&mut pinned);
    golden::health(&mut pinned);
    golden::balancing(&mut pinned);
    golden::logs(&mut pinned);
    golden::coordinators(&mut pinned);
    golden_links::commands(&mut pinned);
    golden_links::reports(&mut pinned);
    golden_links::proposals(&mut pinned);
    let rows = ROWS.iter().map(|row| (row.payload, row.field.to_owned()));
    assert_eq!(pinned.0, rows.collect());
}

#[test]
fn no_two_payloads_share_a_tag_of_one_carrier() {
    let mut taken = BTreeSet::new();
    for row in ROWS.iter().filter(|row| row.field.parse::<u32>().is_ok()) {
        assert!(taken.insert((row.carrier, row.field)), "{}", row.payload);
    }
}

fn book_line(row: &Row) -> String {
    let Row {
        payload,
        field,
        since,
        ..
    } = row;
    let (purpose, carrier) = (row.purpose.trim(), row.carrier.replace('_', ", per "));
    let permission = match row.permission {
        Permission::Api(operation) => operation.to_owned(),
        Permission::ClusterAction => "**ClusterAction**".to_owned(),
        Permission::ClusterActionOrApi(operation) => format!("{operation}, or **ClusterAction**"),
    };
    format!("| `{payload}` | {purpose} | {carrier} | {field} | {permission} | {since} |\n")
}

#[test]
fn book_shows_the_table() {
    let page = include_str!("../../../../../../book/src/internals/private-protocol.md");
    let rows: String = ROWS.iter().map(book_line).collect();
    assert!(
        page.contains(&format!("--- |\n{rows}\n")),
        "replace the rows in private-protocol.md with:\n{rows}"
    );
}

#[test]
fn payloads_of_one_carrier_are_independent_and_in_tag_order() {
    let releases = ReleaseReport {
        level: 6,
        nodes: [].into(),
    };
    let mut response = m::DescribeQuorumResponseData::default()
        .with_payload(&releases)
        .with_payload(&HealthReport::default())
        .with_payload(&HealthReport::default());
    let tags = response
        ._unknown_tagged_fields
        .iter()
        .map(|field| field.tag);
    assert_eq!(Vec::from_iter(tags), [21_324, 21_326]);
    response.remove_payload::<HealthReport>();
    assert!(!response.has_payload::<HealthReport>());
    assert_eq!(response.payload(), Some(releases));
}

#[test]
fn payload_selects_its_permission_even_if_it_is_malformed() {
    let plain = m::OffsetCommitRequestData::default();
    let mut stamped = plain.clone().with_payload(&SyncStamp::default());
    stamped._unknown_tagged_fields[0].data.clear();
    let query = LinkQuery::default().to_request();
    for (request, expected) in [
        (RequestBody::OffsetCommit(plain), None),
        (
            RequestBody::OffsetCommit(stamped),
            Some(Permission::ClusterAction),
        ),
        (
            RequestBody::ListPartitionReassignments(query),
            Some(Permission::ClusterActionOrApi("Describe")),
        ),
    ] {
        assert_eq!(request_permission(&request), expected);
    }
}

fn node_report(text: &str) -> NodeReport {
    let request = m::FetchRequestData::default().with_rack_id(text.to_owned().into());
    let frame = encode_request(17, 0, "", &request).unwrap().slice(4..);
    match decode_request(&frame, &DecodeLimits::new(Listener::Controller))
        .unwrap()
        .body
    {
        RequestBody::Fetch(request) => NodeReport::read(&request),
        other => panic!("{other:?}"),
    }
}

#[test]
fn node_report_without_a_valid_release_has_none() {
    for text in [
        "",
        "clock 1 2",
        " release 0.2.0",
        " release 0.2.x 6",
        " release 0.2.0 99999",
    ] {
        assert_eq!(node_report(text).release, None, "{text}");
    }
}
