//! Input files as editors and spreadsheets save them.

use std::fs;

use seedlog_test_support::shell::{Broker, errors, tool};

const MARKED: &str = "\u{feff}k:v\r\n";

fn keyed(broker: &Broker, topic: &str) -> String {
    broker.ok(
        &format!("consume {topic} --from-beginning -e --print-key"),
        b"",
    )
}

#[test]
fn a_byte_order_mark_is_no_part_of_the_first_record() {
    let broker = Broker::start();
    broker.ok("produce text --key-separator :", MARKED.as_bytes());
    assert_eq!(keyed(&broker, "text"), "k\tv\n");

    broker.ok("produce raw --raw --key-separator :", MARKED.as_bytes());
    assert_eq!(keyed(&broker, "raw"), "\u{feff}k\tv\r\n");
    let console = tool(
        &broker.address,
        "kafka-console-producer @ --topic kafka",
        MARKED,
    );
    assert!(console.status.success(), "{console:?}");
    assert_eq!(keyed(&broker, "kafka"), "null\t\u{feff}k:v\n");

    let utf16 = Vec::from_iter(MARKED.encode_utf16().flat_map(u16::to_le_bytes));
    let (status, error) = broker.fails("produce text", &utf16);
    assert!(status == 1 && error.contains("is UTF-16"), "{error}");
    assert_eq!(keyed(&broker, "text"), "k\tv\n");
}

#[test]
fn a_blank_line_that_can_be_no_record_is_skipped() {
    let broker = Broker::start();
    broker.ok(
        "produce t -p 0 --key-separator :",
        b"a:1\r\n\r\nb:2\r\n \r\n\r\n",
    );
    assert_eq!(keyed(&broker, "t"), "a\t1\nb\t2\n");
    let (_, error) = broker.fails("produce t --key-separator :", b"\nc\n");
    assert!(error.contains("line 2"), "{error}");

    broker.ok("produce empty", b"\n");
    assert_eq!(keyed(&broker, "empty"), "null\t\n");
}

#[test]
fn a_rejected_file_of_kafkas_tools_names_its_cause() {
    let broker = Broker::start();
    let file = broker.data.path().join("input");
    let reset = "kafka-consumer-groups @ --reset-offsets --group g --execute --from-file";
    let delete = "kafka-delete-records @ --offset-json-file";
    for (line, text, cause) in [
        (reset, "g;t;0;5\n", "line 1 has semicolons"),
        (reset, "t\t0\t5\n", "line 1 has tabs"),
        (reset, "t,0,5\rt,1,5\r", "CR alone"),
        (reset, "t,0,5\n\nt,1,5\n", "line 2 is empty"),
        (
            reset,
            "Topic,Partition,Offset\nt,0,5\n",
            "line 1 is a header",
        ),
        (reset, "g,t,0,\n", "line 1 has an empty offset"),
        (reset, "t,0,5.0\n", "the offset \"5.0\""),
        (reset, "t,0,5\nt,1,1,234\n", "its number of fields is 4"),
        (
            delete,
            r#"{"partitions":[{"topic":"t","partition":"0","offset":1}]}"#,
            "no quotes",
        ),
    ] {
        fs::write(&file, text).unwrap();
        let output = tool(&broker.address, &format!("{line} {}", file.display()), "");
        assert!(
            output.status.code() == Some(2) && errors(&output).contains(cause),
            "{text}: {output:?}"
        );
    }
}
