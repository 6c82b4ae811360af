use super::*;

fn map(pairs: &[(&str, &str)]) -> OverrideMap {
    pairs
        .iter()
        .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
        .collect()
}

fn fixed(pairs: &[(&str, &str)]) -> StaticConfig {
    StaticConfig::new(map(pairs)).unwrap()
}

#[test]
fn stronger_layers_win_and_hide_other_names_of_a_setting() {
    let fixed = fixed(&[
        ("log.retention.hours", "100"),
        ("log.segment.bytes", "2000000"),
    ]);
    let none = OverrideMap::new();
    let layers = Layers::new(&fixed, &none, &none);
    assert_eq!(layers.log_defaults().retention_ms, Some(360_000_000));
    assert_eq!(layers.log_defaults().segment_bytes, 2_000_000);

    let cluster = map(&[
        ("log.retention.ms", "7000"),
        ("log.segment.bytes", "3000000"),
    ]);
    let layers = layers.with_cluster_default(&cluster);
    assert_eq!(layers.log_defaults().retention_ms, Some(7000));
    // Observed on Kafka 4.3.1: the hours revert to their default, not to the file's value.
    assert_eq!(
        layers.broker_value("log.retention.hours").text.as_deref(),
        Some("168")
    );

    let broker = map(&[("log.segment.bytes", "4000000")]);
    let layers = layers.with_broker(&broker);
    assert_eq!(layers.log_defaults().segment_bytes, 4_000_000);
    assert_eq!(
        layers.topic_default("segment.bytes"),
        EffectiveValue {
            text: Some("4000000".into()),
            source: ConfigSource::DynamicBroker
        }
    );
    let overrides = map(&[("segment.bytes", "5000000")]);
    assert_eq!(
        layers.log_config(&overrides).unwrap().segment_bytes,
        5_000_000
    );
}

/// Matches Kafka 4.3.1, including its omissions.
#[test]
fn synonyms_start_at_the_requested_name() {
    let none = OverrideMap::new();
    let file = fixed(&[("log.retention.hours", "100")]);
    let layers = Layers::new(&file, &none, &none);
    assert!(layers.broker_synonyms("log.retention.ms", false).is_empty());
    let hours = layers.broker_synonyms("log.retention.hours", false);
    assert_eq!(hours.len(), 2);
    let dynamic = map(&[("log.retention.ms", "1000")]);
    let layers = layers.with_broker(&dynamic);
    let listed: Vec<_> = layers
        .broker_synonyms("log.retention.ms", false)
        .into_iter()
        .map(|entry| (entry.name, entry.source))
        .collect();
    assert_eq!(
        listed,
        [
            ("log.retention.ms".to_owned(), ConfigSource::DynamicBroker),
            ("log.retention.hours".to_owned(), ConfigSource::StaticBroker),
            ("log.retention.hours".to_owned(), ConfigSource::Default),
        ]
    );
}

#[test]
fn default_flush_policy_is_durable() {
    let (file, none) = (StaticConfig::default(), OverrideMap::new());
    let layers = Layers::new(&file, &none, &none);
    assert!(layers.log_defaults().is_durable());
    let kafka = map(&[("flush.messages", "9223372036854775807")]);
    assert!(!layers.log_config(&kafka).unwrap().is_durable());
}

#[test]
fn cached_log_config_equals_the_resolved_one() {
    let none = OverrideMap::new();
    let empty = StaticConfig::default();
    let standard = Layers::new(&empty, &none, &none).log_defaults();
    let mut differing = 0;
    for key in broker_keys() {
        for value in ["7", "true", "false", "compact", "zstd"] {
            let set = map(&[(key.name(), value)]);
            let fixed = StaticConfig::new(set.clone()).unwrap_or_default();
            for layers in [
                Layers::new(&fixed, &none, &none),
                Layers::new(&empty, &set, &none),
                Layers::new(&empty, &none, &set),
            ] {
                let config = layers.log_defaults();
                assert_eq!(config, layers.read_log_defaults(), "{}", key.name());
                differing += usize::from(config != standard);
            }
        }
    }
    assert!(differing > 3 * 15, "{differing}");
}

#[test]
fn negative_retention_of_the_broker_is_no_limit() {
    let (file, none) = (fixed(&[("log.retention.hours", "-5")]), OverrideMap::new());
    assert_eq!(
        Layers::new(&file, &none, &none).log_defaults().retention_ms,
        None
    );
}
