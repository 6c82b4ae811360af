//! After `link copy-acls`, Seedlog allows and denies what Kafka does, for ACLs of every form. Or else it has refused the copy.
//! A link keeps its mirrors and groups so.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv6Addr, SocketAddr},
};

use seedlog_core::protocol::messages::{
    self as m, create_acls_request::AclCreation, delete_acls_request::DeleteAclsFilter,
};
use seedlog_test_support::{
    broker::{Site, free_ports},
    data::Rng,
    features::{eventually, text},
    linking::{Side, Writer},
    raw::Connection,
};

use crate::scenarios::Setting;

const TRIALS: usize = 250;
const DENY: i8 = 2;
const ALLOW: i8 = 3;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;

/// Which ACLs with a certain part `copy-acls` must refuse.
#[derive(Clone, Copy, PartialEq)]
enum Refused {
    Never,
    Denies,
    Always,
}
use Refused::{Always, Denies, Never};

const PRINCIPALS: [(&str, Refused); 9] = [
    ("User:alice", Never),
    ("User:*", Never),
    ("User:bob", Never),
    ("User:al*", Never),
    ("User:", Never),
    ("User:team:alice", Never),
    ("user:alice", Always),
    ("Group:interns", Always),
    ("Group:*", Always),
];
const HOSTS: [(&str, Refused); 25] = [
    ("*", Never),
    ("127.0.0.1", Never),
    ("127.0.1.5", Never),
    ("0:0:0:0:0:0:0:1", Never),
    ("127.0.0.0/8", Never),
    ("127.0.0.0/24", Never),
    ("127.0.1.77/24", Never),
    ("127.0.1.4/31", Never),
    ("127.0.0.1/32", Never),
    ("127.000.001.000/24", Never),
    ("0.0.0.0/0", Never),
    ("10.0.0.0/8", Never),
    ("::/0", Never),
    ("::1/128", Never),
    ("::/127", Never),
    ("[::1]/+0128", Never),
    ("::1%1/64", Never),
    ("2001:DB8::/32", Never),
    ("::127.0.0.0/104", Never),
    ("::1", Always),
    ("::ffff:127.0.0.1", Always),
    ("localhost", Denies),
    ("127.0.0.*", Denies),
    ("127.000.000.001", Denies),
    ("[::1]", Denies),
];
/// Kafka rejects these, and so must Seedlog.
const INVALID_HOSTS: [&str; 10] = [
    "",
    "127.0.0.0/008",
    "/",
    "127.0.0.0/33",
    "127.0.0.0/+8",
    "127.0.0/8",
    "127.0.0.256/8",
    "127.0.0.0/255.0.0.0",
    "::/129",
    "::ffff:127.0.0.0/104",
];
/// The type, pattern and name.
const RESOURCES: [(i8, i8, &str, Refused); 15] = [
    (2, LITERAL, "shop.orders", Never),
    (2, LITERAL, "*", Never),
    (2, PREFIXED, "shop.", Never),
    (2, LITERAL, "shop.*", Denies),
    (2, PREFIXED, "*", Denies),
    (3, LITERAL, "billing", Never),
    (3, LITERAL, "*", Never),
    (3, PREFIXED, "bill", Never),
    (4, LITERAL, "kafka-cluster", Never),
    (4, PREFIXED, "kafka-cluster", Never),
    (5, LITERAL, "transfer", Never),
    (5, LITERAL, "*", Never),
    (5, PREFIXED, "trans", Never),
    (6, LITERAL, "*", Never),
    (7, LITERAL, "User:alice", Never),
];
const OPERATIONS: std::ops::Range<i8> = 2..16;
const TOPICS: [&str; 2] = ["shop.orders", "other"];

/// Returns whether any request needs an operation on a type of resource.
fn is_needed(resource_type: i8, operation: i8) -> bool {
    let own: &[i8] = match resource_type {
        2 => &[3, 4, 5, 6, 7, 10, 11],
        3 => &[3, 6, 10, 11],
        4 => &[5, 6, 7, 9, 10, 11, 12],
        5 => &[4, 15],
        _ => return true,
    };
    [2, 8].contains(&operation) || own.contains(&operation)
}

/// A node whose plaintext listener is the super user's, with a listener for the users in each address family.
struct Secured {
    site: Site,
    admin: Side,
    listeners: [SocketAddr; 2],
}

impl Secured {
    fn new(setting: &Setting, name: &str, is_open: bool) -> Self {
        let [admin, controller, v4, v6] = free_ports();
        let v6 = SocketAddr::from((Ipv6Addr::LOCALHOST, v6.port()));
        let jaas = "plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
                    user_alice=\"secret\" user_bob=\"secret\";";
        let settings = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@{controller}\n\
             listeners=PLAINTEXT://{admin},CONTROLLER://{controller},FOUR://{v4},SIX://{v6}\ncontroller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,FOUR:SASL_PLAINTEXT,SIX:SASL_PLAINTEXT\n\
             sasl.enabled.mechanisms=PLAIN\nlistener.name.four.{jaas}\nlistener.name.six.{jaas}\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS\n\
             allow.everyone.if.no.acl.found={is_open}\nauto.create.topics.enable=false\noffsets.topic.replication.factor=1\n\
             transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n{}",
            super::COMMON
        );
        Self {
            site: Site::with(&setting.dir.join(name), admin, &settings),
            admin: Side(vec![admin]),
            listeners: [v4, v6],
        }
    }

    /// Creates the topics, the group and the coordinators, and logs each user in from each address.
    fn connect(&self) -> Vec<Connection> {
        for topic in TOPICS {
            self.admin.ok(&format!("topic create {topic}"));
            self.admin.produce(topic, "a");
        }
        assert_eq!(self.admin.read("other -g billing"), "a");
        Writer::new(&self.admin, "other", Some("transfer"));
        self.log_in()
    }

    fn log_in(&self) -> Vec<Connection> {
        let [v4, v6] = self.listeners;
        let routes = [("127.0.0.1", v4), ("127.0.1.5", v4), ("::1", v6)];
        let log_in = |user: &str, (from, to): (&str, SocketAddr)| {
            let mut connection =
                Connection::open_from(from.parse::<IpAddr>().unwrap(), to).unwrap();
            let handshake = m::SaslHandshakeRequestData::default().with_mechanism(text("PLAIN"));
            connection.call(1, &handshake).unwrap();
            let token = format!("\0{user}\0secret");
            let token = m::SaslAuthenticateRequestData::default().with_auth_bytes(token.into());
            assert_eq!(connection.call(1, &token).unwrap().error_code, 0);
            connection
        };
        (["alice", "bob"].iter())
            .flat_map(|user| routes.map(|route| log_in(user, route)))
            .collect()
    }

    /// Returns the error code of each.
    fn create(&self, acls: &[AclCreation]) -> Vec<i16> {
        let request = m::CreateAclsRequestData::default().with_creations(acls.to_vec());
        let response = self.admin.call(3, &request, |_| 0);
        response.results.iter().map(|it| it.error_code).collect()
    }

    fn clear(&self) {
        let all = DeleteAclsFilter {
            resource_type_filter: 1,
            pattern_type_filter: 1,
            operation: 1,
            permission_type: 1,
            ..Default::default()
        };
        let request = m::DeleteAclsRequestData::default().with_filters(vec![all]);
        (self.admin).call(3, &request, |it| it.filter_results[0].error_code);
        self.await_count(0);
    }

    fn await_count(&self, count: usize) {
        let request = m::DescribeAclsRequestData {
            resource_type_filter: 1,
            pattern_type_filter: 1,
            operation: 1,
            permission_type: 1,
            ..Default::default()
        };
        eventually(&format!("{count} ACLs"), || {
            let resources = self.admin.call(3, &request, |it| it.error_code).resources;
            (resources.iter().map(|it| it.acls.len()).sum::<usize>() == count).then_some(())
        });
    }
}

/// Returns what a client may do: error codes of requests, and the operations that the broker says it is authorized for.
fn decisions(client: &mut Connection) -> Vec<i32> {
    let mut found = Vec::new();
    let topics = TOPICS.map(|name| m::MetadataRequestTopic::default().with_name(Some(text(name))));
    let request = m::MetadataRequestData::default()
        .with_topics(Some(topics.into()))
        .with_include_cluster_authorized_operations(true)
        .with_include_topic_authorized_operations(true);
    let mut metadata = client.call(9, &request).unwrap();
    metadata
        .topics
        .sort_by_key(|it| it.name.as_ref().map(ToString::to_string));
    found.push(metadata.cluster_authorized_operations);
    for topic in metadata.topics {
        found.extend([topic.error_code.into(), topic.topic_authorized_operations]);
    }

    let request = m::DescribeGroupsRequestData::default()
        .with_groups(vec![text("billing")])
        .with_include_authorized_operations(true);
    let group = &client.call(5, &request).unwrap().groups[0];
    found.extend([group.error_code.into(), group.authorized_operations]);

    let request = m::FindCoordinatorRequestData::default()
        .with_key_type(1)
        .with_key(text("transfer"));
    found.push(client.call(3, &request).unwrap().error_code.into());
    // Without an id, it needs Write on any topic. An invalid timeout fails after the authorization, and changes nothing.
    for id in [None, Some(text("transfer"))] {
        let request = m::InitProducerIdRequestData::default().with_transactional_id(id);
        found.push(client.call(4, &request).unwrap().error_code.into());
    }
    found.push(client.fetch(TOPICS[0], 0, 0, 0).unwrap().error.into());
    found
}

/// Returns an ACL, and whether it must stop the copy. `picks` select its principal, host, resource, operation and permission.
fn acl(picks: [usize; 5]) -> (AclCreation, bool) {
    let (principal, host) = (PRINCIPALS[picks[0]], HOSTS[picks[1]]);
    let (resource_type, pattern, name, of_name) = RESOURCES[picks[2]];
    let operation = OPERATIONS.clone().nth(picks[3]).unwrap();
    let permission = [DENY, ALLOW][picks[4]];

    let of_operation = if is_needed(resource_type, operation) {
        Never
    } else {
        Denies
    };
    let parts = [principal.1, host.1, of_name, of_operation];
    let is_refused = match permission {
        DENY => parts != [Never; 4],
        _ => parts.contains(&Always),
    };
    let acl = AclCreation {
        resource_type,
        resource_pattern_type: pattern,
        resource_name: text(name),
        principal: text(principal.0),
        host: text(host.0),
        operation,
        permission_type: permission,
        ..Default::default()
    };
    (acl, is_refused)
}

/// Returns sets of ACLs. Each form of each part decides in one set as a DENY and in one as an ALLOW; the other sets are random.
fn generate(rng: &mut Rng) -> Vec<Vec<(AclCreation, bool)>> {
    let sizes = [
        PRINCIPALS.len(),
        HOSTS.len(),
        RESOURCES.len(),
        OPERATIONS.len(),
        2,
    ];
    let everything = [1, 6, 8, 11].map(|resource| acl([1, 0, resource, 0, 1]));
    let mut sets = Vec::new();
    for part in 0..4 {
        for form in 0..sizes[part] {
            let mut picks = [0; 5];
            picks[part] = form;
            sets.push([&everything[..], &[acl(picks)]].concat());
            picks[4] = 1;
            sets.push(vec![acl(picks)]);
        }
    }

    while sets.len() < TRIALS {
        let count = 2 + rng.roll() as usize % 30;
        let mut set = Vec::from_iter((0..count).map(|_| {
            let mut picks = sizes.map(|size| rng.roll() as usize % size);
            // Most should apply to a client.
            picks[0] %= [3, sizes[0]][usize::from(rng.roll().is_multiple_of(4))];
            acl(picks)
        }));
        if !rng.roll().is_multiple_of(5) {
            set.retain(|(_, is_refused)| !is_refused);
        }
        sets.push(set);
    }
    sets
}

pub(super) fn same_decisions(setting: &Setting) -> String {
    let (mut refused, mut outcomes) = (0, BTreeSet::new());
    let mut rng = Rng(setting.seed);
    for is_open in [false, true] {
        let [kafka, ours] = ["kafka", "seedlog"].map(|name| Secured::new(setting, name, is_open));
        let _processes = (kafka.site.start_kafka(&super::jars()), ours.site.start());
        let mut clients = [&kafka, &ours].map(Secured::connect);

        let invalid = INVALID_HOSTS.map(|host| acl([0; 5]).0.with_host(text(host)));
        assert_eq!(kafka.create(&invalid), [42; INVALID_HOSTS.len()]);
        assert_eq!(ours.create(&invalid), [42; INVALID_HOSTS.len()]);

        for set in generate(&mut rng) {
            let acls = Vec::from_iter(set.iter().map(|(acl, _)| acl.clone()));
            assert!(
                kafka.create(&acls).iter().all(|code| *code == 0),
                "{acls:?}"
            );
            let count = BTreeSet::from_iter(acls.iter().map(|it| format!("{it:?}"))).len();
            kafka.await_count(count);

            let copy = format!("seedlog link copy-acls --source {}", kafka.admin.servers());
            let mut flawed = set.iter().filter(|(_, is_refused)| *is_refused).peekable();
            if flawed.peek().is_some() {
                let error = ours.admin.shell(&copy).expect_err("the copy is refused");
                for (acl, _) in flawed {
                    let parts = [&acl.principal, &acl.resource_name, &acl.host];
                    let names = |line: &str| parts.iter().all(|it| line.contains(it.as_str()));
                    assert!(error.lines().any(names), "{acl:?} is not in {error}");
                }
                ours.await_count(0);
                refused += 1;
            } else {
                ours.admin.shell(&copy).unwrap();
                ours.await_count(count);
                let [expected, found] =
                    (clients.each_mut()).map(|all| Vec::from_iter(all.iter_mut().map(decisions)));
                assert_eq!(
                    found,
                    expected,
                    "open: {is_open}, {}",
                    ours.admin.ok("acl list")
                );
                outcomes.insert(found);
            }
            [&kafka, &ours].into_iter().for_each(Secured::clear);
        }
    }
    assert!(outcomes.len() > 50, "{} outcomes", outcomes.len());
    format!(
        "{} sets: {refused} refused, and the others decide alike, in {} ways",
        2 * TRIALS,
        outcomes.len()
    )
}

/// Each user may do here what it may do at the source, after each change there.
pub(super) fn followed(setting: &Setting) -> String {
    let [kafka, ours] = ["kafka", "seedlog"].map(|name| Secured::new(setting, name, false));
    ours.site.configure("seedlog.link.sync.interval.ms=200");
    let _processes = (kafka.site.start_kafka(&super::jars()), ours.site.start());
    let mut theirs = kafka.connect();
    let create = format!("link create old --source {}", kafka.admin.servers());

    let unenforceable = acl([7, 0, 0, 1, 0]).0;
    assert_eq!(kafka.create(&[unenforceable]), [0]);
    kafka.await_count(1);
    ours.admin.fails(&create, "Group:interns");
    kafka.clear();

    kafka
        .admin
        .ok("acl add alice -t shop. --prefixed -g bill --operation read");
    kafka.await_count(2);
    ours.admin.ok(&create);
    ours.admin.ok("link status old --watch --check");
    let mut here = ours.log_in();
    let mut outcomes = BTreeSet::new();
    for (change, count) in [
        ("list", 2),
        ("add bob -t '*' -g billing --operation read", 4),
        (
            "add bob -t other --operation read --deny --host 127.0.1.0/24",
            5,
        ),
        ("remove alice -t shop. --prefixed --operation read", 4),
        ("remove bob -g billing --operation read", 3),
    ] {
        kafka.admin.ok(&format!("acl {change}"));
        kafka.await_count(count);
        let expected = Vec::from_iter(theirs.iter_mut().map(decisions));
        eventually(&format!("the same decisions after `{change}`"), || {
            (here.iter_mut().map(decisions).eq(expected.iter().cloned())).then_some(())
        });
        outcomes.insert(expected);
    }
    assert_eq!(outcomes.len(), 5);

    ours.admin.ok("link promote old");
    "five states of the source's ACLs decide alike here".to_owned()
}

/// The dry runs warn of a setting whose value Kafka hides.
pub(super) fn open_source(setting: &Setting) -> String {
    let (kafka, ours) = (
        Secured::new(setting, "kafka", true),
        Secured::new(setting, "seedlog", false),
    );
    let _processes = (kafka.site.start_kafka(&super::jars()), ours.site.start());
    for (command, warning) in [
        (
            "create old",
            "an ACL for the link locks the applications out",
        ),
        ("copy-acls", "is set at the source but not here"),
    ] {
        let source = kafka.admin.servers();
        let printed = (ours.admin).ok(&format!("link {command} --source {source} --dry-run 2>&1"));
        assert!(printed.contains(warning), "{printed}");
    }
    "both dry runs warn".to_owned()
}
