//! `seedlog test` on shell commands. `.ci/long applications` runs it on foreign clients.

use std::{fs, process::Command};

use seedlog_test_support::{
    app_test::{clean_run, command, only_run, test},
    paths::temp_dir,
    shell::{errors, filled, numbers},
};

#[test]
fn a_producer_loses_acknowledged_writes_only_with_acks_1() {
    let produce = |acks| {
        let lines = "i=0; while echo $$-$((i += 1)); do sleep 0.05; done";
        test(
            "--seed 1 --instances 1 --topic t --json",
            &format!("{lines} | $SEEDLOG produce -t t --acks {acks} -b {{bootstrap}}"),
        )
    };
    let (unsafe_run, safe_run) = std::thread::scope(|scope| {
        let unsafe_run = scope.spawn(|| produce("1"));
        let safe_run = produce("all");
        (unsafe_run.join().unwrap(), safe_run)
    });
    let run = only_run(&unsafe_run);
    assert_eq!(
        (
            unsafe_run.status.code(),
            run["findings"][0]["cause"].as_str()
        ),
        (Some(1), Some("acks")),
        "{run}"
    );
    let run = clean_run(&safe_run);
    assert!(
        run["faults"]
            .as_array()
            .unwrap()
            .iter()
            .any(|fault| fault["kind"] == "unreplicated-write" && fault["fired"] == true),
        "{run}"
    );
}

/// Copies every second record.
const HALVING: &str = "$SEEDLOG consume in -g g --from-beginning -b {bootstrap} \
    | while read -r kept && read -r dropped; do echo $kept; done | $SEEDLOG produce out -b {bootstrap}";

#[test]
fn output_alone_finds_lost_input() {
    let output = test(
        "--only none --settle 0 --instances 1 --input in --output out --json",
        HALVING,
    );
    let run = only_run(&output);
    let summary = run["findings"][0]["summary"].as_str().unwrap_or_default();
    assert!(
        output.status.code() == Some(1) && summary.ends_with("missing from the output"),
        "{run}"
    );
}

#[test]
fn a_run_that_checked_nothing_is_inconclusive_in_junit_too() {
    let unacknowledged =
        "while echo x; do sleep 0.05; done | $SEEDLOG produce out --acks 0 -b {bootstrap}";
    let check = |options: &str, script, reason: &str| {
        let directory = temp_dir();
        let options = format!("--only none --instances 1 --topic out --junit junit.xml {options}");
        let output = command(directory.path(), options.split_whitespace(), script)
            .output()
            .unwrap();
        let junit = fs::read_to_string(directory.path().join("junit.xml")).unwrap();
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        assert!(
            junit.contains(&format!("<error message=\"{reason}")),
            "{junit}"
        );
    };
    std::thread::scope(|scope| {
        scope.spawn(|| check("--input in", HALVING, "nothing checked whether"));
        scope.spawn(|| {
            check(
                "--input in --expect exactly-once",
                HALVING,
                "nothing checked whether",
            )
        });
        check("", unacknowledged, "nothing was checked");
    });
}

#[test]
fn invalid_options_leave_no_earlier_verdict() {
    let directory = temp_dir();
    let junit = directory.path().join("junit.xml");
    fs::write(&junit, "<testsuite/>").unwrap();
    let options = ["--junit", "junit.xml", "--output", "out"];
    let output = command(directory.path(), options, "true").output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert_eq!(fs::read_to_string(junit).unwrap(), "");
}

#[test]
fn commands_reach_the_brokers_of_the_run_and_not_those_of_the_shell() {
    let outer = filled(3);
    let run = |login: &[&str]| {
        let directory = temp_dir();
        fs::write(directory.path().join("outer.properties"), "").unwrap();
        let setup = r#"$SEEDLOG topic delete t; $SEEDLOG topic create t
            [ -z "$SCHEMA_REGISTRY_URL" ] && [ "$SEEDLOG_COMMAND_CONFIG" != outer.properties ] &&
            $SEEDLOG schema list 2>&1 | grep 'has no schema registry'"#;
        let options =
            "--only none --brokers 1 --instances 1 --input t --output out --json".split(' ');
        let commands = [
            ["--setup", setup],
            ["--feed", "{ tee /dev/fd/3 | $SEEDLOG produce t; } 3>&1"],
            [
                "--check",
                "$SEEDLOG consume out --from-beginning -e | grep seedlog-",
            ],
        ];
        let output = command(
            directory.path(),
            options
                .chain(commands.concat())
                .chain(login.iter().copied()),
            "$SEEDLOG consume t -g g --from-beginning | $SEEDLOG produce out",
        )
        .env("SEEDLOG_BOOTSTRAP_SERVER", &outer.address)
        .env("SEEDLOG_COMMAND_CONFIG", "outer.properties")
        .env("SCHEMA_REGISTRY_URL", format!("http://{}", outer.address))
        .output()
        .unwrap();
        assert_eq!(outer.ok("consume t --from-beginning -e", b""), numbers(3));
        assert!(!output.stdout.is_empty(), "{}", errors(&output));
        clean_run(&output);
    };
    run(&[]);
    run(&["--sasl", r#"shop:a "b\"#]);
    assert_eq!(outer.ok("topic list", b""), "t\n");
}

#[test]
fn an_application_that_does_not_run_has_no_verdict() {
    for (options, script, expected) in [
        (
            "--input in --timeout 1",
            "sleep 600",
            "INCONCLUSIVE: the application did not connect within 1 s",
        ),
        (
            "--feed false",
            "sleep 600",
            "--feed exited before the end of its input",
        ),
        (
            "--sasl a:secret --timeout 1",
            "sleep 600",
            r#"--sasl a:"$SASL_PASSWORD" "#,
        ),
        (
            "--input in",
            r"printf 'no\033[2Jconfig\n'; exit 7",
            "exit status: 7)\n  | no\\u{1b}[2Jconfig\n",
        ),
    ] {
        let output = test(options, script);
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(
            output.status.code() == Some(2)
                && text.contains(expected)
                && text.contains("repeat: seedlog test --seed "),
            "{text}"
        );
    }
}

#[test]
fn invalid_options_are_named() {
    for (options, expected) in [
        ("--expect exactly-once --output out", "--input"),
        ("--output out", "name the topic with --topic"),
        ("--listen 0.0.0.0:9092", "loopback"),
        ("--listen localhost:9092 --instances 2", "--instances 1"),
        ("--sasl alice", "USER:PASSWORD"),
        ("--skip zombi", "zombie"),
        ("--only zombie:t", "have a target"),
        ("--skip refuse:Produce/out+long", "expected a topic"),
        ("--skip zombie+long", "no +long form"),
        ("--only broker-kill:1", "cannot have a target"),
        ("--skip broker-kill+long", "+long and +backlog"),
        ("--only proxy-kill:DB/2", "NAME of a --proxy"),
        ("--input t --template {id}{int:2..1}", "{int:1..100}"),
        ("--for 10", "such as 90s"),
        ("--input t --bad-input", "good records"),
        ("--proxy DB=postgres://localhost:5432", "DB=localhost:5432"),
        ("--proxy DB=127.0.0.1:0", "--proxy DB: cannot connect"),
        ("--config missing.toml", "missing.toml"),
        ("--input a,", "expected topics"),
        ("--setup false", "--setup failed"),
        ("--input t --output t", "must be different"),
        ("--input t --template x", "contains {id}"),
        ("--topic a/b", "a/b"),
        ("--override log.dirs=x", "log.dirs cannot be set"),
        (
            "--junit missing/junit.xml",
            "cannot write missing/junit.xml",
        ),
    ] {
        let output = test(options, "true");
        assert!(
            output.status.code() == Some(2) && errors(&output).contains(expected),
            "{options}: {}",
            errors(&output)
        );
    }
}

#[test]
fn options_come_from_a_file_unless_the_command_line_has_them() {
    let run = |file: &str| {
        let directory = temp_dir();
        fs::write(directory.path().join("seedlog-test.toml"), file).unwrap();
        let output = Command::new(env!("CARGO_BIN_EXE_seedlog"))
            .args(["test", "--seed", "7", "--timeout=1"])
            .env("TMPDIR", directory.path())
            .current_dir(directory.path())
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(2));
        errors(&output) + &String::from_utf8_lossy(&output.stdout)
    };
    for (file, expected) in [
        (
            "\u{feff}command = ['sleep', 600]\r\ntimeout = 99\r\nfor = '1h'\r\ninput = ['a', 'b']\r\n[override]\r\nnum.partitions = 2\r\n",
            "repeat: seedlog test --seed 7 --timeout=1 --input a --input b --override num.partitions=2 -- sleep 600\n",
        ),
        ("inptu = 'in'", "unknown option \"inptu\""),
        ("command = 'python app.py'", "must be a list"),
        ("json = true\ninput = in", "seedlog-test.toml: line 2"),
    ] {
        let text = run(file);
        assert!(text.contains(expected), "{text}");
    }
}
