//! A fenced transactional producer stays fenced when the coordinator forgets its id.

use seedlog_core::protocol::{ErrorCode, messages as m};
use seedlog_test_support::{
    broker::{Process, Site},
    features::{eventually, text},
    paths::temp_dir,
    raw::Connection,
};

type Producer = (i64, i16);

const NEW: Producer = (-1, -1);
const FENCED: Result<Producer, ErrorCode> = Err(ErrorCode::ProducerFenced);
const ID: &str = "payments";
const SETTINGS: &str = "transaction.state.log.num.partitions=1\ntransaction.state.log.replication.factor=1\n\
    transaction.state.log.min.isr=1\nseedlog.transaction.state.max.bytes=1048576\n";

fn connect(broker: &Process) -> Connection {
    let mut client = Connection::to(broker.address());
    let request = m::FindCoordinatorRequestData::default()
        .with_key(text(ID))
        .with_key_type(1);
    eventually("a coordinator", || {
        (client.call(3, &request).unwrap().error_code == 0).then_some(())
    });
    client
}

fn init(client: &mut Connection, id: &str, current: Producer) -> Result<Producer, ErrorCode> {
    let request = m::InitProducerIdRequestData::default()
        .with_transactional_id(Some(text(id)))
        .with_transaction_timeout_ms(60_000)
        .with_producer_id(current.0)
        .with_producer_epoch(current.1);
    eventually("a loaded coordinator", || {
        let response = client.call(4, &request).unwrap();
        match ErrorCode::from_code(response.error_code).unwrap() {
            ErrorCode::None => Some(Ok((response.producer_id, response.producer_epoch))),
            error => (!error.is_retriable()).then_some(Err(error)),
        }
    })
}

fn is_known(client: &mut Connection) -> bool {
    let request =
        m::DescribeTransactionsRequestData::default().with_transactional_ids(vec![text(ID)]);
    client.call(0, &request).unwrap().transaction_states[0].error_code == 0
}

/// Initializes other ids until [`ID`] is evicted.
fn evict(client: &mut Connection, round: char) {
    for other in 0..200 {
        init(client, &format!("{round}{other:030000}"), NEW).unwrap();
        if !is_known(client) {
            return;
        }
    }
    panic!("the id was not evicted");
}

#[test]
fn a_fenced_producer_stays_fenced_after_its_id_is_evicted() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), SETTINGS);
    let broker = site.start();
    let client = &mut connect(&broker);
    let [fenced, live] = [(); 2].map(|()| init(client, ID, NEW).unwrap());
    evict(client, 'a');
    assert_eq!(init(client, ID, fenced), FENCED);
    let live = init(client, ID, live).unwrap();
    assert_eq!(init(client, ID, fenced), FENCED);

    // A new coordinator cannot tell the two apart, so only a new instance gets the id.
    evict(client, 'b');
    broker.kill();
    let broker = site.start();
    let client = &mut connect(&broker);
    assert_eq!([fenced, live].map(|it| init(client, ID, it)), [FENCED; 2]);
    eventually("a warning that names the limits", || {
        let remedy = "raise transactional.id.expiration.ms or seedlog.transaction.state.max.bytes";
        site.read_log().contains(remedy).then_some(())
    });
    init(client, ID, NEW).unwrap();
}
