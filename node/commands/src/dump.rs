//! `seedlog dump`: the batches and records of a segment file. It holds one of its batches at a time, and those that only the journal has.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{self, BufReader, BufWriter, Read, Write},
    path::{Path, PathBuf},
};

use seedlog_core::{
    RecordField,
    batch::{
        BatchIter, BatchView, CompressionType, HEADER_SIZE, Records, batch_size,
        control::ControlRecordType,
    },
    decode_internal_record,
    logdir::files::META_PROPERTIES,
};
use seedlog_server::files::DirLock;
use serde_json::{Value, json};

use super::{
    bootstrap::CommandError,
    inputs, json,
    output::{escaped, print_error, print_note},
    recover::journal::{self, Unwritten},
};

/// As stored, and again after decompression.
const BATCH_BYTES_MAX: usize = 256 << 20;

#[derive(Debug, clap::Args)]
pub struct DumpArgs {
    /// A segment's .log file, or a partition's directory
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Print the records of each batch too
    #[arg(long)]
    records: bool,
    /// Print one JSON object per batch and per record
    #[arg(long)]
    json: bool,
}

pub fn run(args: &DumpArgs) -> Result<(), CommandError> {
    let mut out = BufWriter::new(io::stdout().lock());
    let mut problems = 0_u64;
    let mut files = Vec::new();
    for path in &args.files {
        match inputs::files(path, "log") {
            Ok(found) => files.extend(found),
            Err(error) => {
                problems += 1;
                print_error(format_args!("{}: {error}", path.display()));
            }
        }
    }
    let unwritten = unwritten(&files, &mut problems);
    for path in &files {
        let unwritten = path.canonicalize().ok().and_then(|it| unwritten.get(&it));
        let mut report = |problem: &dyn std::fmt::Display| {
            problems += 1;
            print_error(format_args!("{}: {problem}", path.display()));
        };
        match dump(args, path, unwritten, &mut out, &mut report) {
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => report(&error),
            other => other?,
        }
        out.flush()?;
    }
    match problems {
        0 => Ok(()),
        _ => Err(CommandError::Message(
            format!("problems found: {problems}").into(),
        )),
    }
}

/// Returns the acknowledged batches that only the journals of these segments' log directories have, by canonical path.
fn unwritten(files: &[PathBuf], problems: &mut u64) -> BTreeMap<PathBuf, Unwritten> {
    let files = BTreeSet::from_iter(files.iter().filter_map(|it| it.canonicalize().ok()));
    let roots = BTreeSet::from_iter(files.iter().filter_map(|it| it.parent()?.parent()));
    let mut all = BTreeMap::new();
    for root in roots {
        if !root.join(META_PROPERTIES).is_file() {
            continue;
        }
        let Err(error) = journal::unwritten(root, |path| files.contains(path), &mut all) else {
            continue;
        };

        // A busy broker overwrites its journal while it is read. That is no fault of the files.
        if DirLock::is_held_elsewhere(root) {
            print_note("A broker is running, so the batches of the last second may be missing.");
        } else {
            *problems += 1;
            print_error(format_args!("{error}; the newest batches may be missing"));
        }
    }
    all
}

/// Fails where the next batch cannot be found. A batch that is merely corrupt goes to `report`.
fn dump(
    args: &DumpArgs,
    path: &Path,
    unwritten: Option<&Unwritten>,
    out: &mut impl Write,
    report: &mut impl FnMut(&dyn std::fmt::Display),
) -> io::Result<()> {
    let file = File::open(path)?;
    // A running broker may have written or truncated the segment since its journal was read.
    let file_len = file.metadata()?.len();
    let unwritten = unwritten.filter(|it| it.position == file_len);
    let (len, rest) = unwritten.map_or((u64::MAX, &[][..]), |it| (it.position, &it.bytes));
    let mut file = BufReader::new(file.take(len).chain(rest));
    let topic = topic_of(path).unwrap_or_default();
    let (mut bytes, mut position) = (Vec::new(), 0);
    loop {
        bytes.clear();
        file.by_ref()
            .take(HEADER_SIZE as u64)
            .read_to_end(&mut bytes)?;
        if let Ok(Some(size @ ..=BATCH_BYTES_MAX)) = batch_size(&bytes) {
            file.by_ref()
                .take(size.saturating_sub(HEADER_SIZE) as u64)
                .read_to_end(&mut bytes)?;
        }
        let mut batches = BatchIter::new(&bytes, position).with_size_max(BATCH_BYTES_MAX);
        let Some(batch) = batches.next().transpose().map_err(io::Error::other)? else {
            return Ok(());
        };
        let crc = batch.check_crc();
        write(args, out, "batch", &batch_fields(&batch, crc.is_ok()))?;
        match crc {
            Err(fault) => report(&fault),
            Ok(()) if args.records => {
                if let Err(problem) = write_records(args, out, &topic, &batch)? {
                    report(&format_args!("at position {position}: {problem}"));
                }
            }
            Ok(()) => {}
        }
        position = batch.end_position();
    }
}

fn topic_of(segment: &Path) -> Option<String> {
    let segment = segment.canonicalize().ok()?;
    let directory = segment.parent()?.file_name()?.to_str()?;
    Some(directory.rsplit_once('-')?.0.to_owned())
}

/// Decodes a record of an internal topic.
fn decoded(
    topic: &str,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
) -> Option<Vec<(&'static str, Value)>> {
    let fields = decode_internal_record(topic, key?, value)?
        .into_iter()
        .map(|(name, field)| match field {
            RecordField::Number(number) => (name, number.into()),
            RecordField::Text(text) => (name, text.into()),
        });
    Some(
        fields
            .chain(value.is_none().then(|| ("tombstone", true.into())))
            .collect(),
    )
}

fn batch_fields(batch: &BatchView<'_>, is_intact: bool) -> [(&'static str, Value); 14] {
    let (header, attributes) = (batch.header(), batch.header().attributes());
    [
        ("base_offset", header.base_offset().into()),
        ("last_offset", header.last_offset().into()),
        ("count", header.count().into()),
        ("position", batch.position().into()),
        ("size", batch.bytes().len().into()),
        ("leader_epoch", header.partition_leader_epoch().0.into()),
        ("max_timestamp", header.max_timestamp().into()),
        (
            "codec",
            attributes.codec().map(CompressionType::name).into(),
        ),
        ("producer_id", header.producer_id().into()),
        ("producer_epoch", header.producer_epoch().into()),
        ("base_sequence", header.base_sequence().into()),
        ("transactional", attributes.is_transactional().into()),
        ("control", attributes.is_control().into()),
        ("crc_valid", is_intact.into()),
    ]
}

/// The inner error is the batch's, the outer one the output's.
fn write_records(
    args: &DumpArgs,
    out: &mut impl Write,
    topic: &str,
    batch: &BatchView<'_>,
) -> io::Result<Result<(), String>> {
    let records = match Records::open(batch.bytes(), BATCH_BYTES_MAX) {
        Ok(records) => records,
        Err(error) => return Ok(Err(error.to_string())),
    };
    for record in &records {
        let record = match record {
            Ok(record) => record,
            Err(fault) => return Ok(Err(fault.to_string())),
        };
        let mut fields = vec![
            ("offset", record.offset.into()),
            ("timestamp", record.timestamp.into()),
        ];
        let decoded = decoded(topic, record.key, record.value)
            .filter(|_| !batch.header().attributes().is_control());
        match record.key.and_then(ControlRecordType::from_key) {
            Some(kind) if batch.header().attributes().is_control() => {
                fields.push(("control", format!("{kind:?}").into()));
            }
            _ if decoded.is_some() && !args.json => {}
            _ => fields.extend([
                ("key", json::bytes(record.key)),
                ("value", json::bytes(record.value)),
                (
                    "headers",
                    record
                        .headers
                        .map(|it| json::header(it.key, it.value))
                        .collect(),
                ),
            ]),
        }
        fields.extend(decoded.into_iter().flatten());
        write(args, out, "record", &fields)?;
    }
    Ok(Ok(()))
}

fn write(
    args: &DumpArgs,
    out: &mut impl Write,
    kind: &str,
    fields: &[(&str, Value)],
) -> io::Result<()> {
    if args.json {
        let mut document = json!({ "type": kind });
        for (name, value) in fields {
            document[name] = value.clone();
        }
        return writeln!(out, "{}", json::line(&document));
    }
    let fields: Vec<String> = fields
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    writeln!(out, "{kind:6} {}", escaped(fields.join(" ")))
}
