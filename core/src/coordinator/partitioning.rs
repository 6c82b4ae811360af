//! Maps a coordinator key to a partition of its internal topic, as Kafka does.

/// Returns `abs(key.hashCode()) % partitions`. Stored records depend on this, so it never changes.
pub(crate) fn partition_for(key: &str, partitions: i32) -> i32 {
    let hash = key.encode_utf16().fold(0_i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(i32::from(unit))
    });
    hash.checked_abs().unwrap_or(0) % partitions.max(1)
}

#[cfg(test)]
mod tests {
    use super::partition_for;

    #[test]
    fn partition_follows_the_java_hash_code() {
        // The hash codes are 0, 99162322, -862545276, i32::MIN and 1772899.
        for (key, partition) in [
            ("", 0),
            ("hello", 22),
            ("Hello World", 26),
            ("polygenelubricants", 0),
            ("😀", 49),
        ] {
            assert_eq!(partition_for(key, 50), partition, "{key}");
        }
    }
}
