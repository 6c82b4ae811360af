//! `seedlog test`: runs an unmodified application under faults, and judges it by what the brokers saw.

mod args;
mod brokers;
mod feeder;
mod history;
mod incarnation;
mod instances;
mod judge;
mod logs;
mod plan;
mod recorder;
mod report;
mod run;
mod scenarios;
mod story;
mod template;
mod timeline;

use std::{fs, path::Path, process::ExitCode};

pub(super) use self::args::TestArgs;
use self::{args::Guarantee, report::Report};
use super::{
    bootstrap::{CommandError, block_on},
    json,
    output::{print, print_error, print_note},
};
use crate::{logging, signals::StopSignals, sys};

const NO_VERDICT: u8 = 2;
const INTERRUPTED: u8 = 130;

pub(super) fn run(args: &TestArgs) -> ExitCode {
    if let Err(error) = args.validate() {
        print_error(error);
        return ExitCode::from(NO_VERDICT);
    }
    if std::env::var_os("SEEDLOG_LOG").is_some() {
        logging::start();
    }
    let status = block_on(async {
        let mut signals = StopSignals::listen()?;
        // Dropping a run kills its processes.
        tokio::select! {
            status = run_and_report(args) => status,
            () = signals.recv() => Ok(INTERRUPTED),
        }
    });
    ExitCode::from(status.unwrap_or_else(|error| {
        print_error(error);
        NO_VERDICT
    }))
}

async fn run_and_report(args: &TestArgs) -> Result<u8, CommandError> {
    // A bad path must not cost a whole run, and an interrupted run must not leave an old verdict.
    args.reports
        .junit
        .iter()
        .chain(&args.reports.html)
        .try_for_each(|path| write(path, ""))?;
    let seed = args.seed.map_or_else(
        || sys::random().map(|bytes| u32::from_ne_bytes(bytes).into()),
        Ok,
    )?;
    let mut runs = Vec::new();
    for number in 1..=args.runs {
        print_note(format_args!("seed {seed}, run {number} of {}", args.runs));
        runs.push(
            run::run(args, seed)
                .await
                .map_err(|error| CommandError::Message(error.into()))?,
        );
    }
    let report = Report {
        seed,
        repeat: repeat_command(args, args.seed.is_none().then_some(seed)),
        runs,
    };
    if args.reports.json {
        json::print(report.json())?;
    } else {
        report.text().iter().try_for_each(print)?;
    }
    args.reports
        .junit
        .iter()
        .try_for_each(|path| write(path, &report.junit()))?;
    args.reports
        .html
        .iter()
        .try_for_each(|path| write(path, &timeline::page(&report)))?;
    Ok(report.verdict().exit_status())
}

fn write(path: &Path, text: &str) -> Result<(), CommandError> {
    fs::write(path, text).map_err(|error| {
        CommandError::Message(format!("cannot write {}: {error}", path.display()).into())
    })
}

fn repeat_command(args: &TestArgs, random_seed: Option<u64>) -> String {
    // Reports end up in CI logs.
    let word = |text: &str| match args.login() {
        Some((_, password)) if text.contains(password) => {
            let parts = text.split(password).map(|it| {
                if it.is_empty() {
                    String::new()
                } else {
                    shell_word(it)
                }
            });
            Vec::from_iter(parts).join(r#""$SASL_PASSWORD""#)
        }
        _ => shell_word(text),
    };
    let mut words = vec!["seedlog test".to_owned()];
    words.extend(random_seed.map(|seed| format!("--seed {seed}")));
    words.extend(
        std::env::args_os()
            .skip(2)
            .map(|argument| word(&argument.to_string_lossy())),
    );
    words.join(" ")
}

fn shell_word(text: &str) -> String {
    let is_plain = !text.is_empty()
        && text
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "-_./:=,@+".contains(it));
    if is_plain {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_shell_reads_each_word_back() {
        for text in [
            "plain",
            "",
            "a b",
            "it's",
            "$HOME `id` \"x\" \\ *",
            "{a,b}",
            "~",
        ] {
            let script = format!("printf '[%s]' {}", shell_word(text));
            let output = Command::new("sh").args(["-c", &script]).output().unwrap();
            assert_eq!(
                String::from_utf8(output.stdout).unwrap(),
                format!("[{text}]")
            );
        }
    }
}
