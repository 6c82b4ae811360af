//! The brokers' disks in `seedlog cluster status`.

use std::io::{self, Write};

use seedlog_core::{protocol::health::HealthReport, size::size};
use serde_json::{Value, json};

pub(crate) fn write(out: &mut impl Write, health: &HealthReport) -> io::Result<()> {
    if !health.disks.is_empty() {
        writeln!(out, "Disks:")?;
    }
    for (broker, disk) in &health.disks {
        writeln!(
            out,
            "\tbroker {broker}\t{} of replicas\t{} free\t{:.0} % used",
            size(disk.replica_bytes),
            size(disk.usable_bytes),
            disk.percent()
        )?;
    }

    let cordoned = Vec::from_iter(health.cordoned.iter().map(ToString::to_string));
    if !cordoned.is_empty() {
        writeln!(out, "Cordoned brokers: {}", cordoned.join(", "))?;
    }
    Ok(())
}

pub(crate) fn document(health: &HealthReport) -> Value {
    let disks = health.disks.iter().map(|(broker, disk)| {
        json!({
            "broker": broker.0,
            "replica_bytes": disk.replica_bytes,
            "free_bytes": disk.usable_bytes,
            "capacity_bytes": disk.capacity_bytes,
        })
    });
    disks.collect()
}
