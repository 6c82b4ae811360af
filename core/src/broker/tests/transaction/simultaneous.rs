//! Several transactions that end in the same turn.

use super::*;

#[test]
fn transactions_that_time_out_together_all_get_their_markers() {
    let mut host = broker();
    let names = ["a", "b", "c"];
    for name in names {
        let producer = host.init(name);
        host.write(V2, producer, 0).unwrap();
    }
    host.wait(TIMEOUT_MS);
    for name in names {
        assert_eq!(host.state(name).unwrap(), "CompleteAbort", "{name}");
    }
    let (batches, stable, mut aborted) = host.read(0);
    aborted.sort_unstable();
    assert_eq!((batches.len(), stable, aborted), (6, 6, vec![0, 1, 2]));
}
