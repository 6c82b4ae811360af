//! The metrics of tiered storage.

use std::fmt;

use prometheus_client::metrics::counter::ConstCounter;
use seedlog_core::{
    broker::Status,
    remote::{RemoteLogStatus, StoreStatus},
};

use super::{Writer, health, labels};

impl Writer<'_> {
    pub(super) fn remote_logs(&mut self, status: &Status) -> fmt::Result {
        let tiered = health::tiered_replicas(status);
        if tiered.is_empty() {
            return Ok(());
        }
        let each = |value: fn(&RemoteLogStatus) -> i64| {
            tiered
                .iter()
                .map(move |(replica, remote)| (labels(&replica.name), value(remote)))
        };
        self.gauges(
            "log_local_start_offset",
            "The first offset on this broker's disk",
            each(|remote| remote.local_start),
        )?;
        self.gauges(
            "remote_log_bytes",
            "The size of the uploaded batches",
            each(|remote| remote.bytes.cast_signed()),
        )?;
        self.gauges(
            "remote_upload_lag_bytes",
            "The size of the batches that await their upload",
            each(|remote| remote.lag_bytes.cast_signed()),
        )?;
        self.gauges(
            "remote_upload_lag_records",
            "Committed records that await their upload",
            each(|remote| remote.lag_records.cast_signed()),
        )
    }

    pub(super) fn store(&mut self, store: Option<&StoreStatus>) -> fmt::Result {
        let Some(store) = store else {
            return Ok(());
        };
        self.gauge(
            "remote_store_up",
            "Whether the object store has no current failure",
            store.error.is_none(),
        )?;
        for (name, help, count) in [
            (
                "remote_segments",
                "Remote segments of the whole cluster",
                store.segments,
            ),
            (
                "remote_segments_limit",
                "Remote segments at which uploads wait",
                store.segments_limit,
            ),
        ] {
            self.gauge(name, help, count)?;
        }
        [
            (
                "remote_store_requests",
                "Completed requests to the object store",
                store.requests,
            ),
            (
                "remote_store_failures",
                "Failed requests to the object store",
                store.failed_requests,
            ),
            (
                "remote_store_uploaded_bytes",
                "Bytes written to the object store",
                store.uploaded_bytes,
            ),
            (
                "remote_store_downloaded_bytes",
                "Bytes read from the object store",
                store.downloaded_bytes,
            ),
        ]
        .into_iter()
        .try_for_each(|(name, help, total)| self.single(name, help, &ConstCounter::new(total)))
    }
}
