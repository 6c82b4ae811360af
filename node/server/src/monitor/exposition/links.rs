//! The metrics of cluster links. A partition's come from its leader, and an unknown value has no sample.

use std::fmt;

use seedlog_core::protocol::private::linking::{LinkStatus, MirrorStatus};

use super::Writer;

impl Writer<'_> {
    pub(super) fn links(&mut self, links: &[LinkStatus]) -> fmt::Result {
        if links.is_empty() {
            return Ok(());
        }
        let partitions = || {
            links.iter().flat_map(|link| {
                link.partitions.iter().map(|it| {
                    (
                        (
                            [("link", &*link.name), ("topic", &*it.topic)],
                            [("partition", it.partition)],
                        ),
                        it,
                    )
                })
            })
        };
        let states = partitions().map(|(labels, it)| {
            (
                (
                    labels,
                    [
                        ("state", it.state.name()),
                        ("cause", it.failure.map_or("", |it| it.kind.name())),
                    ],
                ),
                1,
            )
        });
        self.gauges(
            "mirror_state",
            "The state of a mirror partition, and the cause of its failure",
            states,
        )?;
        let each = |value: fn(&MirrorStatus) -> Option<i64>| {
            partitions().filter_map(move |(labels, it)| Some((labels, value(it)?)))
        };
        self.gauges(
            "mirror_source_end_offset",
            "The source's high watermark",
            each(|it| it.source_end),
        )?;
        self.gauges(
            "mirror_lag",
            "The source's offsets that are not committed here",
            each(MirrorStatus::lag),
        )?;
        self.gauges(
            "mirror_behind_seconds",
            "The time since the mirror had all of the source's records",
            each(|it| Some(it.leader.as_ref()?.behind_ms? / 1_000)),
        )?;
        self.gauges(
            "mirror_skipped_offsets",
            "The offsets that the source deleted before they were mirrored",
            each(|it| Some(it.skipped.map_or(0, |it| it.total))),
        )?;
        let running = links.iter().filter(|it| !it.phase.is_stopped());
        let ages = running
            .filter_map(|it| Some(([("link", &*it.name)], it.sync?.offsets_age_ms? / 1_000)));
        self.gauges(
            "link_group_offsets_age_seconds",
            "The time since the mirrored group offsets were read",
            ages,
        )
    }
}
