//! The state that archives hold from level 3 on: transactions, ACLs, quotas, SCRAM credentials and a manual assignment.

use seedlog_core::{
    batch::{BatchBuilder, Compression, NewRecord, ProducerState},
    protocol::messages::{
        self as m, alter_client_quotas_request as quotas,
        alter_partition_reassignments_request as moves,
        alter_user_scram_credentials_request as scram, create_acls_request::AclCreation,
        fetch_request as fetch, produce_request as produce,
    },
};
use seedlog_test_support::trio::metadata_of;

use super::*;

pub(super) const SETTINGS: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
    allow.everyone.if.no.acl.found=true\ntransaction.state.log.num.partitions=2\n";
const LEDGER: &str = "ledger";

pub(super) fn populate(address: SocketAddr, brokers: i16) {
    let mut admin = Connection::to(address);
    assert_eq!(
        admin
            .create_replicated(LEDGER, (1, brokers), &[("retention.ms", "-1")])
            .unwrap(),
        0
    );
    for (id, commit) in [
        ("committed", Some(true)),
        ("aborted", Some(false)),
        ("open", None),
    ] {
        transact(address, id, commit);
    }
    let replicas = eventually("the topic", || {
        metadata_of(LEDGER, address).ok()?.partitions.remove(&0)
    })
    .replicas;
    let topic = moves::ReassignableTopic::default()
        .with_name(text(LEDGER))
        .with_partitions(vec![
            moves::ReassignablePartition::default().with_replicas(Some(replicas)),
        ]);
    let response = admin
        .call(
            0,
            &m::AlterPartitionReassignmentsRequestData::default().with_topics(vec![topic]),
        )
        .unwrap();
    assert_eq!(response.responses[0].partitions[0].error_code, 0);

    populate_security(admin, brokers);
}

fn populate_security(mut admin: Connection, brokers: i16) {
    let entity = quotas::EntityData::default()
        .with_entity_type(text("user"))
        .with_entity_name(Some(text("alice")));
    let rate = quotas::OpData::default()
        .with_key(text("producer_byte_rate"))
        .with_value(1234.0);
    let entry = quotas::EntryData::default()
        .with_entity(vec![entity])
        .with_ops(vec![rate]);
    admin
        .call(
            1,
            &m::AlterClientQuotasRequestData::default().with_entries(vec![entry]),
        )
        .unwrap();
    let users = ["alice", "deleted"].map(|name| scram::ScramCredentialUpsertion {
        name: text(name),
        mechanism: 1,
        iterations: 4096,
        salt: vec![1; 16].into(),
        salted_password: vec![2; 32].into(),
        ..Default::default()
    });
    let deletion = scram::ScramCredentialDeletion::default()
        .with_name(text("deleted"))
        .with_mechanism(1);
    let request = m::AlterUserScramCredentialsRequestData::default;
    for request in [
        request().with_upsertions(users.into()),
        request().with_deletions(vec![deletion]),
    ] {
        assert_eq!(admin.call(0, &request).unwrap().results[0].error_code, 0);
    }
    // The three brokers run under `dev`, which has no authorizer.
    if brokers == 1 {
        let deny = AclCreation {
            resource_type: 2,
            resource_name: text("secret"),
            resource_pattern_type: 4,
            principal: text("User:*"),
            host: text("*"),
            operation: 2,
            permission_type: 2,
            ..Default::default()
        };
        admin
            .call(
                3,
                &m::CreateAclsRequestData::default().with_creations(vec![deny]),
            )
            .unwrap();
    }
}

/// Starts a producer epoch, which aborts an open transaction. Returns the coordinator and the producer.
fn init(address: SocketAddr, id: &str) -> (Connection, ProducerState) {
    eventually("a producer epoch", || {
        let find = m::FindCoordinatorRequestData::default()
            .with_key_type(1)
            .with_key(text(id));
        let port = u16::try_from(Connection::to(address).call(3, &find).unwrap().port).ok()?;
        let mut coordinator = Connection::open((Ipv4Addr::LOCALHOST, port).into()).ok()?;
        let request = m::InitProducerIdRequestData::default()
            .with_transactional_id(Some(text(id)))
            .with_transaction_timeout_ms(900_000);
        let response = coordinator.call(4, &request).unwrap();
        let producer = ProducerState {
            producer_id: response.producer_id,
            producer_epoch: response.producer_epoch,
            base_sequence: 0,
        };
        (response.error_code == 0).then_some((coordinator, producer))
    })
}

fn transact(address: SocketAddr, id: &str, commit: Option<bool>) {
    let (mut coordinator, producer) = init(address, id);
    let mut batch = BatchBuilder::new(Compression::None)
        .transactional(true)
        .producer(producer);
    batch
        .append(&NewRecord {
            timestamp: TIME,
            value: Some(id.as_bytes()),
            ..NewRecord::default()
        })
        .unwrap();
    let partition =
        produce::PartitionProduceData::default().with_records(Some(batch.build().unwrap()));
    let topic = produce::TopicProduceData::default()
        .with_name(text(LEDGER))
        .with_partition_data(vec![partition]);
    let request = m::ProduceRequestData::default()
        .with_acks(-1)
        .with_transactional_id(Some(text(id)))
        .with_topic_data(vec![topic]);
    let offset = eventually("a transactional write", || {
        let response = leader_of(LEDGER, address, 0).call(12, &request).unwrap();
        let result = &response.responses[0].partition_responses[0];
        (result.error_code == 0).then_some(result.base_offset)
    });
    if let Some(committed) = commit {
        let request = m::EndTxnRequestData {
            transactional_id: text(id),
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            committed,
            ..Default::default()
        };
        assert_eq!(coordinator.call(5, &request).unwrap().error_code, 0);
        read_committed(address, offset, offset + 2);
    }
}

fn read_committed(
    address: SocketAddr,
    offset: i64,
    stable_offset: i64,
) -> m::fetch_response::PartitionData {
    let topic = fetch::FetchTopic::default()
        .with_topic(text(LEDGER))
        .with_partitions(vec![
            fetch::FetchPartition::default()
                .with_fetch_offset(offset)
                .with_partition_max_bytes(1 << 20),
        ]);
    let request = m::FetchRequestData::default()
        .with_isolation_level(1)
        .with_topics(vec![topic]);
    eventually("the marker", || {
        let partition = leader_of(LEDGER, address, 0)
            .call(12, &request)
            .unwrap()
            .responses
            .pop()?
            .partitions
            .pop()?;
        (partition.last_stable_offset == stable_offset).then_some(partition)
    })
}

pub(super) fn verify(process: Process, dir: &Path, brokers: i16) {
    let address = process.address();
    // The open transaction ends here or by its timeout, depending on the archive's age.
    init(address, "open");
    for (offset, id) in [(0, "committed"), (2, "aborted"), (4, "open")] {
        let read = read_committed(address, offset, 6);
        let is_aborted = read
            .aborted_transactions
            .unwrap()
            .iter()
            .any(|it| it.first_offset == offset);
        assert_eq!(is_aborted, id != "committed", "{id}");
        assert_eq!(
            Batch::split(&read.records.unwrap())[0].values(),
            [id.as_bytes()]
        );
    }

    let mut admin = Connection::to(address);
    let quotas = admin
        .call(1, &m::DescribeClientQuotasRequestData::default())
        .unwrap();
    assert_eq!(quotas.entries.unwrap()[0].values[0].value, 1234.0);
    let users = admin
        .call(
            0,
            &m::DescribeUserScramCredentialsRequestData::default().with_users(None),
        )
        .unwrap();
    assert!(
        users
            .results
            .iter()
            .map(|it| it.user.as_str())
            .eq(["alice"])
    );
    if brokers == 1 {
        assert!(process.stop().success());
        let site = Site::standalone(&dir.join("secured"), SETTINGS);
        fs::rename(dir.join("data"), dir.join("secured/data")).unwrap();
        let process = site.start();
        let error = |topic| {
            Connection::to(process.address())
                .offset_at(topic, 0, -1)
                .unwrap()
                .0
        };
        assert_eq!(["secrets", "public"].map(error), [29, 3]);
    }
}
