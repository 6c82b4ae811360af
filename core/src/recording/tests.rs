use bytes::Bytes;

use super::*;
use crate::{
    broker::{Call, Effect, Listener, Voter},
    event::Event,
    ids::{ConnectionId, NodeId, Uuid},
    planted::PlantedSet,
    protocol,
    storage::{
        Completion, DirEntry, EntryKind, FaultKind, FileId, OpId, OpResult, Owner, RangeError,
        StorageFault,
    },
    time::{Instant, Timestamp},
};

/// Written by the first release of format version 1, from [`entries`].
const FIXTURE: &[u8] = include_bytes!("version-1.rec");

const NOW: Now = Now {
    instant: Instant::from_nanos(u64::MAX),
    wall: Timestamp::from_millis(-5),
};

fn name() -> String {
    "näme".to_owned()
}

fn config() -> BrokerConfig {
    BrokerConfig {
        node_id: NodeId(-1),
        listeners: vec![Listener {
            name: name(),
            advertised_host: "h".to_owned(),
            advertised_port: 9,
            kind: protocol::Listener::Controller,
        }],
        voters: vec![Voter {
            node_id: NodeId(2),
            host: name(),
            port: 65535,
        }],
        rack: Some(name()),
        log_dirs: 1,
        properties: [("log.dirs".to_owned(), name())].into(),
        planted: PlantedSet::NONE,
    }
}

#[expect(clippy::too_many_lines, reason = "a table of cases")]
fn entries() -> Vec<Entry> {
    let now = NOW;
    let connection = ConnectionId::dialled(3);
    let fault = StorageFault {
        kind: FaultKind::Denied,
        os_code: 13,
    };
    let listing =
        [EntryKind::Dir, EntryKind::File { len: 300 }].map(|kind| DirEntry { name: name(), kind });
    let results = [
        Ok(OpResult::Done),
        Ok(OpResult::Listing(listing.into())),
        Ok(OpResult::Opened { len: 7 }),
        Ok(OpResult::Data("data".into())),
        Err(fault),
    ];
    let completions = results.map(|result| Completion {
        id: OpId {
            owner: Owner(4),
            seq: 128,
        },
        result,
    });
    let inputs = [
        Call::Connected {
            connection,
            peer: "[fe80::1%3]:80".parse().unwrap(),
            listener: 2,
        },
        Call::Dialled { connection },
        Call::Frame {
            connection,
            bytes: Bytes::from("frame"),
        },
        Call::Closed { connection },
        Call::Sent { connection },
        Call::Storage(completions[0].clone()),
        Call::StorageMany(completions.into()),
        // As the fixture has it.
        Call::RangeUnreadable {
            connection: ConnectionId(u64::MAX),
            error: RangeError {
                file: FileId(6),
                log: Owner::NOBODY,
                start: 0,
                end: 0,
                fault: Some(fault),
            },
        },
        Call::Timeout,
        Call::Stop,
    ];
    let others = [
        Call::PeerCertificate {
            connection,
            name: name(),
        },
        Call::Volume {
            total_bytes: 2,
            usable_bytes: 1,
        },
        Call::FsyncProgress { oldest_seq: 8 },
        Call::TokenKeys {
            fetched_at: now.instant,
            listener: 1,
            key_set: name(),
            verifier: None,
        },
    ];
    let identity = Identity {
        incarnation: Uuid([1; 16]),
        seed: [2; 32],
    };
    let mut entries = vec![
        Entry::Build(name()),
        Entry::Start(Box::new(config()), identity, now),
        Entry::Digest(u32::MAX),
    ];
    entries.extend(inputs.map(|call| Entry::Call(Some(now), call)));
    entries.extend(others.map(|call| Entry::Call(None, call)));
    entries.push(Entry::Panic(name()));
    entries
}

/// Returns the file, and its length after each entry.
fn write(entries: &[Entry]) -> (Vec<u8>, Vec<usize>) {
    let (mut compressor, mut file) = (Compressor::new().unwrap(), Vec::new());
    let ends = entries.iter().map(|entry| {
        let mut bytes = Vec::new();
        entry.encode(&mut bytes);
        compressor.compress(&bytes, &mut file).unwrap();
        file.len()
    });
    let ends = ends.collect();
    (file, ends)
}

fn read(file: &[u8]) -> Result<Vec<Entry>, ReadError> {
    let mut reader = Reader::new(file)?;
    std::iter::from_fn(|| reader.next_entry().transpose()).collect()
}

#[test]
fn every_entry_is_read_back() {
    for file in [&write(&entries()).0, FIXTURE] {
        assert_eq!(
            format!("{:?}", read(file).unwrap()),
            format!("{:?}", entries())
        );
    }
}

#[test]
fn a_call_keeps_its_time_exactly_if_the_broker_reads_it() {
    let connection = ConnectionId(3);
    let later = [
        Call::EndOfStream { connection },
        Call::DialFailed {
            connection,
            reason: name(),
        },
        Call::RequestsWaited { seconds: 2 },
        Call::LogLevels(vec![("root".to_owned(), "INFO".to_owned())]),
        Call::Certificates(vec![seedlog_wire::security::CertificateValidity {
            not_after_s: 2,
            not_before_s: -1,
            subject: "CN=a".to_owned(),
            is_trusted: true,
        }]),
        Call::RangeUnreadable {
            connection,
            error: RangeError {
                file: FileId(6),
                log: Owner(7),
                start: 1 << 40,
                end: 1 << 41,
                fault: None,
            },
        },
        Call::Store {
            id: 4,
            result: Ok(Bytes::new()),
        },
        Call::Schemas {
            id: 5,
            command: Box::new(crate::registry::Command::Subject(name())),
        },
    ];
    let first = entries().into_iter().filter_map(|entry| match entry {
        Entry::Call(_, call) => Some(call),
        _ => None,
    });

    for call in first.chain(later) {
        let (mut bytes, mut file) = (Vec::new(), Vec::new());
        encode_call(NOW, &call, &mut bytes);
        Compressor::new()
            .unwrap()
            .compress(&bytes, &mut file)
            .unwrap();

        let read = Reader::new(&file[..])
            .unwrap()
            .next_entry()
            .unwrap()
            .unwrap();
        let expected = Entry::Call(call.is_timed().then_some(NOW), call);
        assert_eq!(format!("{read:?}"), format!("{expected:?}"));
    }
}

#[test]
fn a_file_truncated_anywhere_has_all_its_whole_entries() {
    let (file, ends) = write(&entries());
    for len in 20..file.len() {
        assert_eq!(
            read(&file[..len]).unwrap().len(),
            ends.partition_point(|end| *end <= len),
            "{len}"
        );
    }
}

#[test]
fn an_entry_of_several_blocks_is_read_back() {
    let bytes: Bytes = (0..1_u32 << 20)
        .flat_map(|at| crc32c::crc32c(&at.to_be_bytes()).to_be_bytes())
        .collect();
    let input = Call::Frame {
        connection: ConnectionId(1),
        bytes: bytes.clone(),
    };
    let entries = read(&write(&[Entry::Call(Some(Now::default()), input)]).0).unwrap();
    assert!(
        matches!(&entries[..], [Entry::Call(_, Call::Frame { bytes: read, .. })] if *read == bytes)
    );
}

#[test]
fn every_flipped_byte_is_an_error() {
    let file = write(&entries()).0;
    for at in 0..file.len() {
        let mut file = file.clone();
        file[at] ^= 0x10;
        let error = read(&file).unwrap_err();
        assert!(
            matches!(
                (at, &error),
                (..18, ReadError::Foreign)
                    | (18..20, ReadError::Version(_))
                    | (20.., ReadError::Corrupt(_))
            ),
            "{at}: {error}"
        );
    }
}

#[test]
fn a_claimed_size_is_not_allocated() {
    let list = [0, 0, 0, 9, 4, 0, 0, 6, 0xff, 0xff, 0xff, 0xff, 0x7f];
    for (entry, expected) in [
        (&[0xff; 4][..], "limit of 256 MiB"),
        (&list, "an entry is invalid"),
    ] {
        let mut file = Vec::new();
        Compressor::new()
            .unwrap()
            .compress(entry, &mut file)
            .unwrap();
        assert!(read(&file).unwrap_err().to_string().contains(expected));
    }
}

#[test]
fn the_digest_covers_content_and_order_but_no_event() {
    let send = |text: &'static str| Effect::Send {
        connection: ConnectionId(1),
        frame: Bytes::from(text).into(),
    };
    let digest = |outputs: &[Effect]| {
        let mut digest = Digest::default();
        outputs.iter().for_each(|output| digest.add_effect(output));
        digest.value()
    };
    let both = digest(&[send("a"), send("b")]);
    assert_eq!(
        both,
        digest(&[send("a"), Effect::Event(Event::Ready), send("b")])
    );
    assert!(
        [
            digest(&[send("b"), send("a")]),
            digest(&[send("ab")]),
            digest(&[send("a"), send("c")])
        ]
        .iter()
        .all(|other| *other != both)
    );
}
