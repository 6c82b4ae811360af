//! Stored credentials and ACLs while the controller quorum has no majority.

use std::{
    thread,
    time::{Duration, Instant},
};

use seedlog_test_support::{
    data::now_ms,
    node::Separate,
    paths::temp_dir,
    raw::Batch,
    security::login as client_login,
    status::{HTTP, Status, assert_ready, has_condition, is_ready},
    tiering::shell,
    trio::WITH_ACLS,
};

use super::{
    revocation::{Failure, LIMIT, SCRAM, describe, scram_at},
    *,
};

/// Three controllers and three brokers. `alice` may use one topic, and `admin` is a super user; both log in with SCRAM.
struct Secured {
    cluster: Separate,
    admin_file: String,
    /// The leader of the topic.
    leader: SocketAddr,
}

impl Secured {
    fn start(dir: &Path) -> Self {
        let settings = format!(
            "{HTTP}{WITH_ACLS}min.insync.replicas=2\nsasl.enabled.mechanisms={SCRAM}\n\
             seedlog.scram.initial.users={SCRAM}=[name=admin,password=secret],{SCRAM}=[name=alice,password=secret]\n"
        );
        let mut cluster = Separate::new(dir, 3, &settings);
        cluster.start();
        let admin_file = dir.join("admin.properties");
        let login = client_login(SCRAM, "admin", "secret");
        fs::write(
            &admin_file,
            format!("security.protocol=SASL_PLAINTEXT\n{login}"),
        )
        .unwrap();
        let first = cluster.brokers[0].site.address();
        let admin = || eventually("a login", || scram_at(first, "admin").ok());
        assert_eq!(admin().create_replicated(TOPIC.1, (1, 3), &[]).unwrap(), 0);
        grant(admin(), &[(ALL, TOPIC)]);
        let leader = eventually("a write of alice", || {
            let mut addresses = cluster.brokers.iter().map(|node| node.site.address());
            addresses.find(|at| {
                scram_at(*at, "alice").is_ok_and(|mut alice| write(&mut alice) == Some(0))
            })
        });
        let secured = Self {
            cluster,
            admin_file: admin_file.display().to_string(),
            leader,
        };
        secured.await_healthy();
        secured
    }

    fn lose_quorum(&mut self) {
        self.cluster.controllers[..2]
            .iter_mut()
            .for_each(|node| node.kill());
    }

    fn regain_quorum(&mut self) {
        self.cluster.controllers[..2]
            .iter_mut()
            .for_each(|node| node.start());
        self.await_healthy();
    }

    fn brokers(&self) -> impl Iterator<Item = &Site> {
        self.cluster.brokers.iter().map(|node| &node.site)
    }

    fn run(&self, command: &str) {
        let line = format!("seedlog {command} --command-config {}", self.admin_file);
        shell(&self.cluster.brokers[0].site, self.leader, &line).expect(command);
    }

    fn await_healthy(&self) {
        Status::await_passed(self.leader, &["--command-config", &self.admin_file]);
        eventually("ready brokers without the condition", || {
            let is_healthy = |site| is_ready(site) && !has_condition(site, "quorum_lost");
            self.brokers().all(is_healthy).then_some(())
        });
    }

    /// Asserts for this long that an open session and new logins work, and that the ACLs still restrict them.
    fn assert_serves(&self, session: &mut Connection, duration: Duration) {
        let began = Instant::now();
        while began.elapsed() < duration {
            let after = began.elapsed();
            assert_eq!(write(session), Some(0), "after {after:?}");
            let mut fresh = scram_at(self.leader, "alice").unwrap();
            assert_eq!(write(&mut fresh), Some(0), "after {after:?}");
            assert_eq!(fresh.fetch(TOPIC.1, 0, 0, 0).unwrap().error, 0);
            assert_eq!(describe(&mut fresh), Some(CLUSTER.2));
            assert_ready(self.brokers());
            thread::sleep(Duration::from_millis(250));
        }
    }
}

/// Returns the error code of an `acks=all` write, or `None` if the connection is closed.
fn write(connection: &mut Connection) -> Option<i16> {
    let batch = Batch::of(&[b"value".to_vec()], now_ms());
    Some(connection.produce(TOPIC.1, -1, &[(0, batch.bytes)]).ok()?[0].error)
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn clients_outlast_a_lost_quorum_and_a_revocation_applies_once_it_is_back() {
    let dir = temp_dir();
    let mut secured = Secured::start(dir.path());
    let leader = secured.leader;
    let mut session = scram_at(leader, "alice").unwrap();

    secured.lose_quorum();
    secured.assert_serves(&mut session, Duration::from_secs(40));
    assert!(
        secured
            .brokers()
            .all(|site| has_condition(site, "quorum_lost"))
    );
    assert!(!is_ready(&secured.cluster.controllers[2].site));
    let flags = [
        "--command-config",
        &secured.admin_file,
        "--timeout-ms",
        "3000",
    ];
    let status = Status::await_failed(leader, &flags, &["quorum", "no leader"]);
    assert!(status.has_line(&["Brokers: 3"]), "{}", status.text);
    assert!(!status.has_line(&["seedlog dev"]), "{}", status.text);

    secured.regain_quorum();
    assert_eq!(write(&mut session), Some(0));
    grant(scram_at(leader, "admin").unwrap(), &[(READ, TOPIC)]);
    eventually("a denied write", || {
        (write(&mut session) == Some(TOPIC.2)).then_some(())
    });
    secured.run("user delete alice");
    eventually("a rejected login", || {
        (scram_at(leader, "alice").err() == Some(Failure::Rejected)).then_some(())
    });
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn staleness_limit_is_set_and_lifted_without_a_restart() {
    let dir = temp_dir();
    let mut secured = Secured::start(dir.path());
    let leader = secured.leader;
    let mut session = scram_at(leader, "alice").unwrap();

    secured.run(&format!("config set {LIMIT}=3000"));
    // The brokers fetch the change.
    secured.assert_serves(&mut session, Duration::from_secs(1));
    secured.lose_quorum();
    eventually("a closed session", || {
        write(&mut session).is_none().then_some(())
    });
    assert_eq!(scram_at(leader, "alice").err(), Some(Failure::Closed));
    eventually("unready brokers that name the cause", || {
        let is_reported = |site| !is_ready(site) && has_condition(site, "quorum_lost");
        secured.brokers().all(is_reported).then_some(())
    });

    secured.regain_quorum();
    secured.run(&format!("config delete {LIMIT}"));
    let mut session = scram_at(leader, "alice").unwrap();
    secured.assert_serves(&mut session, Duration::from_secs(1));
    secured.lose_quorum();
    secured.assert_serves(&mut session, Duration::from_secs(6));
}
