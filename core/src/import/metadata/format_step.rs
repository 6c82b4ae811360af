//! Reads the snapshot in which Kafka's own `kafka-storage format` leaves its flags.

use super::{State, VOTERS_KEY};
use crate::{
    batch::{BatchIter, Records},
    client::Address,
    config::{OverrideMap, broker_keys},
    raft::VoterSet,
    security::{Scram, initial_user_entry},
};

/// Returns the settings that stand for `--initial-controllers` and `--add-scram`, or `None` if the file is corrupt or too new.
#[must_use]
pub fn format_step_settings(snapshot: &[u8]) -> Option<OverrideMap> {
    let (mut state, mut voters) = (State::default(), VoterSet::default());
    for batch in BatchIter::new(snapshot, 0).with_crc() {
        let batch = batch.ok()?;
        for record in &Records::open(batch.bytes(), snapshot.len()).ok()? {
            let record = record.ok()?;
            if !batch.header().attributes().is_control() {
                state.replay(record.value?).ok()?;
            } else if record.key == Some(VOTERS_KEY) {
                voters = VoterSet::from_record(record.value?)?;
            }
        }
    }

    let mut settings = OverrideMap::new();
    let mut append = |name: &str, entry: String| {
        let list = settings.entry(name.to_owned()).or_default();
        *list = if list.is_empty() {
            entry
        } else {
            format!("{list},{entry}")
        };
    };
    // A single voter stems from `--standalone`. Obeying that on several nodes would create several clusters.
    for voter in voters.iter().filter(|_| voters.len() > 1) {
        let endpoint = voter.endpoints.first()?;
        let address = Address::new(&endpoint.host, endpoint.port);
        append(
            broker_keys::CONTROLLER_QUORUM_VOTERS.name(),
            format!("{}@{address}", voter.id),
        );
    }
    for ((name, code), credential) in &state.credentials {
        let entry = initial_user_entry(name, Scram::from_code(*code)?, credential);
        append(broker_keys::SEEDLOG_SCRAM_INITIAL_USERS.name(), entry);
    }
    Some(settings)
}
