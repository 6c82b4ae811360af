//! The commands against three processes, of which one is killed or frozen.

use std::{io::Write as _, thread, time::Duration};

use seedlog_test_support::{
    paths::temp_dir,
    running::Running,
    shell::{column, errors, numbers, run},
    trio::{PARTITIONS, TOPIC, Trio},
};

const LINES: usize = 4_000;

/// Fails the node that both leads the partition and coordinates the group, while records flow.
fn survive(fail: fn(&mut Trio, usize)) {
    let dir = temp_dir();
    let mut trio = Trio::new(dir.path(), 4_000, None);
    trio.begin();
    let addresses: Vec<String> = trio.addresses().iter().map(ToString::to_string).collect();
    let ok = |line: &str| {
        let output = run(
            &addresses.join(","),
            &format!("{line} --timeout-ms 60000"),
            b"",
        );
        assert!(output.status.success(), "{line}: {}", errors(&output));
        String::from_utf8(output.stdout).unwrap()
    };
    ok(&format!(
        "group reset-offsets g -t {TOPIC} --to-earliest --execute"
    ));
    let described = ok("group describe g");
    let victim: usize = described
        .lines()
        .next()
        .unwrap()
        .rsplit(' ')
        .next()
        .unwrap()
        .parse()
        .unwrap();
    let partition = (0..PARTITIONS)
        .find(|partition| trio.leader(*partition) == victim)
        .unwrap();

    // The victim is also the only bootstrap server.
    let start = |line: String| Running::start(&addresses[victim - 1], &line);
    let mut producer = start(format!("produce -t {TOPIC} -p {partition}"));
    let mut consumers = ["-g g", "--from-beginning"]
        .map(|flags| start(format!("consume -t {TOPIC} -n {LINES} {flags}")));
    let outputs = consumers.each_mut().map(Running::lines);
    let mut input = producer.0.stdin.take().unwrap();
    writeln!(input, "1").unwrap();
    outputs
        .iter()
        .for_each(|output| assert_eq!(output.take(1), "1\n"));
    for number in 2..=LINES {
        writeln!(input, "{number}").unwrap();
        thread::sleep(Duration::from_micros(100));
        if number == LINES / 2 {
            fail(&mut trio, victim);
        }
    }
    drop(input);

    assert_eq!(ok("group list"), "g\n");
    assert_eq!(producer.status(), Some(0));
    for (consumer, output) in consumers.iter_mut().zip(outputs) {
        assert!(
            output.take(LINES - 1) == numbers(LINES)[2..],
            "lost, duplicated or reordered"
        );
        assert_eq!(consumer.status(), Some(0));
    }
    assert_eq!(column(&ok("group describe g"), "LAG"), ["0"; 3]);
}

#[test]
fn commands_survive_kill_9_of_the_leader_and_coordinator() {
    survive(|trio, node| trio.kill(&[node]));
}

#[test]
fn commands_survive_a_frozen_leader_and_coordinator() {
    survive(|trio, node| trio.pause(node));
}
