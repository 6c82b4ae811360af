//! The source dies, or changes under the link.

use std::{fs, io::Write as _, os::unix::fs::FileExt as _, thread, time::Duration};

use seedlog_test_support::{
    application::wait_until,
    broker::Site,
    data::now_ms,
    linking::{Side, Writer, assert_absent},
    raw::Output,
    security::PASSWORD,
};

use super::{COMPACTED, Secured, jars, kafka_node, make_gaps, seedlog};
use crate::scenarios::Setting;

pub(super) fn failover(setting: &Setting) -> String {
    let (site, old) = kafka_node(setting);
    let secured = Secured::add_to(&[&site]);
    site.configure("connections.max.reauth.ms=3000");
    let kafka = site.start_kafka(&jars());
    let (mut target, new) = secured.start(setting, &old, "");
    old.ok("topic create t");
    let mut writer = Writer::new(&old, "t", Some("id"));
    writer.transact("a", true);
    new.ok("link create old");
    new.assert_mirrors(&old, "t", 0);

    let rotated = format!("{PASSWORD}-2");
    Secured::set_password(&old, &rotated);
    wait_until("the condition", || {
        new.ok("cluster status").contains("Authentication failed")
    });
    let file = secured.write_file(&rotated);
    writer.write("open");
    old.produce("t", "b");
    new.assert_mirrors(&old, "t", 0);
    assert_eq!(new.read("t"), "a");

    kafka.kill();
    let printed = new.follow_book("Fail over", &old);
    assert!(
        printed
            .lines()
            .any(|it| it.split_whitespace().eq(["t", "0", "4", "0", "1"])),
        "{printed}"
    );
    new.produce("t", "c");
    assert_eq!(new.read("t"), "a b c");

    // Kafka's own abort marker then lies above the cutover offset.
    let _kafka = site.start_kafka(&jars());
    Writer::new(&old, "t", Some("id"));
    let copy_back = format!("link copy-back old --source-config {}", file.display());
    new.fails(&copy_back, "AUTHORIZATION_FAILED");
    old.ok("acl add link --topic t --operation write");
    wait_until("the copy", || {
        new.shell(&format!("seedlog {copy_back}")).is_ok()
    });
    assert_eq!(old.read("t"), "a b c");
    target.kill(&[1, 2, 3]);
    assert_absent(&setting.dir.join("seedlog"), PASSWORD);
    "read_committed reaches the end, and no file has a password".to_owned()
}

/// Each topic is named after its fate.
const CAUSES: [(&str, &str); 7] = [
    ("shorter", "diverged"),
    ("rewritten", "diverged"),
    ("deleted", "topic_deleted"),
    ("recreated", "topic_recreated"),
    ("legacy", "old_format"),
    ("flipped", "corrupt"),
    ("late", "compacted"),
];

pub(super) fn each_cause(setting: &Setting) -> String {
    let ((site, old), (_target, new)) = (kafka_node(setting), seedlog(setting, ""));
    let kafka = site.start_kafka(&jars());
    old.ok("topic create shorter rewritten deleted recreated legacy flipped trimmed");
    old.ok(&format!(
        "topic create late {COMPACTED} --config delete.retention.ms=1000"
    ));
    for topic in CAUSES.map(|it| it.0).into_iter().chain(["trimmed"]) {
        let mut writer = Writer::new(&old, topic, None);
        assert_eq!([writer.write("a"), writer.write("b")], [0, 1]);
    }
    new.follow_book("Mirror", &old);
    new.ok("link pause old");

    kafka.kill();
    let path = |topic: &str| site.partition(topic, 0).join("00000000000000000000.log");
    let open = |topic: &str| fs::File::options().write(true).open(path(topic)).unwrap();
    let size = |topic: &str| fs::metadata(path(topic)).unwrap().len();
    for topic in ["shorter", "rewritten"] {
        open(topic).set_len(size(topic) / 2).unwrap();
    }
    open("legacy")
        .write_all_at(&legacy_message(2), size("legacy"))
        .unwrap();
    thread::sleep(Duration::from_secs(1));
    let kafka = site.start_kafka(&jars());
    old.ok("topic delete deleted recreated");
    old.ok("topic create recreated");
    for topic in ["rewritten", "recreated", "flipped", "trimmed"] {
        let mut writer = Writer::new(&old, topic, None);
        writer.write("x");
        writer.write("y z");
    }
    open("flipped")
        .write_all_at(b"?", size("flipped") - 2)
        .unwrap();
    old.ok("topic trim trimmed -p 0 --before-offset 4");
    make_gaps(&old, "late");
    new.ok("link resume old");

    for (topic, cause) in CAUSES {
        let status = new.await_status(topic, "cause", cause);
        assert!(
            cause != "diverged" || status["failed_at_offset"] == 1,
            "{status}"
        );
        assert_eq!(
            new.read(topic),
            if topic == "flipped" { "a b x" } else { "a b" }
        );
    }
    new.await_status("trimmed", "skipped_offsets", 1);
    open("flipped")
        .write_all_at(b"z", size("flipped") - 2)
        .unwrap();
    new.ok("link resume old");
    // Group offsets wait for a failed mirror, and deletions wait for them.
    new.ok("link alter old --exclude-topics 'shorter|legacy|late'");
    new.ok("link resync old -t rewritten,recreated --accept-data-loss");
    for topic in ["trimmed", "flipped", "rewritten", "recreated"] {
        new.assert_mirrors(&old, topic, 0);
    }

    assert_dry_run_names_old_format(setting, &old);

    kafka.kill();
    let _other = Site::with(
        &setting.dir.join("other"),
        site.address(),
        &format!("listeners=PLAINTEXT://{}", site.address()),
    )
    .start();
    old.produce("trimmed", "$(seq 9)");
    new.await_status("trimmed", "cause", "cluster_changed");
    assert_eq!(new.read("trimmed"), "z");
    "each stops its partition with its cause, and the records stay".to_owned()
}

fn assert_dry_run_names_old_format(setting: &Setting, old: &Side) {
    old.ok("topic trim legacy -p 0 --before-offset 2");
    let empty = Site::new(&setting.dir.join("empty"), None, "");
    let _empty = empty.start();
    let report = Side(vec![empty.address()]).ok(&format!(
        "link create old --source {} --dry-run",
        old.servers()
    ));
    assert_eq!(report.matches("in format v0 or v1").count(), 1, "{report}");
    assert!(report.contains("topic legacy begins with"), "{report}");
}

/// A message in format v1, which Kafka 4 no longer writes but still serves.
fn legacy_message(offset: i64) -> Vec<u8> {
    let (mut message, mut entry) = (Output::default(), Output::default());
    message
        .i16(0x0100)
        .i64(now_ms())
        .i32(-1)
        .i32(1)
        .bytes
        .push(b'v');
    let mut crc = flate2::CrcWriter::new(Vec::new());
    crc.write_all(&message.bytes).unwrap();
    entry
        .i64(offset)
        .i32(i32::try_from(message.bytes.len()).unwrap() + 4)
        .i32(crc.crc().sum().cast_signed());
    [entry.bytes, message.bytes].concat()
}
