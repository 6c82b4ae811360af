//! The committed remote segments of one partition. All but the latest are packed, so that years of them fit in memory.

use std::sync::Arc;

use bytes::Bytes;

use crate::{
    batch::varint,
    controller::records::{Record, RemoteLogV1, RemoteSegmentV1, RemoteSegmentsV1},
    ids::{Epoch, Offset, TopicIdPartition},
};

/// Keeps a page within the size of a record.
const PAGE_SEGMENTS_MAX: usize = 3000;

/// One partition's remote log. Within a generation, its start and end only rise, and an offset never changes its segment.
///
/// Its segments are in offset order. A gap follows a loss that an operator accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Manifest {
    generation: u32,
    start: Offset,
    /// Shared between copies, so that a commit copies only the tail.
    pages: Option<Arc<Vec<Page>>>,
    tail: Vec<RemoteSegmentV1>,
    len: usize,
    bytes: u64,
}

impl Manifest {
    pub(crate) const EMPTY: &Self = &Self {
        generation: 0,
        start: 0,
        pages: None,
        tail: Vec::new(),
        len: 0,
        bytes: 0,
    };

    pub(crate) const fn generation(&self) -> u32 {
        self.generation
    }

    pub(crate) const fn start(&self) -> Offset {
        self.start
    }

    /// Returns the offset from which records await their upload.
    pub(crate) fn end(&self) -> Offset {
        self.last().map_or(self.start, |last| last.end)
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn last(&self) -> Option<RemoteSegmentV1> {
        self.tail.last().copied()
    }

    fn pages(&self) -> &[Page] {
        self.pages.as_deref().map_or(&[], |it| it)
    }

    pub(crate) fn segments(&self) -> impl Iterator<Item = RemoteSegmentV1> {
        self.segments_from(Offset::MIN)
    }

    /// Returns the segments that end above `offset`.
    pub(crate) fn segments_from(&self, offset: Offset) -> impl Iterator<Item = RemoteSegmentV1> {
        self.matching(offset, |_| true)
    }

    /// Returns those of them that meet a lower bound on their epoch or timestamp. Only pages with such a segment are unpacked.
    pub(crate) fn matching(
        &self,
        offset: Offset,
        meets: impl Fn(&RemoteSegmentV1) -> bool + Copy,
    ) -> impl Iterator<Item = RemoteSegmentV1> {
        let pages = &self.pages()[self.pages().partition_point(|it| it.bounds.end <= offset)..];
        let tail = &self.tail[self.tail.partition_point(|it| it.end <= offset)..];
        let packed = pages
            .iter()
            .filter(move |it| meets(&it.bounds))
            .flat_map(|it| unpack(&it.packed));
        packed
            .chain(tail.iter().copied())
            .filter(move |it| it.end > offset && meets(it))
    }

    /// Returns the last epoch up to `epoch` that has a segment.
    pub(crate) fn floor_epoch(&self, epoch: Epoch) -> Option<Epoch> {
        let page = self.pages().iter().rfind(|it| it.bounds.epoch <= epoch);
        let epochs = self
            .segments_from(page.map_or(Offset::MIN, |it| it.bounds.base))
            .map(|it| it.epoch);
        epochs.take_while(|it| *it <= epoch).last()
    }

    /// Returns the largest timestamp of the segments that start below `end`.
    pub(crate) fn max_timestamp(&self, end: Offset) -> Option<i64> {
        let whole = &self.pages()[..self.pages().partition_point(|it| it.bounds.base < end)];
        let rest = self.segments_from(whole.last().map_or(Offset::MIN, |it| it.bounds.end));
        let all = whole
            .iter()
            .map(|it| it.bounds)
            .chain(rest.take_while(|it| it.base < end));
        all.map(|it| it.max_timestamp).max()
    }

    pub(crate) fn accepts(&self, segment: &RemoteSegmentV1) -> bool {
        let extends = self
            .last()
            .is_some_and(|last| last.is_named(segment.base, segment.attempt));
        segment.end > segment.base.max(self.end()) && (extends || segment.base >= self.end())
    }

    /// Returns a record that changes nothing.
    pub(crate) const fn header(
        &self,
        TopicIdPartition {
            topic_id,
            partition: partition_id,
        }: TopicIdPartition,
    ) -> RemoteLogV1 {
        RemoteLogV1 {
            topic_id,
            partition_id,
            generation: self.generation,
            segment: None,
            start: self.start,
        }
    }

    /// Emits the records that add the segments to the [`Self::header`].
    pub(crate) fn for_each_record(
        &self,
        partition: TopicIdPartition,
        is_packed: bool,
        emit: &mut dyn FnMut(Record),
    ) {
        let (
            TopicIdPartition {
                topic_id,
                partition: partition_id,
            },
            mut from,
        ) = (partition, Offset::MIN);
        for page in self.pages().iter().filter(|_| is_packed) {
            emit(
                RemoteSegmentsV1 {
                    topic_id,
                    partition_id,
                    packed: page.packed.clone(),
                }
                .into(),
            );
            from = page.bounds.end;
        }
        for segment in self.segments_from(from).map(Some) {
            emit(
                RemoteLogV1 {
                    segment,
                    ..self.header(partition)
                }
                .into(),
            );
        }
    }

    pub(crate) fn apply(&mut self, record: &RemoteLogV1) {
        if record.generation > self.generation {
            *self = Self {
                generation: record.generation,
                start: self.start,
                ..Self::default()
            };
        }
        if let Some(segment) = record.segment {
            if let Some(last) = self
                .tail
                .pop_if(|last| last.is_named(segment.base, segment.attempt))
            {
                (self.len, self.bytes) = (self.len - 1, self.bytes - last.bytes);
            } else if begins_page(segment.base) || self.tail.len() == PAGE_SEGMENTS_MAX {
                let full = std::mem::take(&mut self.tail);
                self.pages_mut(|it| it.extend(Page::new(pack(full))));
            }
            (self.len, self.bytes) = (self.len + 1, self.bytes + segment.bytes);
            self.tail.push(segment);
        }
        if record.start > self.start || record.segment.is_some_and(|it| it.end <= self.start) {
            self.start = self.start.max(record.start);
            self.drop_expired();
        }
    }

    /// Adds a page. Records for the tail follow.
    pub(crate) fn apply_packed(&mut self, record: &RemoteSegmentsV1) {
        if let Some(page) = Page::new(record.packed.clone()) {
            (self.len, self.bytes) = (self.len + page.len, self.bytes + page.bounds.bytes);
            self.pages_mut(|it| it.push(page));
        }
    }

    fn drop_expired(&mut self) {
        let start = self.start;
        let expired = self.segments().take_while(|it| it.end <= start);
        (self.len, self.bytes) = expired.fold((self.len, self.bytes), |(len, bytes), it| {
            (len - 1, bytes - it.bytes)
        });
        self.tail.retain(|it| it.end > start);
        self.pages_mut(|pages| {
            pages.retain(|it| it.bounds.end > start);
            if let Some(first) = pages.first_mut() {
                *first = Page::new(pack(unpack(&first.packed).filter(|it| it.end > start)))
                    .expect("its last segment is left");
            }
        });
    }

    fn pages_mut(&mut self, change: impl FnOnce(&mut Vec<Page>)) {
        change(Arc::make_mut(self.pages.get_or_insert_default()));
        self.pages.take_if(|it| it.is_empty());
    }
}

/// True for one base offset in 128. Equal manifests thus have equal pages, whichever snapshot they began with.
fn begins_page(base: Offset) -> bool {
    crc32c::crc32c(&base.to_be_bytes()).is_multiple_of(128)
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Page {
    /// The last segment, with the size of all and their largest timestamp.
    bounds: RemoteSegmentV1,
    len: usize,
    packed: Bytes,
}

impl Page {
    fn new(packed: Bytes) -> Option<Self> {
        let mut len = 1;
        let bounds = unpack(&packed).reduce(|all, it| {
            len += 1;
            RemoteSegmentV1 {
                bytes: all.bytes.wrapping_add(it.bytes),
                max_timestamp: all.max_timestamp.max(it.max_timestamp),
                ..it
            }
        })?;
        Some(Self {
            bounds,
            len,
            packed,
        })
    }
}

/// The base, the length, the epoch, the upload epoch, the attempt, the size, the largest timestamp, and the upload's time after it.
type Fields = [i64; 8];

/// A segment usually follows the one before it, with the next attempt.
const fn predict_next(mut fields: Fields) -> Fields {
    (fields[0], fields[4]) = (fields[0].wrapping_add(fields[1]), fields[4].wrapping_add(1));
    fields
}

/// Each segment is a byte with a bit for each field that differs from its prediction, and those differences as varints.
fn pack(segments: impl IntoIterator<Item = RemoteSegmentV1>) -> Bytes {
    let (mut out, mut predicted) = (Vec::new(), Fields::default());
    for it in segments {
        let fields = [
            it.base,
            it.end.wrapping_sub(it.base),
            it.epoch.0.into(),
            it.upload_epoch.0.into(),
            it.attempt.cast_signed(),
            it.bytes.cast_signed(),
            it.max_timestamp,
            it.uploaded_ms.wrapping_sub(it.max_timestamp),
        ];
        let mask = out.len();
        out.push(0);
        for at in (0..fields.len()).filter(|at| fields[*at] != predicted[*at]) {
            out[mask] |= 1 << at;
            varint::write_i64(&mut out, fields[at].wrapping_sub(predicted[at]));
        }
        predicted = predict_next(fields);
    }
    out.into_boxed_slice().into()
}

fn unpack(mut packed: &[u8]) -> impl Iterator<Item = RemoteSegmentV1> {
    let mut fields = Fields::default();
    std::iter::from_fn(move || {
        let mut mask = *packed.split_off_first()?;
        while mask != 0 {
            let field = &mut fields[mask.trailing_zeros() as usize];
            (*field, mask) = (
                field.wrapping_add(varint::read_i64(&mut packed)?),
                mask & (mask - 1),
            );
        }
        let [
            base,
            length,
            epoch,
            upload_epoch,
            attempt,
            bytes,
            max_timestamp,
            delay,
        ] = fields;
        fields = predict_next(fields);
        Some(RemoteSegmentV1 {
            base,
            end: base.wrapping_add(length),
            epoch: Epoch(epoch.try_into().ok()?),
            upload_epoch: Epoch(upload_epoch.try_into().ok()?),
            attempt: attempt.cast_unsigned(),
            bytes: bytes.cast_unsigned(),
            max_timestamp,
            uploaded_ms: max_timestamp.wrapping_add(delay),
        })
    })
}

#[cfg(test)]
mod tests {
    use rand::{Rng, SeedableRng};

    use super::*;
    use crate::{ids::Uuid, remote::tests::index};

    #[test]
    fn packed_segments_keep_their_bytes() {
        let segments = [index(10..20, 3, 7).segment, index(20..31, 3, 8).segment];
        let bytes = [255, 20, 20, 4, 6, 14, 200, 1, 10, 2, 2, 2];
        assert_eq!(pack(segments), &bytes[..]);
        assert!(unpack(&bytes).eq(segments));
    }

    #[test]
    fn manifest_agrees_with_a_plain_list_and_with_both_of_its_snapshots() {
        let (mut rng, key) = (
            rand_chacha::ChaCha8Rng::seed_from_u64(1),
            TopicIdPartition::new(Uuid::ZERO, 0),
        );
        let (mut manifest, mut list) = (Manifest::default(), Vec::<RemoteSegmentV1>::new());
        for round in 0..1500 {
            let (random, end) = (rng.next_u64(), manifest.end());
            let new = RemoteSegmentV1 {
                epoch: Epoch(round / 100 * 2),
                max_timestamp: rng.next_u64().cast_signed(),
                ..index(end + i64::from(random % 9 == 0)..0, round, random).segment
            };
            let segment = RemoteSegmentV1 {
                end: end + 9,
                ..list.pop_if(|_| random % 5 == 0).unwrap_or(new)
            };
            let start = i64::from(round) * 3;
            manifest.apply(&RemoteLogV1 {
                segment: Some(segment),
                start,
                ..manifest.header(key)
            });
            list.push(segment);
            list.retain(|it| it.end > start);
            let (at, epoch) = (
                i64::from(rng.next_u32()) % segment.end,
                Epoch((random % 32) as i32),
            );
            let is_new = |it: &RemoteSegmentV1| it.max_timestamp > i64::MAX / 100 * 99;
            assert!(
                manifest
                    .matching(at, is_new)
                    .eq(list.iter().copied().filter(|it| it.end > at && is_new(it)))
            );
            assert_eq!(
                manifest.floor_epoch(epoch),
                list.iter().map(|it| it.epoch).rfind(|it| *it <= epoch)
            );
            assert_eq!(
                manifest.max_timestamp(at),
                list.iter()
                    .filter(|it| it.base < at)
                    .map(|it| it.max_timestamp)
                    .max()
            );
            assert_eq!(
                (manifest.len(), manifest.bytes()),
                (list.len(), 100 * list.len() as u64)
            );
        }
        assert!(manifest.pages().len() > 2 && manifest.segments().eq(list));
        for is_packed in [false, true] {
            let mut loaded = Manifest::default();
            loaded.apply(&manifest.header(key));
            manifest.for_each_record(key, is_packed, &mut |record| match record {
                Record::RemoteLog(it) => loaded.apply(&it),
                Record::RemoteSegments(it) => loaded.apply_packed(&it),
                _ => unreachable!(),
            });
            assert_eq!(loaded, manifest);
        }
    }
}
