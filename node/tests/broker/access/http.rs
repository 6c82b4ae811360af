//! What the HTTP listener of a node with an authorizer shows to whom.

use std::{
    io::{Read, Write},
    net::TcpStream,
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use seedlog_test_support::{
    application::wait_until,
    broker::http,
    paths::temp_dir,
    security::{Certificates, PASSWORD, login as client_login, secured_site},
    status::HTTP,
    trio::{Trio, WITH_ACLS},
};

use super::{revocation::plain, *};

/// As is common, `User:ANONYMOUS` is a super user for the sake of a plaintext listener.
const ACLS: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
    super.users=User:ANONYMOUS\noffsets.topic.num.partitions=1\n";
const PATHS: [&str; 2] = ["/", "/metrics"];

fn address(site: &Site) -> SocketAddr {
    let log = site.read_log();
    let (_, rest) = log.rsplit_once("HTTP listener started address=").unwrap();
    rest.lines().next().unwrap().parse().unwrap()
}

fn get(mut stream: impl Read + Write, path: &str, header: &str) -> String {
    let request = format!("GET {path} HTTP/1.0\r\n{header}");
    let request = format!("{}\r\n\r\n", request.trim_end());
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

fn get_plain(site: &Site, path: &str, header: &str) -> String {
    get(TcpStream::connect(address(site)).unwrap(), path, header)
}

fn basic(user: &str, password: &str) -> String {
    let encoded = BASE64_STANDARD.encode(format!("{user}:{password}"));
    format!("Authorization: Basic {encoded}")
}

/// Creates the topic `payroll`, and offsets of the group `auditors`.
fn fill(files: &Certificates, site: &Site) {
    for command in [
        "topic create payroll",
        "produce payroll",
        "consume payroll -g auditors --from-beginning -e",
    ] {
        files.run(site.address(), "", command, "record\n").unwrap();
    }
}

#[track_caller]
fn assert_status(response: &str, status: &str) {
    assert_eq!(response.split(' ').nth(1), Some(status), "{response}");
}

/// Checks that a successful response has all names or none, and returns which.
#[track_caller]
fn has_names(response: &str) -> bool {
    assert_status(response, "200");
    let [topic, group] = ["payroll", "auditors"].map(|it| response.contains(it));
    assert!(topic == group && (topic || !response.contains("127.0.0.1")));
    topic
}

#[test]
fn names_need_a_login_over_tls_and_describe_on_the_cluster() {
    let files = Certificates::generate();
    let (site, _) = secured_site(&files, "SASL_SSL", &format!("{HTTP}{ACLS}"));
    let _broker = site.start();
    fill(&files, &site);
    let admin = |command: &str| files.run(site.address(), "", command, "new\n").unwrap();
    let https = |path, header: &str| get(files.connect(address(&site)).unwrap(), path, header);
    let alice = basic("alice", PASSWORD);

    for path in ["/health", "/ready", "/in-sync", "/may-stop"] {
        assert_status(&http(&site, path), "200");
    }
    let metrics = http(&site, "/metrics");
    for sample in ["names_hidden 1", "cluster_topics 2", "quorum_epoch "] {
        assert!(metrics.contains(&format!("\nseedlog_{sample}")), "{sample}");
    }
    assert!(https("/login", "").contains("www-authenticate: Basic"));
    assert!(http(&site, "/login").contains("use https://"));

    admin("acl add alice --consumer --topic payroll --group auditors");
    for path in PATHS {
        assert!(!has_names(&http(&site, path)) && !has_names(&https(path, "")));
        assert_status(&https(path, &basic("alice", "wrong")), "401");
        assert_status(&https(path, &alice), "403");
    }

    admin("acl add alice --cluster --operation describe");
    for path in ["/", "/login", "/metrics"] {
        assert!(has_names(&https(path, &alice)));
        assert_status(&get_plain(&site, path, &alice), "403");
    }
    assert!(https("/metrics", &alice).contains("\nseedlog_names_hidden 0"));

    admin("user set alice");
    assert_status(&https("/metrics", &alice), "401");
    assert!(has_names(&https("/metrics", &basic("alice", "new"))));
}

#[test]
fn a_client_certificate_is_a_login_and_tls_alone_is_not() {
    let files = Certificates::generate();
    let settings = format!("{HTTP}{ACLS}ssl.client.auth=requested");
    let (site, _) = secured_site(&files, "SSL", &settings);
    let _broker = site.start();
    fill(&files, &site);
    let grant = "acl add User:CN=alice,O=Tests --cluster --operation describe";
    files.run(site.address(), "", grant, "").unwrap();

    let at = address(&site);
    let scrape = |name| get(files.connect_as(name, at).unwrap(), "/metrics", "");
    assert!(has_names(&scrape("alice")));
    assert_status(&scrape("bob"), "403");
    assert!(!has_names(&get(files.connect(at).unwrap(), "/metrics", "")));
}

#[test]
fn anonymous_callers_see_names_only_if_that_is_asked_for_and_not_under_a_foreign_host_name() {
    const SETTING: &str = "seedlog.http.security.listener";
    let files = Certificates::generate();
    let (site, _) = secured_site(&files, "PLAINTEXT", &format!("{HTTP}{ACLS}"));
    let broker = site.start();
    fill(&files, &site);
    assert!(!PATHS.iter().any(|path| has_names(&http(&site, path))));
    assert!(http(&site, "/login").contains(SETTING));
    broker.stop();

    site.configure(&format!("{SETTING}=OTHER"));
    let (status, log) = site.start_rejected();
    assert!(status == Some(2) && log.contains(SETTING), "{log}");

    site.configure(&format!("{SETTING}=plaintext"));
    let _broker = site.start();
    wait_until("the loaded group", || {
        http(&site, "/metrics").contains("auditors")
    });
    for path in PATHS {
        assert!(has_names(&get_plain(&site, path, "Host: [::1]:9644")));
        assert!(!has_names(&get_plain(&site, path, "Host: page.invalid")));
    }
}

#[test]
fn the_stop_check_and_conditions_name_nothing_without_a_login() {
    let dir = temp_dir();
    let mut trio = Trio::with(dir.path(), 9_000, None, &format!("{HTTP}{WITH_ACLS}"));
    trio.start(&[1, 2, 3]);
    let all = [("min.insync.replicas", "2")];
    let mut admin = plain(&trio, 1, "admin");
    assert_eq!(admin.create_replicated("payroll", (1, 3), &all).unwrap(), 0);
    // A host name matches no client, which is a condition.
    let deny = AclCreation {
        resource_type: TOPIC.0,
        resource_name: text("payroll"),
        resource_pattern_type: 3,
        principal: text("User:mallory"),
        host: text("laptop.invalid"),
        operation: ALL,
        permission_type: 2,
        ..Default::default()
    };
    let request = m::CreateAclsRequestData::default().with_creations(vec![deny]);
    assert_eq!(admin.call(3, &request).unwrap().results[0].error_code, 0);

    let login = basic("admin", "secret");
    let site = eventually("the condition", || {
        let mut sites = trio.running().into_iter();
        sites.find(|site| get_plain(site, "/", &login).contains("mallory"))
    });
    let page = http(site, "/");
    assert!(page.contains("deny_ineffective") && !has_names(&page));
    assert!(!page.contains("mallory") && !page.contains("laptop"));

    // Node 3 is no longer needed by the quorum, but still by the partition.
    let (files, client) = (
        Certificates::generate(),
        client_login("PLAIN", "admin", "secret"),
    );
    let client = format!("security.protocol=SASL_PLAINTEXT\n{client}");
    eventually("two voters", || {
        (files.run(trio.addresses()[0], &client, "voter remove 3", "")).ok()
    });
    let path = "/may-stop?without=2";
    wait_until("the partition's name", || {
        get_plain(trio.site(3), path, &login).contains("such as payroll-0")
    });
    let verdict = http(trio.site(3), path);
    assert_status(&verdict, "503");
    assert!(verdict.contains("1 partition(s)") && !verdict.contains("payroll"));
}
