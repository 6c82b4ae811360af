use rand_chacha::{
    ChaCha8Rng,
    rand_core::{Rng, SeedableRng},
};

use super::*;
use crate::{config::StaticConfig, forwarding::Principal};

fn subject(name: &str, host: &str, allow_if_no_acl: bool, is_loaded: bool) -> Option<Subject> {
    let settings = [
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("super.users", "User:admin; User:CN=node,O=x ;"),
        (
            "allow.everyone.if.no.acl.found",
            &allow_if_no_acl.to_string(),
        ),
    ];
    let config =
        StaticConfig::new(settings.map(|(name, value)| (name.to_owned(), value.to_owned())))
            .unwrap();
    let principal = Principal {
        name: name.to_owned(),
        ..Principal::anonymous()
    };
    Authorizer::of(&config)
        .unwrap()
        .subject(&principal, host.parse().unwrap(), is_loaded)
}

fn writes(rules: &[(i8, i8, &'static str, &'static str)]) -> Acls {
    let mut acls = Acls::default();
    for &(permission_type, pattern_type, name, host) in rules {
        acls.set(
            Acl {
                resource_type: 2,
                pattern_type,
                name: name.into(),
                principal: "User:a".into(),
                host: host.into(),
                operation: 4,
                permission_type,
            },
            true,
        );
    }
    acls
}

#[test]
fn only_super_users_pass_before_the_metadata_is_loaded() {
    assert!(subject("CN=node,O=x", "::1", false, false).is_none());
    let early = subject("a", "::1", true, false).unwrap();
    for acls in [writes(&[]), writes(&[(ALLOW, LITERAL, "*", "*")])] {
        assert!(!early.may(&acls, Operation::Write, Resource::Topic, "t"));
    }
}

#[test]
fn hosts_are_compared_as_addresses() {
    for (rule, peer, expected) in [
        ("0:0:0:0:0:0:0:1", "::1", true),
        ("10.0.0.1", "::ffff:10.0.0.1", true),
        ("10.0.0.1", "10.0.0.10", false),
        ("localhost", "127.0.0.1", false),
        ("10.0.0.0/8", "10.255.255.255", true),
        ("10.0.0.0/8", "11.0.0.0", false),
        ("10.0.0.77/24", "::ffff:10.0.0.0", true),
        ("010.0.0.1/32", "10.0.0.1", true),
        ("10.0.0.1/32", "10.0.0.0", false),
        ("0.0.0.0/0", "255.0.0.1", true),
        ("0.0.0.0/0", "::1", false),
        ("2001:db8::/33", "2001:db8:7fff::1", true),
        ("2001:db8::/33", "2001:db8:8000::", false),
        ("::/0", "fe80::1", true),
        ("::/0", "10.0.0.1", false),
        ("10.0.0.0/33", "10.0.0.0", false),
    ] {
        let subject = subject("a", peer, false, true).unwrap();
        assert_eq!(
            subject.may(
                &writes(&[(ALLOW, LITERAL, "t", rule)]),
                Operation::Write,
                Resource::Topic,
                "t"
            ),
            expected,
            "{rule}"
        );
    }
}

#[test]
fn subnets_match_despite_the_registration_of_an_old_broker() {
    use crate::{
        controller::{image::MetadataImage, records::*},
        ids::{NodeId, Uuid},
    };
    let register = |id, max| {
        let name = METADATA_VERSION.to_owned();
        Record::from(RegisterBrokerV1 {
            broker_id: NodeId(id),
            broker_epoch: 1,
            incarnation_id: Uuid([1; 16]),
            endpoints: vec![],
            rack: None,
            log_dirs: vec![],
            features: vec![FeatureRangeV1 { name, min: 1, max }],
            fenced: true,
            in_controlled_shutdown: false,
        })
    };
    let mut image = MetadataImage::new();
    let name = METADATA_VERSION.to_owned();
    let _ = image
        .replay(&FeatureLevelV1 { name, level: 7 }.into())
        .unwrap();
    for acl in writes(&[
        (ALLOW, LITERAL, "t", "*"),
        (DENY, LITERAL, "t", "10.0.0.0/8"),
    ])
    .all()
    {
        let _ = image.replay(&acl.record(true)).unwrap();
    }

    let subject = subject("a", "10.0.0.1", false, true).unwrap();
    for record in [register(1, 7), register(2, 8)] {
        let _ = image.replay(&record).unwrap();
        let acls = image.acls();
        assert!(!subject.may(acls, Operation::Write, Resource::Topic, "t"));
        assert!(acls.conditions().is_empty());

        let mut loaded = MetadataImage::new();
        (image.to_snapshot_records().iter()).for_each(|it| _ = loaded.replay(it).unwrap());
        assert_eq!(loaded, image);
    }
}

#[test]
fn only_denies_that_can_never_match_are_reported() {
    for (pattern, name, host, is_effective) in [
        (LITERAL, "*", "::1", true),
        (PREFIXED, ".", "10.0.0.0/8", true),
        (PREFIXED, "/", "*", true),
        (LITERAL, "/subjects/a b", "*", true),
        (LITERAL, ".", "*", false),
        (PREFIXED, "*", "*", false),
        (LITERAL, "t", "10.0.0.0/33", false),
        (LITERAL, "t", "", false),
    ] {
        assert_eq!(writes(&[(ALLOW, pattern, name, host)]).conditions(), []);
        let mut acls = writes(&[(DENY, pattern, name, host)]);
        assert_eq!(acls.conditions().is_empty(), is_effective, "{name} {host}");

        let stored = acls.all().first().unwrap();
        let stored = Acl {
            name: name.into(),
            host: host.into(),
            principal: "User:a".into(),
            ..*stored
        };
        acls.set(stored, false);
        assert_eq!(acls, Acls::default());
    }
}

#[test]
fn some_topic_is_writable_unless_a_deny_covers_every_allow() {
    let subject = subject("a", "::1", false, true).unwrap();
    for (allow, deny, expected) in [
        ((PREFIXED, "ab"), (LITERAL, "ab"), true),
        ((PREFIXED, "ab"), (PREFIXED, "a"), false),
        ((LITERAL, "ab"), (LITERAL, "*"), false),
        ((LITERAL, "*"), (PREFIXED, "a"), true),
        ((LITERAL, "a"), (PREFIXED, "ab"), true),
    ] {
        let acls = writes(&[(ALLOW, allow.0, allow.1, "*"), (DENY, deny.0, deny.1, "*")]);
        assert_eq!(
            subject.may_any(&acls, Operation::Write, Resource::Topic),
            expected,
            "{allow:?} {deny:?}"
        );
    }
}

#[test]
fn indexed_decisions_equal_a_scan_of_all_acls() {
    let names = [
        "*", "*a", "a", "aa", "ab", "abc", "abd", "ac", "b", "é", "è", "éa",
    ];
    let subjects = [false, true].map(|open| (open, subject("a", "10.0.0.1", open, true).unwrap()));
    let mut outcomes = [0; 2];
    for seed in 0..200 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut below = |count: usize| rng.next_u32() as usize % count;
        let mut acls = Acls::default();
        for _ in 0..below(40) {
            let acl = Acl {
                resource_type: [2, 3, 3, 5][below(4)],
                pattern_type: [LITERAL, PREFIXED][below(2)],
                name: names[below(names.len())].into(),
                principal: ["User:a", "User:ab", "User:*", "Group:*"][below(4)].into(),
                host: ["*", "10.0.0.1", "10.0.0.2"][below(3)].into(),
                operation: 2 + below(11) as i8,
                permission_type: [ALLOW, ALLOW, DENY][below(3)],
            };
            acls.set(acl, true);
        }
        let (open, subject) = &subjects[below(2)];
        for name in names {
            let filter = AclFilter {
                resource_type: 3,
                pattern_type: 2,
                name: Some(name),
                principal: None,
                host: None,
                operation: 1,
                permission_type: 1,
            };
            let found: Vec<_> = acls
                .all()
                .iter()
                .filter(|acl| filter.matches(acl))
                .collect();
            let has = |permission, codes: &[i8]| {
                found.iter().any(|acl| {
                    acl.permission_type == permission
                        && codes.contains(&acl.operation)
                        && acl.host != "10.0.0.2"
                        && ["User:a", "User:*"].contains(&&*acl.principal)
                })
            };
            for operation in Operation::CONCRETE {
                let code = operation as i8;
                let is_allowed = has(ALLOW, &[2, code])
                    || (code == 8 && has(ALLOW, &[3, 4, 6, 7]))
                    || (code == 10 && has(ALLOW, &[11]));
                let expected =
                    (is_allowed && !has(DENY, &[2, code])) || (*open && found.is_empty());
                assert_eq!(
                    subject.may(&acls, operation, Resource::Group, name),
                    expected,
                    "seed {seed}: {operation:?} {name}"
                );
                outcomes[usize::from(expected)] += 1;
            }
        }
    }
    assert!(outcomes.iter().all(|count| *count > 1000), "{outcomes:?}");
}
