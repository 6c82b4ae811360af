//! Prevalidation never changes the result of validation.

use bytes::Bytes;

use super::{CODECS, NOW_MS, fixture_builder, forged};
use crate::batch::{Compression, CompressionType, ProduceRules, TimestampType, Validator};

fn rules() -> [ProduceRules; 10] {
    let usual = ProduceRules::default();
    [
        usual,
        ProduceRules {
            timestamp_type: TimestampType::LogAppendTime,
            ..usual
        },
        ProduceRules {
            zstd_allowed: false,
            ..usual
        },
        ProduceRules {
            compacted: true,
            ..usual
        },
        ProduceRules {
            compression: Some(Compression::Snappy),
            ..usual
        },
        ProduceRules {
            max_message_bytes: 100,
            ..usual
        },
        ProduceRules {
            segment_bytes: 100,
            ..usual
        },
        ProduceRules {
            unpacked_bytes_max: 50,
            ..usual
        },
        ProduceRules {
            timestamp_before_max_ms: 9_700,
            ..usual
        },
        ProduceRules {
            timestamp_after_max_ms: -9_700,
            ..usual
        },
    ]
}

/// Returns under how many rules the shortcut applied.
fn compare(validator: &mut Validator, bytes: &Bytes) -> usize {
    let Some(prevalidated) = validator.prevalidate(bytes, &mut (1 << 20)) else {
        return 0;
    };
    let mut is_accepted = |rules: &ProduceRules| {
        let (mut short, mut full) = (0, 0);
        let Some(batch) = prevalidated.accept(rules, NOW_MS, &mut short) else {
            return false;
        };
        let validated = validator
            .validate(Some(bytes), rules, NOW_MS, &mut full)
            .unwrap();
        assert_eq!(
            (batch.header(), batch.body(), short),
            (validated.header(), validated.body(), full)
        );
        true
    };
    rules()
        .into_iter()
        .filter(|rules| is_accepted(rules))
        .count()
}

#[test]
fn shortcut_accepts_only_what_validation_stores_identically() {
    let mut validator = Validator::default();
    for codec in CODECS {
        let good = fixture_builder(Compression::of(codec)).build().unwrap();
        let expected = match codec {
            CompressionType::Zstd => 2,
            CompressionType::None | CompressionType::Snappy => 4,
            CompressionType::Gzip | CompressionType::Lz4 => 3,
        };
        assert_eq!(compare(&mut validator, &good), expected, "{codec:?}");
        for at in 0..good.len() {
            for value in [0, 1, 0x7f, 0x80, 0xff, good[at] ^ 1, good[at] ^ 8] {
                compare(&mut validator, &forged(&good, at, &[value]));
            }
        }
    }
}

#[test]
fn prevalidation_stays_within_its_budget() {
    let batch = fixture_builder(Compression::Snappy).build().unwrap();
    let mut budget = 10;
    assert!(
        Validator::default()
            .prevalidate(&batch, &mut budget)
            .is_none()
    );
    assert_eq!(budget, 0);
}
