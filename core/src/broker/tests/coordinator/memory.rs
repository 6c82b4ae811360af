//! Limits that span shards and connections.

use super::*;
use crate::{
    protocol::{ErrorCode, encode_request, messages::DeleteGroupsRequestData},
    test_requests::set_config_request,
};

fn limited_to_one_mib(setting: &str) -> Host {
    let settings = [
        ("offsets.topic.replication.factor", "1"),
        ("group.initial.rebalance.delay.ms", "3000"),
        (setting, "1048576"),
    ];
    let mut host = Host::start(Disk::default(), 1, &settings);
    host.create("orders");
    assert_eq!(host.round_trip(3, &find("g")).error_code, 0);
    host
}

#[test]
fn state_limit_covers_all_shards_of_a_broker() {
    let mut host = limited_to_one_mib("seedlog.group.state.max.bytes");
    let mut store =
        |group: &usize| commit_error(&host.round_trip(7, &commit(&group.to_string(), 1, 4_096)));
    let rejected = (0..256).find(|group| store(group) != 0).unwrap();
    assert!(rejected > 128);
    assert_eq!(store(&rejected), ErrorCode::InvalidCommitOffsetSize.code());
    assert_eq!(store(&0), 0);
    host.round_trip(
        2,
        &DeleteGroupsRequestData::default().with_groups_names(vec![text("0"), text("1")]),
    );
    assert_eq!(
        commit_error(&host.round_trip(7, &commit("new", 1, 4_096))),
        0
    );
}

#[test]
fn full_group_state_is_a_condition_until_the_limit_is_raised_without_a_restart() {
    let setting = "seedlog.group.state.max.bytes";
    let mut host = limited_to_one_mib(setting);
    let store = |host: &mut Host, group: usize| {
        commit_error(&host.round_trip(7, &commit(&group.to_string(), 1, 4_096)))
    };
    let rejected = (0..256)
        .find(|group| store(&mut host, *group) != 0)
        .unwrap();
    host.wait(3_000);
    let conditions = host.broker.conditions();
    assert!(conditions[0].message.contains(setting), "{conditions:?}");
    host.round_trip(1, &set_config_request("", setting, "2097152"));
    host.wait(3_000);
    assert_eq!(store(&mut host, rejected), 0);
    assert_eq!(host.broker.conditions(), []);
}

#[test]
fn eviction_frees_a_request_that_the_coordinator_holds() {
    let mut host = limited_to_one_mib("seedlog.memory.budget.bytes");
    let peer = ([127, 0, 0, 1], 5001).into();
    host.handle(Call::connected(OTHER, peer));
    let mut request = join("g");
    request.protocols[0].metadata = vec![0; 200_000].into();
    let frame = encode_request(3, 1, "test", &request).unwrap();
    host.handle(Call::request(OTHER, &frame));
    assert!(!frame.is_unique());
    assert!(host.round_trip_on(CLIENT, 3, &request).is_none());
    assert!(frame.is_unique());
    host.wait(3_000);
    host.wait(3_000);
    assert_eq!(host.late_response::<JoinGroupRequestData>(3).error_code, 0);
}
