//! `seedlog test`.

use seedlog_test_support::app_test::{clean_run, test};

#[test]
fn a_fault_at_produce_hits_the_only_instance_that_writes() {
    let hits = |writer: u16| {
        let consume = "$SEEDLOG consume in --group g --from-beginning -b {bootstrap}";
        let produce = "$SEEDLOG produce -t out -b {bootstrap}";
        let output = test(
            "--seed 1 --input in --topic out --check true --only drop-produce-response --json",
            &format!(
                "{consume} | if [ $SEEDLOG_INSTANCE = {writer} ]; then {produce}; else cat >/dev/null; fi"
            ),
        );
        let run = clean_run(&output);
        assert_eq!(
            run["faults"][0]["detail"],
            format!("dropped the response to 1 Produce request of instance {writer}")
        );
    };
    // The seed prefers one of the two.
    std::thread::scope(|scope| {
        scope.spawn(|| hits(1));
        hits(2);
    });
}
