//! Connection limits that lock clients out, and how an operator recovers.

use seedlog_core::protocol::messages::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequestData,
};
use seedlog_test_support::{
    application::wait_until,
    broker::{Process, Site},
    paths::temp_dir,
    raw::Connection,
};

const PER_IP: &str = "max.connections.per.ip";
const OVERRIDES: &str = "max.connections.per.ip.overrides";

fn admits(broker: &Process) -> bool {
    Connection::open(broker.address()).is_ok_and(|mut client| client.brokers().is_ok())
}

#[test]
fn overrides_decide_for_their_hosts() {
    let dir = temp_dir();
    let site = Site::standalone(
        dir.path(),
        &format!("{PER_IP}=0\n{OVERRIDES}=127.0.0.1:9\n"),
    );
    let broker = site.start();
    let mut admin = Connection::to(broker.address());
    for (overrides, is_admitted) in [
        ("127.0.0.2:9", false),
        ("127.0.0.2:0, localhost:9", true),
        ("127.0.0.1:1", false),
        ("127.0.0.1:9", true),
    ] {
        admin.configure_brokers(OVERRIDES, overrides);
        wait_until(overrides, || admits(&broker) == is_admitted);
    }
}

#[test]
fn zero_without_overrides_and_a_malformed_override_are_rejected() {
    for (name, value) in [(PER_IP, "0"), (OVERRIDES, "host#1:5")] {
        let dir = temp_dir();
        let site = Site::standalone(dir.path(), "");
        let broker = site.start();
        let config = AlterableConfig::default()
            .with_name(name.to_owned().into())
            .with_value(Some(value.to_owned().into()));
        let resource = AlterConfigsResource::default()
            .with_resource_type(4)
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequestData::default().with_resources(vec![resource]);
        let response = Connection::to(broker.address()).call(1, &request).unwrap();
        assert_eq!(response.responses[0].error_code, 42);
        assert!(admits(&broker));
        broker.kill();

        site.configure(&format!("{name}={value}\n"));
        let (status, log) = site.start_rejected();
        assert!(status == Some(2) && log.contains(OVERRIDES), "{log}");
    }
}

#[test]
fn a_static_setting_undoes_a_dynamic_lockout() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), "");
    let broker = site.start();
    let mut admin = Connection::to(broker.address());
    admin.configure_brokers(OVERRIDES, "127.0.0.1:0");
    wait_until("the lockout", || !admits(&broker));
    admin.configure_brokers("max.connections", "0");
    broker.kill();
    site.configure("seedlog.dynamic.connection.limits.enable=false\n");
    let broker = site.start();
    assert!(admits(&broker));
}
