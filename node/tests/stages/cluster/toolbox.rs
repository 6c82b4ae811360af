//! The admin commands.

use std::net::SocketAddr;

use seedlog_test_support::{
    application::wait_until,
    broker::{Site, free_ports},
    security::{Certificates, login},
};
use serde_json::{Value, json};

use crate::{
    kafka_parity::{Subject, await_brokers, seedlog},
    log_shapes::{Step, send},
};

struct Shell(SocketAddr);

impl Shell {
    #[track_caller]
    fn ok(&self, line: &str) -> String {
        seedlog(self.0, line).unwrap_or_else(|error| panic!("{error}"))
    }

    #[track_caller]
    fn fails(&self, line: &str, cause: &str) {
        let result = seedlog(self.0, line);
        assert!(
            result.as_ref().is_err_and(|error| error.contains(cause)),
            "{line}: {result:?}"
        );
    }

    /// Waits until a listing has these values in these fields: a broker learns of a change a moment after the controller.
    #[track_caller]
    fn lists(&self, line: &str, fields: &[&str], expected: &Value) {
        let mut last = Value::Null;
        wait_until(&format!("{line} to show {expected}"), || {
            let listed = seedlog(self.0, &format!("{line} --json")).unwrap_or_default();
            let rows: Vec<Value> =
                serde_json::from_str(&listed).unwrap_or_else(|_| vec![Value::Null]);
            let cell = |row: &Value, field: &str| {
                row.pointer(&format!("/{field}"))
                    .cloned()
                    .unwrap_or_default()
            };
            let found: Value = rows
                .iter()
                .map(|row| {
                    fields
                        .iter()
                        .map(|field| cell(row, field))
                        .collect::<Value>()
                })
                .collect();
            if found != *expected && found != last {
                println!("  {line}: {found}");
            }
            last = found;
            last == *expected
        });
        self.ok(line);
    }
}

pub(crate) fn admin_commands(subject: &Subject) -> String {
    let ports: [SocketAddr; 6] = free_ports();
    let sites = [1, 2].map(|id| {
        let [client, scram, controller] = [0, 2, 4].map(|at| ports[at + id - 1]);
        let settings = format!(
            "node.id={id}\nprocess.roles=broker,controller\ncontroller.listener.names=CONTROLLER\n\
             listeners=PLAINTEXT://{client},SCRAM://{scram},CONTROLLER://{controller}\ncontroller.quorum.bootstrap.servers={}\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SCRAM:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT\n\
             sasl.enabled.mechanisms=SCRAM-SHA-512\nlistener.name.scram.scram-sha-512.sasl.jaas.config=\
             org.apache.kafka.common.security.scram.ScramLoginModule required;\nsuper.users=User:ANONYMOUS\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nauto.leader.rebalance.enable=false\n\
             controller.quorum.auto.join.enable=false\nseedlog.balance.auto.enable=false\ntransaction.partition.verification.enable=false\n\
             transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\ntransaction.state.log.num.partitions=1\n",
            [ports[4], ports[5]].map(|it| it.to_string()).join(",")
        );
        Site::with(&subject.directory.join(format!("node-{id}")), client, &settings)
    });
    // Seedlog's first voter is the one whose address sorts first.
    let (first, second) = if ports[4].to_string() < ports[5].to_string() {
        (0, 1)
    } else {
        (1, 0)
    };
    let _first = subject.launch(&sites[first], &["--standalone"]);
    let other = subject.launch(&sites[second], &["--no-initial-controllers"]);
    let (shell, ids) = (Shell(ports[first]), [first + 1, second + 1]);
    await_brokers(shell.0, 2);
    access(&shell, ports[2 + first]);
    quotas(&shell);
    configs(&shell);
    partitions(&shell, ids);
    transactions(&shell, ports[2 + first]);

    let id = ids[1];
    let roles = |role: &str| json!([[ids[0], "leader"], [id, role]]);
    shell.lists("voter list", &["id", "role"], &roles("observer"));
    shell.ok(&format!(
        "voter add {id} --listener CONTROLLER://{}",
        ports[4 + second]
    ));
    shell.fails(
        &format!(
            "voter add {id} --listener CONTROLLER://{}",
            ports[4 + second]
        ),
        "not an observer",
    );
    shell.ok(&format!("voter remove {id}"));
    shell.lists("voter list", &["id", "role"], &roles("observer"));
    other.stop();
    shell.ok(&format!("cluster unregister {id}"));
    shell.ok("cluster downgrade group.version 0");
    shell.fails(
        "cluster downgrade group.version 1",
        "INVALID_UPDATE_VERSION",
    );
    "users, ACLs, quotas, configs, reassignments, elections, trimming, transactions and voters"
        .to_owned()
}

fn access(shell: &Shell, scram: SocketAddr) {
    let files = Certificates::generate();
    let alice = format!(
        "security.protocol=SASL_PLAINTEXT\n{}",
        login("SCRAM-SHA-512", "alice", "secret")
    );
    let produce = || {
        files.run(
            scram,
            &alice,
            "produce shop.orders --timeout-ms 2000",
            "x\n",
        )
    };
    shell.ok("user set alice --iterations 8192");
    shell.fails("user set alice --iterations 1", "4096..=16384");
    let credentials = json!([
        ["alice", "SCRAM-SHA-256", 8192],
        ["alice", "SCRAM-SHA-512", 8192]
    ]);
    shell.lists(
        "user list",
        &["user", "mechanism", "iterations"],
        &credentials,
    );
    wait_until("a denial", || {
        produce().is_err_and(|error| error.contains("AUTHORIZATION"))
    });

    shell.ok("acl add alice --producer --topic shop. --prefixed");
    shell.ok("acl add User:bob --deny --cluster --operation alter,cluster-action");
    let fields = ["resource", "pattern", "operation", "permission"];
    let acls = json!([
        ["cluster", "literal", "alter", "deny"],
        ["cluster", "literal", "cluster-action", "deny"]
    ]);
    shell.lists("acl list bob", &fields, &acls);
    wait_until("alice's write", || produce().is_ok());
    shell.fails(
        "acl remove alice --producer --topic shop.",
        "no ACL matches",
    );
    assert_eq!(
        shell
            .ok("acl remove alice --producer --topic shop. --prefixed")
            .lines()
            .count(),
        3
    );
    shell.lists("acl list", &fields, &acls);
    shell.fails(
        "acl add bob --deny --consumer --topic t --host localhost",
        "an IP address",
    );
    let rule = "system:serviceaccount:app --deny --operation read --topic * --prefixed";
    shell.ok(&format!("acl add {rule}"));
    shell.lists(
        "acl list User:system:serviceaccount:app",
        &["pattern"],
        &json!([["literal"]]),
    );
    shell.ok(&format!("acl remove {rule}"));
    shell.ok("user delete alice");
    shell.lists("user list", &[], &json!([]));
    shell.ok("topic delete shop.orders");
}

fn quotas(shell: &Shell) {
    shell.ok("quota set --user alice producer_byte_rate=1000 consumer_byte_rate=2000");
    shell.ok("quota set --default-user --client-id app consumer_byte_rate=3000");
    shell.ok("quota delete --user alice consumer_byte_rate");
    shell.fails("quota set --user alice bytes=1", "INVALID_REQUEST");
    let quotas = json!([
        ["<default>", "app", "consumer_byte_rate", 3000],
        ["alice", null, "producer_byte_rate", 1000]
    ]);
    shell.lists(
        "quota list",
        &["user", "client_id", "quota", "value"],
        &quotas,
    );
}

fn configs(shell: &Shell) {
    shell.ok("config set min.insync.replicas=1 message.max.bytes=2000000");
    let expected = json!([
        ["message.max.bytes", "cluster", "2000000"],
        ["min.insync.replicas", "cluster", "1"]
    ]);
    shell.lists("config list", &["name", "source", "value"], &expected);
    shell.ok("config set --broker 2 message.max.bytes=3000000");
    let has = |line: &str| {
        shell
            .ok("config list --broker 2")
            .lines()
            .any(|it| it.split_whitespace().eq(line.split(' ')))
    };
    wait_until("the broker's value", || {
        has("message.max.bytes broker 3000000")
    });
    shell.ok("config delete --broker 2 message.max.bytes");
    wait_until("the cluster's value", || {
        has("message.max.bytes cluster 2000000")
    });
    shell.fails("config set node.id=5", "INVALID_REQUEST");
}

fn partitions(shell: &Shell, [own, other]: [usize; 2]) {
    let placed = |replicas: &[usize], leader: usize| {
        shell.lists("topic reassignments", &[], &json!([]));
        shell.lists(
            "topic describe t",
            &["partitions/0/replicas", "partitions/0/leader"],
            &json!([[replicas, leader]]),
        );
    };
    shell.ok("topic create t -p 1 -r 1");
    shell.ok("bench t --rate 10 --seconds 1");
    shell.ok(&format!("topic reassign t --replicas {other}"));
    placed(&[other], other);
    shell.fails("topic reassign t -r 3", "too few live brokers");
    shell.ok("topic reassign t -r 2");
    placed(&[other, own], other);
    shell.ok(&format!("topic reassign t -p 0 --replicas {own},{other}"));
    placed(&[own, other], other);
    assert_eq!(
        shell.ok("cluster elect-leaders"),
        "Partitions with a new leader: 1.\n"
    );
    placed(&[own, other], own);
    assert_eq!(
        shell.ok("cluster elect-leaders -t t --unclean"),
        "Partitions with a new leader: 0.\n"
    );
    shell.ok("topic reassign t -r 1");
    placed(&[own], own);
    assert_eq!(
        shell.ok("topic reassign t --cancel"),
        "No partition needs a change.\n"
    );

    assert_eq!(
        shell.ok("topic trim t -p 0 --before-offset 1"),
        "t-0 starts at offset 1.\n"
    );
    assert_eq!(
        shell.ok("topic trim t --before-time 2001-01-01"),
        "t-0 starts at offset 1.\n"
    );
    shell.fails("topic trim t --before-time 20260131120000", "in the future");
    shell.fails(
        "topic trim t -p 0 --before-offset 99",
        "OFFSET_OUT_OF_RANGE",
    );
    let described: Value =
        serde_json::from_str(&shell.ok("topic describe t --offsets --json")).expect("JSON");
    let partition = &described[0]["partitions"][0];
    assert!(
        partition["start_offset"] == 1 && partition["size"].as_u64() > Some(1_000),
        "{partition}"
    );
    assert_eq!(
        shell.ok("topic trim t --all"),
        format!("t-0 starts at offset {}.\n", partition["end_offset"])
    );
}

/// One transaction has a coordinator, and one has none.
fn transactions(shell: &Shell, scram: SocketAddr) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime");
    runtime.block_on(async {
        let client = seedlog::client::connect(&shell.0.to_string()).expect("a client");
        let mut producer = client
            .transactional_producer("live")
            .await
            .expect("a producer");
        let mut transaction = producer.begin().await.expect("a transaction");
        transaction
            .send(seedlog::client::Record::new("t", "live"))
            .await
            .expect("a write");
        // The client runs only while this task waits.
        while !shell.ok("transaction open --json").contains("producer_id") {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
        send(shell.0, "t", 1, Step::Transactional(77_777, "h"));
        shell.ok("produce t");
        shell.lists(
            "transaction list",
            &["transactional_id", "state", "partitions"],
            &json!([["live", "Ongoing", ["t-0"]]]),
        );
        shell.lists("transaction open", &["hanging"], &json!([[false], [false]]));
        shell.lists(
            "transaction open -t t --hanging --max-timeout-ms 0",
            &["producer_id"],
            &json!([[77_777]]),
        );
        let open: Value = serde_json::from_str(&shell.ok("transaction open --json")).expect("JSON");
        let abort = |at: usize| {
            format!(
                "transaction abort -t t -p 0 --max-timeout-ms 0 --start-offset {}",
                open[at]["start_offset"]
            )
        };
        shell.fails(&abort(0), "does not hang");
        // A caller to whom the coordinator's transaction is invisible must not take it for a hanging one.
        shell.ok("user set carol");
        shell.ok("acl add carol --topic * --cluster --operation all");
        let carol = format!(
            "security.protocol=SASL_PLAINTEXT\n{}",
            login("SCRAM-SHA-512", "carol", "secret")
        );
        let files = Certificates::generate();
        wait_until("the rejection", || {
            let error = files
                .run(scram, &carol, &abort(0), "")
                .expect_err("a live transaction");
            error.contains("Describe on every transactional id")
        });
        shell.ok(&abort(1));
        transaction.commit().await.expect("a commit");
    });
    wait_until("the committed records", || {
        shell.ok("consume t --from-beginning -e --isolation-level read_committed")
            == "live\nsecret\n"
    });
}
