//! The encoding of an entry: its length in four bytes, a tag, and its fields. A number is an unsigned varint, and a text or a
//! list starts with its length.

use bytes::{Buf as _, Bytes};
use seedlog_wire::security::CertificateValidity;

use super::Entry;
use crate::{
    batch::Validator,
    broker::{BrokerConfig, Call, CheckedFrame, Identity, Listener, Voter},
    ids::{ConnectionId, NodeId, Uuid},
    planted::PlantedSet,
    protocol,
    registry::Command,
    remote::StoreError,
    storage::{
        Completion, DirEntry, EntryKind, FaultKind, FileId, OpId, OpResult, Owner, RangeError,
        StorageFault,
    },
    time::{Instant, Now, Timestamp},
};

/// Bounds the memory of one decoded entry, whose elements can be much larger than their encoding.
const ELEMENTS_MAX: usize = 1 << 22;
/// The tags of the calls whose first field is their time.
const TIMED_TAGS: [u8; 5] = [4, 5, 10, 11, 13];
const FAULT_KINDS: [FaultKind; 4] = [
    FaultKind::NotFound,
    FaultKind::NoSpace,
    FaultKind::Denied,
    FaultKind::Io,
];

impl Entry {
    /// Appends the entry to a buffer.
    pub fn encode(&self, buffer: &mut Vec<u8>) {
        Encoder::entry(buffer, |out| match self {
            Self::Build(id) => out.numbers(&[0]).bytes(id),
            Self::Start(config, identity, now) => out
                .numbers(&[1])
                .config(config)
                .bytes(identity.incarnation.0)
                .bytes(identity.seed)
                .now(*now),
            Self::Call(now, call) => out.call(now.unwrap_or_default(), call),
            Self::Digest(digest) => out.numbers(&[2, (*digest).into()]),
            Self::Panic(location) => out.numbers(&[3]).bytes(location),
        });
    }

    /// Decodes an entry without its length.
    pub(super) fn decode(bytes: Bytes, validator: &mut Validator) -> Option<Self> {
        let mut from = Decoder { bytes, elements: 0 };
        let entry = match from.number()? {
            0 => Self::Build(from.text()?),
            1 => {
                let config = Box::new(from.config()?);
                Self::Start(
                    config,
                    Identity {
                        incarnation: Uuid(from.array()?),
                        seed: from.array()?,
                    },
                    from.now()?,
                )
            }
            2 => Self::Digest(from.number()?),
            3 => Self::Panic(from.text()?),
            tag => {
                let is_timed = TIMED_TAGS.contains(&tag);
                let now = if is_timed { Some(from.now()?) } else { None };
                Self::Call(now, from.call(tag, validator)?)
            }
        };
        from.bytes.is_empty().then_some(entry)
    }
}

/// Appends a call as an [`Entry::Call`], without taking it from the driver.
pub fn encode_call(now: Now, call: &Call, buffer: &mut Vec<u8>) {
    Encoder::entry(buffer, |out| out.call(now, call));
}

struct Encoder<'a>(&'a mut Vec<u8>);

impl<'a> Encoder<'a> {
    fn entry(buffer: &'a mut Vec<u8>, fields: impl FnOnce(Self) -> Self) {
        let start = buffer.len();
        buffer.extend([0; 4]);
        let buffer = fields(Self(buffer)).0;
        let len = u32::try_from(buffer.len() - start - 4).unwrap_or(u32::MAX);
        buffer[start..start + 4].copy_from_slice(&len.to_be_bytes());
    }

    fn numbers(self, numbers: &[u64]) -> Self {
        for mut number in numbers.iter().copied() {
            while number >= 0x80 {
                self.0.push(number as u8 | 0x80);
                number >>= 7;
            }
            self.0.push(number as u8);
        }
        self
    }

    fn bytes(self, bytes: impl AsRef<[u8]>) -> Self {
        let out = self.numbers(&[bytes.as_ref().len() as u64]);
        out.0.extend_from_slice(bytes.as_ref());
        out
    }

    fn list<T>(
        self,
        items: impl ExactSizeIterator<Item = T>,
        item: impl Fn(Self, T) -> Self,
    ) -> Self {
        let out = self.numbers(&[items.len() as u64]);
        items.fold(out, item)
    }

    fn now(self, now: Now) -> Self {
        self.numbers(&[now.instant.as_nanos(), now.wall.as_millis().cast_unsigned()])
    }

    fn config(self, config: &BrokerConfig) -> Self {
        self.numbers(&[config.node_id.0.cast_unsigned().into()])
            .list(config.listeners.iter(), |out, it| {
                out.bytes(&it.name)
                    .bytes(&it.advertised_host)
                    .numbers(&[it.advertised_port.into(), it.is_controller().into()])
            })
            .list(config.voters.iter(), |out, it| {
                out.numbers(&[it.node_id.0.cast_unsigned().into()])
                    .bytes(&it.host)
                    .numbers(&[it.port.into()])
            })
            .list(config.rack.iter(), Self::bytes)
            .numbers(&[config.log_dirs.into()])
            .list(config.properties.iter(), |out, (name, value)| {
                out.bytes(name).bytes(value)
            })
    }

    /// The match has no wildcard, so a new call does not compile until it has an encoding.
    #[deny(clippy::wildcard_enum_match_arm)]
    fn call(self, now: Now, call: &Call) -> Self {
        match call {
            Call::Connected {
                connection,
                peer,
                listener,
            } => self
                .input(now, &[0, connection.0])
                .bytes(peer.to_string())
                .numbers(&[(*listener).into()]),
            Call::Dialled { connection } => self.input(now, &[1, connection.0]),
            Call::Frame { connection, bytes } => self.input(now, &[2, connection.0]).bytes(bytes),
            Call::Closed { connection } => self.input(now, &[3, connection.0]),
            Call::Sent { connection } => self.input(now, &[4, connection.0]),
            Call::Storage(completion) => self.input(now, &[5]).completion(completion),
            Call::StorageMany(completions) => self
                .input(now, &[6])
                .list(completions.iter(), Self::completion),
            Call::RangeUnreadable { connection, error } => {
                self.input(now, &[10, connection.0]).range_error(error)
            }
            Call::Timeout => self.input(now, &[8]),
            Call::Stop => self.input(now, &[9]),

            // A replay checks the batches again, within the same budget.
            Call::CheckedFrame { connection, frame } => self
                .timed(5, now)
                .numbers(&[connection.0, frame.budget() as u64])
                .bytes(frame.frame()),
            Call::PeerCertificate { connection, name } => {
                self.numbers(&[6, connection.0]).bytes(name)
            }
            Call::Volume {
                total_bytes,
                usable_bytes,
            } => self.numbers(&[7, *total_bytes, *usable_bytes]),
            Call::FsyncProgress { oldest_seq } => self.numbers(&[8, *oldest_seq]),
            Call::TokenKeys {
                fetched_at,
                listener,
                key_set,
                verifier: _,
            } => self
                .numbers(&[9, fetched_at.as_nanos(), *listener as u64])
                .bytes(key_set),
            Call::Store { id, result } => {
                let out = self.timed(10, now).numbers(&[*id]);
                match result {
                    Ok(bytes) => out.numbers(&[0]).bytes(bytes),
                    Err(StoreError::Missing) => out.numbers(&[1]),
                    Err(StoreError::Failed(text)) => out.numbers(&[2]).bytes(text),
                }
            }
            Call::Schemas { id, command } => {
                self.timed(11, now).numbers(&[*id]).bytes(command.encode())
            }
            Call::DialFailed { connection, reason } => {
                self.numbers(&[12, connection.0]).bytes(reason)
            }
            Call::EndOfStream { connection } => self.timed(13, now).numbers(&[connection.0]),
            Call::RequestsWaited { seconds } => self.numbers(&[14, *seconds]),
            Call::LogLevels(levels) => self
                .numbers(&[15])
                .list(levels.iter(), |out, (name, level)| {
                    out.bytes(name).bytes(level)
                }),
            Call::Certificates(all) => self.numbers(&[16]).list(all.iter(), |out, it| {
                let [end, start] = [it.not_after_s, it.not_before_s].map(i64::cast_unsigned);
                out.numbers(&[end, start, it.is_trusted.into()])
                    .bytes(&it.subject)
            }),
        }
    }

    fn timed(self, tag: u8, now: Now) -> Self {
        debug_assert!(TIMED_TAGS.contains(&tag));
        self.numbers(&[tag.into()]).now(now)
    }

    /// Ten calls share tag 4, and have a second tag behind the time.
    fn input(self, now: Now, numbers: &[u64]) -> Self {
        self.timed(4, now).numbers(numbers)
    }

    fn completion(self, completion: &Completion) -> Self {
        let out = self.numbers(&[completion.id.owner.0.into(), completion.id.seq]);
        match &completion.result {
            Ok(OpResult::Done) => out.numbers(&[0]),
            Ok(OpResult::Listing(entries)) => {
                out.numbers(&[1])
                    .list(entries.iter(), |out, entry| match entry.kind {
                        EntryKind::Dir => out.bytes(&entry.name).numbers(&[0]),
                        EntryKind::File { len } => out.bytes(&entry.name).numbers(&[1, len]),
                    })
            }
            Ok(OpResult::Opened { len }) => out.numbers(&[2, *len]),
            Ok(OpResult::Data(bytes)) => out.numbers(&[3]).bytes(bytes),
            Err(fault) => out.numbers(&[4]).fault(*fault),
        }
    }

    fn range_error(self, error: &RangeError) -> Self {
        self.numbers(&[error.file.0, error.log.0.into()])
            .numbers(&[error.start, error.end].map(i64::cast_unsigned))
            .list(error.fault.into_iter(), Self::fault)
    }

    fn fault(self, fault: StorageFault) -> Self {
        let kind = FAULT_KINDS
            .iter()
            .position(|kind| *kind == fault.kind)
            .expect("every kind is listed");
        self.numbers(&[kind as u64, fault.os_code.cast_unsigned().into()])
    }
}

struct Decoder {
    bytes: Bytes,
    elements: usize,
}

impl Decoder {
    fn number<T: TryFrom<u64>>(&mut self) -> Option<T> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.bytes.try_get_u8().ok()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return number.try_into().ok();
            }
        }
        None
    }

    fn bytes(&mut self) -> Option<Bytes> {
        let len = self.number()?;
        (len <= self.bytes.len()).then(|| self.bytes.split_to(len))
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.bytes()?[..].try_into().ok()
    }

    fn text(&mut self) -> Option<String> {
        str::from_utf8(&self.bytes()?).ok().map(str::to_owned)
    }

    fn list<T, C: FromIterator<T>>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<C> {
        let len: usize = self.number()?;
        self.elements = self
            .elements
            .checked_add(len)
            .filter(|total| *total <= ELEMENTS_MAX)?;
        (0..len).map(|_| item(self)).collect()
    }

    fn signed(&mut self) -> Option<i32> {
        self.number().map(u32::cast_signed)
    }

    fn connection(&mut self) -> Option<ConnectionId> {
        self.number().map(ConnectionId)
    }

    fn now(&mut self) -> Option<Now> {
        Some(Now {
            instant: Instant::from_nanos(self.number()?),
            wall: Timestamp::from_millis(self.number::<u64>()?.cast_signed()),
        })
    }

    fn config(&mut self) -> Option<BrokerConfig> {
        let kinds = [protocol::Listener::Broker, protocol::Listener::Controller];
        Some(BrokerConfig {
            node_id: NodeId(self.signed()?),
            listeners: self.list(|from| {
                Some(Listener {
                    name: from.text()?,
                    advertised_host: from.text()?,
                    advertised_port: from.number()?,
                    kind: *kinds.get(from.number::<usize>()?)?,
                })
            })?,
            voters: self.list(|from| {
                Some(Voter {
                    node_id: NodeId(from.signed()?),
                    host: from.text()?,
                    port: from.number()?,
                })
            })?,
            rack: self.list::<_, Vec<_>>(Self::text)?.pop(),
            log_dirs: self.number()?,
            properties: self.list(|from| Some((from.text()?, from.text()?)))?,
            planted: PlantedSet::NONE,
        })
    }

    fn call(&mut self, tag: u8, validator: &mut Validator) -> Option<Call> {
        Some(match tag {
            4 => self.input()?,
            5 => {
                let connection = self.connection()?;
                let budget = self.number()?;
                let mut frame = Box::new(CheckedFrame::decode_all(&self.bytes()?)?);
                frame.prevalidate(validator, budget);
                Call::CheckedFrame { connection, frame }
            }
            6 => Call::PeerCertificate {
                connection: self.connection()?,
                name: self.text()?,
            },
            7 => Call::Volume {
                total_bytes: self.number()?,
                usable_bytes: self.number()?,
            },
            8 => Call::FsyncProgress {
                oldest_seq: self.number()?,
            },
            9 => Call::TokenKeys {
                fetched_at: Instant::from_nanos(self.number()?),
                listener: self.number()?,
                key_set: self.text()?,
                verifier: None,
            },
            10 => Call::Store {
                id: self.number()?,
                result: match self.number::<u8>()? {
                    0 => Ok(self.bytes()?),
                    1 => Err(StoreError::Missing),
                    2 => Err(StoreError::Failed(self.text()?)),
                    _ => return None,
                },
            },
            11 => Call::Schemas {
                id: self.number()?,
                command: Box::new(Command::decode(&self.bytes()?)?),
            },
            12 => Call::DialFailed {
                connection: self.connection()?,
                reason: self.text()?,
            },
            13 => Call::EndOfStream {
                connection: self.connection()?,
            },
            14 => Call::RequestsWaited {
                seconds: self.number()?,
            },
            15 => Call::LogLevels(self.list(|it| Some((it.text()?, it.text()?)))?),
            16 => Call::Certificates(self.list(|it| {
                Some(CertificateValidity {
                    not_after_s: it.number::<u64>()?.cast_signed(),
                    not_before_s: it.number::<u64>()?.cast_signed(),
                    is_trusted: it.number::<u8>()? == 1,
                    subject: it.text()?,
                })
            })?),
            _ => return None,
        })
    }

    fn input(&mut self) -> Option<Call> {
        Some(match self.number::<u8>()? {
            0 => Call::Connected {
                connection: self.connection()?,
                peer: self.text()?.parse().ok()?,
                listener: self.number()?,
            },
            1 => Call::Dialled {
                connection: self.connection()?,
            },
            2 => Call::Frame {
                connection: self.connection()?,
                bytes: self.bytes()?,
            },
            3 => Call::Closed {
                connection: self.connection()?,
            },
            4 => Call::Sent {
                connection: self.connection()?,
            },
            5 => Call::Storage(self.completion()?),
            6 => Call::StorageMany(self.list(Self::completion)?),
            // Recordings of 0.4.0 name neither the connection nor the batches.
            7 => Call::RangeUnreadable {
                connection: ConnectionId(u64::MAX),
                error: RangeError {
                    file: FileId(self.number()?),
                    log: Owner::NOBODY,
                    start: 0,
                    end: 0,
                    fault: Some(self.fault()?),
                },
            },
            8 => Call::Timeout,
            9 => Call::Stop,
            10 => Call::RangeUnreadable {
                connection: self.connection()?,
                error: self.range_error()?,
            },
            _ => return None,
        })
    }

    fn completion(&mut self) -> Option<Completion> {
        let id = OpId {
            owner: Owner(self.number()?),
            seq: self.number()?,
        };
        let result = match self.number::<u8>()? {
            0 => Ok(OpResult::Done),
            1 => Ok(OpResult::Listing(self.list(Self::dir_entry)?)),
            2 => Ok(OpResult::Opened {
                len: self.number()?,
            }),
            3 => Ok(OpResult::Data(self.bytes()?)),
            4 => Err(self.fault()?),
            _ => return None,
        };
        Some(Completion { id, result })
    }

    fn dir_entry(&mut self) -> Option<DirEntry> {
        let name = self.text()?;
        let kind = match self.number::<u8>()? {
            0 => EntryKind::Dir,
            1 => EntryKind::File {
                len: self.number()?,
            },
            _ => return None,
        };
        Some(DirEntry { name, kind })
    }

    fn range_error(&mut self) -> Option<RangeError> {
        Some(RangeError {
            file: FileId(self.number()?),
            log: Owner(self.number()?),
            start: self.number::<u64>()?.cast_signed(),
            end: self.number::<u64>()?.cast_signed(),
            fault: self.list::<_, Vec<_>>(Self::fault)?.pop(),
        })
    }

    fn fault(&mut self) -> Option<StorageFault> {
        Some(StorageFault {
            kind: *FAULT_KINDS.get(self.number::<usize>()?)?,
            os_code: self.signed()?,
        })
    }
}
