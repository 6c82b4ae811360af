//! Finds the records that overtook an earlier one of their key, and why they did.

use std::collections::BTreeMap;

use seedlog_core::protocol::ErrorCode;

use super::{
    Blame, Cause, Evidence, Finding, Id, Position, Positions, Producer, Story, Write, finding,
};

/// Two records of a key, each with its place in the output.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Overtaking<'a> {
    pub(crate) earlier: (Id, Position<'a>),
    pub(crate) later: (Id, Position<'a>),
}

/// A key's input must be a subsequence of an output partition, so a replay after a crash is in order.
pub(super) fn judge(
    evidence: &Evidence<'_>,
    input: &Positions<'_>,
    output: &Positions<'_>,
    blame: &Blame<'_>,
    findings: &mut Vec<Finding>,
) -> Result<(), String> {
    let (mut violations, mut has_compared) = (BTreeMap::<Cause, Vec<_>>::new(), false);
    for (source, log) in evidence.logs_of(evidence.inputs) {
        // By key and output topic.
        let mut last: BTreeMap<(u64, &str), (Id, Position<'_>)> = BTreeMap::new();
        for (offset, content) in log.committed() {
            let Some((key, id)) = content.key_hash.zip(content.ids.first()) else {
                continue;
            };
            // A producer's retry may have fed it twice.
            let is_retry = input[id].iter().any(|it| it.0 == source && it.1 < offset);
            let outputs = output
                .get(id)
                .filter(|_| !is_retry)
                .map_or(&[][..], Vec::as_slice);

            for occurrences in outputs.chunk_by(|a, b| a.0.topic == b.0.topic) {
                let stream = (key, &*occurrences[0].0.topic);
                let earlier = last.get(&stream).copied();
                has_compared |= earlier.is_some();
                let is_behind = |it: &&Position<'_>| {
                    earlier.is_none_or(|(_, before)| it.0 == before.0 && it.1 >= before.1)
                };
                if let Some(position) = occurrences.iter().find(is_behind) {
                    last.insert(stream, (*id, *position));
                } else if let Some(earlier) = earlier {
                    let later = (*id, occurrences[occurrences.len() - 1]);
                    let pair = Overtaking { earlier, later };
                    violations
                        .entry(cause(evidence, blame, pair))
                        .or_default()
                        .push(pair);
                }
            }
        }
    }

    for (cause, pairs) in violations {
        let what = "out of order among the records of their key";
        findings.extend(finding(cause, &pairs, "input", what, |it| {
            Story::of_overtaking(evidence, *it)
        }));
    }
    has_compared.then_some(()).ok_or_else(|| {
        "no input key reached the output twice, so its order is untested; lower --keys".to_owned()
    })
}

fn cause(
    evidence: &Evidence<'_>,
    blame: &Blame<'_>,
    Overtaking { earlier, later }: Overtaking<'_>,
) -> Cause {
    if earlier.1.0 != later.1.0 {
        return Cause::OrderAcrossPartitions;
    }
    let process = |it: &Write| (it.instance, evidence.history.started(it.instance, it.at));
    let stored = |(id, (partition, offset)): (Id, Position<'_>)| {
        let mut attempts = blame.attempts(id).iter().copied();
        attempts.find(|it| it.partition == *partition && it.acknowledged == Some(offset))
    };
    let (Some(overtaken), Some(overtaker)) = (stored(earlier), stored(later)) else {
        return Cause::OrderUnexplained;
    };
    if process(overtaken) != process(overtaker) {
        return Cause::OrderUnexplained;
    }

    // The process may have sent them in order, and had the first fail. A retry keeps the order within one request.
    let first = |id: Id| {
        blame
            .attempts(id)
            .iter()
            .find(|it| process(it) == process(overtaken))
    };
    let failed = first(earlier.0).filter(|it| {
        let was_ahead = first(later.0).is_some_and(|other| {
            it.at < other.at || it.at == other.at && overtaker.at < overtaken.at
        });
        was_ahead && it.acknowledged.is_none()
    });
    match failed {
        None => Cause::Order,
        // No client library repeats this request.
        Some(it) if it.error == Some(ErrorCode::InvalidRecord.code()) => Cause::OrderAfterResend,
        Some(it) if it.producer == Producer::Plain => Cause::OrderAfterRetry,
        Some(_) => Cause::OrderDespiteIdempotence,
    }
}
