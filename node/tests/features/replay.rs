//! Recording and replay.

use std::{
    fs::{self},
    process::{Command, Stdio},
};

use seedlog_test_support::{
    broker::Process,
    features::eventually,
    paths::{self, temp_dir},
};

/// Runs the commands of the book's page. Numbers that vary are matched by position.
#[test]
fn the_walk_through_has_the_output_of_the_book() {
    let directory = temp_dir();
    let records = directory.path().join("recordings");
    let broker = Process::dev(
        &directory.path().join("data"),
        &["--record", records.to_str().unwrap()],
        Stdio::null(),
    );
    let path = format!(
        "{}:{}",
        paths::binary().parent().unwrap().display(),
        std::env::var("PATH").unwrap()
    );
    let shell = |script: &str| {
        let mut command = Command::new("sh");
        command
            .args(["-c", script])
            .current_dir(&directory)
            .env("PATH", &path)
            .env("SEEDLOG_BOOTSTRAP_SERVER", broker.address().to_string());
        String::from_utf8(command.output().unwrap().stdout).unwrap()
    };
    let page =
        fs::read_to_string(paths::workspace().join("book/src/operations/recording.md")).unwrap();
    let blocks: Vec<&str> = page
        .split("```console\n")
        .skip(1)
        .map(|rest| rest.split_once("```").unwrap().0)
        .collect();
    let varying = regex_lite::Regex::new(
        r"#\d+|\d+\.\d+s|connection \d+|:\d+|id=\d+|\d+ inputs.*|then from 3|and none later",
    )
    .unwrap();
    let stable = |text: &str| {
        varying
            .replace_all(text, "*")
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
    };
    let input = regex_lite::Regex::new(r"#(\d+)").unwrap();
    let mut inputs: Vec<(String, String)> = Vec::new();
    for step in blocks.iter().flat_map(|block| block.split("$ ").skip(1)) {
        let (command, expected) = step.split_once('\n').unwrap();
        let until = |command: String, (book, ours): &(String, String)| {
            command.replace(&format!("--until {book}"), &format!("--until 0{ours}"))
        };
        let command = inputs.iter().fold(command.to_owned(), until);
        if command.contains("replay") {
            // The node still runs, and writes its recording twice a second.
            eventually("the recording", || {
                shell("seedlog replay recordings/* --partition orders-0 --offset 1")
                    .contains("auditors")
                    .then_some(())
            });
        }
        let output = shell(&command);
        assert_eq!(stable(&output), stable(expected), "{command}\n{output}");
        inputs.extend(
            input
                .captures_iter(expected)
                .zip(input.captures_iter(&output))
                .map(|(book, ours)| (book[1].to_owned(), ours[1].to_owned())),
        );
    }
    assert!(blocks.len() > 2 && !inputs.is_empty());
}
