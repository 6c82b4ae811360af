"""Tests `seedlog test` from outside. Run it with .ci/stages/83-applications, which sets its environment."""

import argparse
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from postgres import postgres

HERE = Path(__file__).resolve().parent
SEEDLOG = os.environ["SEEDLOG"]
CLIENTS = Path(os.environ["CLIENTS"])
OUT = Path(os.environ["OUT"])

PYTHON = [f"{CLIENTS}/python/bin/python", "-B"]
JARS = f"{CLIENTS}/jars/*"
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx128m", "-cp"]
PROGRAMS = {
    "python": [*PYTHON, str(HERE.parents[1] / "clients/python/pipeline.py")],
    "java": [*JAVA, f"{CLIENTS}/java:{JARS}", "Pipeline"],
    "go": [f"{CLIENTS}/go-pipeline"],
}
STREAMS = [*JAVA, f"{CLIENTS}/java:{JARS}", "StreamsPipeline"]

AT_LEAST_ONCE = "--input in --output out --expect at-least-once".split()
EXACTLY_ONCE = "--input in --output out --expect exactly-once".split()
# Each correct form, its options, and its buggy forms. A buggy form has the name of its cause.
FORMS = [
    ("at-least-once", AT_LEAST_ONCE, ["acks", "commit-before-output", "offset-reset"]),
    ("exactly-once", EXACTLY_ONCE, ["offsets-outside-transaction", "zombie", "read-uncommitted"]),
    ("producer", ["--topic", "out"], ["retry-without-idempotence"]),
]
COPIES = " ".join(AT_LEAST_ONCE)
READ_OUT = 'seedlog consume out -b "$KAFKA_BOOTSTRAP_SERVERS" --from-beginning --exit-at-end | sort -u > got'
# Each shape's options, or None for a recipe of the book, and the true cause of its bug.
SHAPES: dict[str, tuple[str | None, str]] = {
    "shutdown": (COPIES, "commit-at-shutdown"),
    "delivery-errors": (COPIES, "ignored-delivery-error"),
    "rewind": (" ".join(EXACTLY_ONCE), "abort-without-rewind"),
    "thread": (f"{COPIES} --skip reject-produce --timeout 40", "stalled"),
    "thread-pool": (f"{COPIES} --ordered --keys 8", "order"),
    "two-outputs": (f"{COPIES} --output audit", "commit-before-output"),
    "join": (f"""--input in --input payments --output out --check '{READ_OUT}; diff "$SEEDLOG_INPUT_IDS" got'""", "check"),
    "filter": (f"""--input in --topic out --expect at-least-once --check '{READ_OUT}; grep -v 7$ "$SEEDLOG_INPUT_IDS" | diff - got'""", "check"),
    "dead-letters": ("--input in --output out,dead --expect at-least-once", "commit-before-output"),
    "fan-out": (" ".join(EXACTLY_ONCE), "offsets-outside-transaction"),
    "two-stages": (f"""--input in --topic middle --topic out --check '{READ_OUT}; diff "$SEEDLOG_INPUT_IDS" got'""", "check"),
    "slow": (COPIES, "commit-before-output"),
    "share": (COPIES, "accept-before-output"),
    "fixed-settings": (
        """--input in,more --output out --expect at-least-once --listen "localhost:$PORT" --sasl 'shop:a:"b\\'""",
        "commit-before-output",
    ),
    "revoke": (COPIES, "commit-after-revoke"),
    "sink": (None, "check"),
    "aggregation": (None, "check"),
    "service": (None, "ignored-delivery-error"),
    "avro": (None, "commit-before-output"),
    "container": (None, "commit-before-output"),
    "ci": (None, "commit-before-output"),
}
INVOICES = """--input in --check 'ls "$SEEDLOG_TEST_DIR" | grep invoice | cut -d. -f2 | diff "$SEEDLOG_INPUT_IDS" -'"""
API = '--proxy "API=127.0.0.1:$PORT"'
STORED = 'curl -s -d "" "$API/values" | diff "$SEEDLOG_INPUT_IDS" -'
# Bugs that need an aimed fault: the arguments, or None for a recipe, and a part of the cause or its explanation. Every seed must find them.
AIMED: dict[str, tuple[str | None, str]] = {
    "timer": (f'{COPIES} -- "$CLIENTS/go-pipeline" timer', "commit-before-output"),
    "outbox": (f"{COPIES} -- python shapes.py outbox", "outbox"),
    "rare-path": ("--input in --output out,dead --expect at-least-once -- node shapes.js rare-path", "commit-before-output"),
    "two-steps": (f"{INVOICES} -- python shapes.py two-steps", "read again after a crash"),
    "out-of-order": (f'{COPIES} -- "$CLIENTS/go-pipeline" out-of-order', "commit-past-unfinished"),
    "tombstone": (f"{COPIES} --bad-input -- node shapes.js tombstone", "bad-input"),
    "undecodable": (f"{COPIES} --bad-input -- python shapes.py undecodable", "bad-input"),
    "upstream-duplicates": (f"{INVOICES} --bad-input duplicate -- python shapes.py upstream-duplicates", "in the input twice"),
    "aggregate": (f"{' '.join(EXACTLY_ONCE)} -- python shapes.py aggregate", "redelivery"),
    "inbox": (None, "read again after a crash"),
    "refused-call": (f"--input in {API} --check '{STORED}' -- python handlers.py refused-call", "was refused"),
    "delivery-timeout": (f"{COPIES} -- python handlers.py delivery-timeout", "ignored-delivery-error"),
    "partial-rewind": (f"{COPIES} -- python handlers.py partial-rewind", "skipped-after-error"),
    "session-timeout": (f"{COPIES} -- node shapes.js session-timeout", "session-timeout"),
    "poll-interval": (f"{COPIES} -- python backlogs.py poll-interval", "poll-interval"),
    "transaction-timeout": (f"{' '.join(EXACTLY_ONCE)} -- python backlogs.py transaction-timeout", "transaction-timeout"),
    "overtaken": (f"{COPIES} {API} -- python handlers.py overtaken", "unknown"),
}
# Bugs whose cause the brokers can see: the options, and that cause.
EXPLAINED = {
    "stays-paused": ("--only reject-produce --timeout 20", "not-fetching"),
    "no-group": ("--only kill-before-output --instances 1 --settle 0", "no-committed-offset"),
}
# Applications after public bug reports, and their options.
REPORTED: dict[str, str] = json.loads((HERE / "reported.json").read_text())
POOL = f'{COPIES} -- "$CLIENTS/go-pipeline" worker-pool'
SHRUNK = ["rare-path", "two-steps", "out-of-order"]
CORRECT = [*PROGRAMS["python"], "at-least-once"]
STATUS = {"passed": 0, "violated": 1, "inconclusive": 2}
TIMEOUT = 1800

Report = dict[str, Any]
Case = Callable[[Path], None]
# For each buggy form, whether seed 1 found the bug.
first_seed: dict[Path, bool] = {}
# The cases with a run that other programs, such as the other cases, left inconclusive.
crowded: set[str] = set()


@contextmanager
def started(work: Path, command: list[str], **environment: str) -> Iterator[subprocess.Popen[str]]:
    with (work / "stderr").open("a") as log:
        process = subprocess.Popen(
            command, cwd=work, env=os.environ | environment, text=True, start_new_session=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log,
        )
    with process:
        try:
            yield process
        finally:
            # Not SIGKILL at once, which would leave the instances running.
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGINT)
            try:
                process.wait(30)
            finally:
                process.kill()


def succeeds(work: Path, command: list[str]) -> str:
    with started(work, command) as process:
        output = process.communicate(timeout=TIMEOUT)[0]
    assert process.returncode == 0, f"{command[0]} exited with status {process.returncode}\n{output}"
    return output


def judge(work: Path, options: list[str], command: list[str], seed: int = 1) -> Report:
    return report_of(work, [SEEDLOG, "test", "--json", "--seed", str(seed), *options, "--", *command], seed)


def judge_script(work: Path, script: str, seed: int, is_buggy: bool, **environment: str) -> Report:
    python = [f"../../clients/python/{name}.py" for name in ("shapes", "handlers", "backlogs", "reported")]
    for file in (*python, "../../clients/js/shapes.js", "invoices.py", "order.avsc"):
        shutil.copy(HERE / file, work)
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    with ExitStack() as stack:
        if "--proxy" in script:
            service = "reported_service.py" if "reported.py" in script else "store.py"
            stack.callback(stack.enter_context(started(work, [*PYTHON, str(HERE / service), str(port)])).kill)
            assert eventually(partial(is_listening, port), 30), f"{service} did not start"
        return report_of(
            work, ["sh", "-c", script], seed, SEED=str(seed), BUG=str(int(is_buggy)), PORT=str(port),
            GUARANTEE="at_least_once" if is_buggy else "exactly_once_v2", PATH=f"{HERE}/bin:{CLIENTS}/python/bin:{os.environ['PATH']}",
            CLASSPATH=f"{CLIENTS}/java:{JARS}", JAVA_TOOL_OPTIONS=" ".join(JAVA[1:-1]), no_proxy="127.0.0.1", **environment,
        )


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def report_of(work: Path, command: list[str], seed: int, **environment: str) -> Report:
    with started(work, command, TMPDIR=str(work), **environment) as process:
        output = process.communicate(timeout=TIMEOUT)[0]
    (work / f"seed-{seed}.json").write_text(output)
    report: Report = json.loads(output)
    for run in report["runs"]:
        say(f"  {run['seconds']:4.0f} s  {work.name}, seed {run['seed']}: {run['verdict']} {' '.join(causes(run))}")
        if "too busy" in (run["reason"] or ""):
            crowded.add(work.name)
    assert process.returncode == STATUS[report["verdict"]], f"{report['verdict']} with exit status {process.returncode}"
    return report


def say(line: str) -> None:
    # One write, so that the lines of parallel cases do not mix.
    print(f"{line.rstrip()}\n", end="", flush=True)


def causes(run: Report) -> list[str]:
    return [finding["cause"] for finding in run["findings"]]


def expect(report: Report, verdict: str, cause: str | None = None) -> None:
    for run in report["runs"]:
        details = json.dumps({key: run.get(key) for key in ("verdict", "reason", "findings")}, indent=2)
        assert run["verdict"] == verdict and causes(run)[:1] == ([cause] if cause else []), f"expected {cause or verdict}: {details}"
    assert report["runs"] and report["verdict"] == verdict, report


def passes(options: list[str], command: list[str], seed: int, work: Path) -> None:
    report = judge(work, options, command, seed)
    expect(report, "passed")
    assert any(fault["fired"] for fault in report["runs"][0]["faults"]), "passed without a fault"


def first_violation(work: Path, options: list[str], command: list[str], cause: str) -> Report:
    for seed in (1, 2, 3):
        report = judge(work, [*options, "--settle", "10"], command, seed)
        if report["verdict"] == "violated":
            break
    expect(report, "violated", cause)
    return report


def fails(options: list[str], command: list[str], cause: str, work: Path) -> None:
    first_seed[work] = False
    run = first_violation(work, options, command, cause)["runs"][0]
    finding = run["findings"][0]
    assert all(finding[field] for field in ("summary", "count", "story", "fix")), finding
    first_seed[work] = run["seed"] == 1


def script_of(shape: str, settle: str = "") -> str:
    options = SHAPES[shape][0]
    # A lower rate lets more cases run at once.
    rate = 50 if shape in ("slow", "two-stages") else 20
    return f"seedlog test --rate {rate} {settle} {options} -- python shapes.py {shape}" if options else (HERE / f"recipes/{shape}.sh").read_text()


def shape_passes(shape: str, seed: int, work: Path) -> None:
    expect(judge_script(work, script_of(shape), seed, is_buggy=False), "passed")


def shape_fails(shape: str, work: Path) -> None:
    for seed in (1, 2, 3):
        report = judge_script(work, script_of(shape, "--settle 10"), seed, is_buggy=True)
        if report["verdict"] == "violated":
            break
    first_seed[work] = seed == 1
    expect(report, "violated", SHAPES[shape][1])
    assert set(causes(report["runs"][0])) <= {SHAPES[shape][1], "unknown"}, report
    assert shape != "thread" or "runs, but stopped" in report["runs"][0]["findings"][0]["summary"], report
    assert shape != "ci" or ElementTree.parse(work / "reports/seedlog.xml").findall("testcase/failure")


def judge_aimed(name: str, seed: int, is_buggy: bool, work: Path) -> None:
    arguments, cause = AIMED[name]
    shrinks = is_buggy and seed == 1 and name in SHRUNK
    if arguments:
        report = judge_script(work, f"seedlog test {'--shrink' * shrinks} --html timeline.html {arguments}", seed, is_buggy)
    else:
        with postgres(work / "postgres.log") as port:
            (work / "seedlog-test.toml").write_text((HERE / f"recipes/{name}.toml").read_text().replace("5432", str(port)))
            report = judge_script(work, "seedlog test", seed, is_buggy, PGUSER="postgres")
    [run] = report["runs"]
    if is_buggy:
        assert run["verdict"] == "violated" and cause in "{cause} {explanation}".format(**run["findings"][0]), run["findings"] or run
    else:
        expect(report, "passed")
        assert run["exercised"]["kills"] >= 8 and all(topic["faults"] for topic in run["exercised"]["topics"]), run["exercised"]
    if shrinks:
        shrunk = report["shrunk"]
        say(f"          {work.name}: {shrunk}")
        assert shrunk and len(shrunk["faults"]) <= 2 and shrunk["failures"] >= 4 and shrunk["runs"] == 5, shrunk


def is_explained(name: str, work: Path) -> None:
    options, cause = EXPLAINED[name]
    expect(judge_script(work, f"seedlog test {COPIES} {options} -- python handlers.py {name}", 1, is_buggy=True), "violated", cause)


def judge_reported(name: str, mode: str, is_buggy: bool, work: Path) -> None:
    options = f"{'--quick' * (mode == 'quick')} {'--settle 10' * is_buggy} {REPORTED[name]}"
    report = judge_script(work, f"seedlog test {options} -- python reported.py {name}", 1, is_buggy)
    assert report["verdict"] == ("violated" if is_buggy else "passed"), report["runs"][0]["findings"] or report["runs"][0]["reason"]


def later_runs_take_the_untried_faults(work: Path) -> None:
    check = "echo >> runs; [ $(wc -l < runs) != 2 ]"
    report = judge(work, [*AT_LEAST_ONCE, "--quick", "--for", "1h", "--keep", "--check", check], CORRECT)
    first, second = ([fault["name"] for fault in run["faults"][1:] if fault["fired"]] for run in report["runs"])
    untried = report["runs"][0]["untried"]
    assert second and set(second) <= set(untried) and not set(first) & set(untried), report
    assert report["runs"][1]["untried"] == [name for name in untried if name not in second], report
    assert ",".join(second) in report["repeat"], report["repeat"]
    assert (Path(report["runs"][0]["directory"]) / "instance-1.log").exists()


def early_commit_gets_its_kill(work: Path) -> None:
    script = f"seedlog test --only kill-at-early-commit --settle 10 {REPORTED['worker_pool']} -- python reported.py worker_pool"
    expect(judge_script(work, script, 1, is_buggy=True), "violated", "commit-past-unfinished")


def pool_is_caught(seed: int, work: Path) -> None:
    expect(judge_script(work, f"seedlog test --settle 10 {POOL}", seed, is_buggy=True), "violated", "commit-past-unfinished")


def pool_is_caught_behind_feed(work: Path) -> None:
    feed = """--feed '{ tee /dev/fd/3 | seedlog produce in; } 3>&1'"""
    report = judge_script(work, f"seedlog test --only kill-at-early-commit --rate 10 --settle 10 {feed} {POOL}", 1, is_buggy=True)
    expect(report, "violated", "commit-past-unfinished")


def pool_passes(seed: int, work: Path) -> None:
    expect(judge_script(work, f"seedlog test {POOL}", seed, is_buggy=False), "passed")


def outbox_survives_a_kill_in_the_gap(seed: int, work: Path) -> None:
    report = judge_script(work, f"seedlog test --quick {AIMED['outbox'][0]}", seed, is_buggy=False)
    expect(report, "passed")
    assert any(fault["fired"] for fault in report["runs"][0]["faults"] if fault["name"] == "kill-at-early-commit"), report


def pass_has_three_lines(work: Path) -> None:
    # Its text is not parsed, so any failure may be due to the load.
    crowded.add(work.name)
    command = [SEEDLOG, "test", *AT_LEAST_ONCE, "--only", "long-backlog", "--backlog", "3000"]
    held, under, advice = succeeds(work, [*command, "--", *CORRECT]).splitlines()
    assert held.startswith("PASSED: all ") and under.endswith("a backlog of 3000 records") and "maximum poll interval of 300 s" in advice
    assert "\nleft:   " in succeeds(work, [*command, "--details", "--", *CORRECT])


def duplicates_get_no_time(work: Path) -> None:
    check = 'sed 9p "$SEEDLOG_INPUT_IDS.first" | diff "$SEEDLOG_INPUT_IDS" -'
    keep_list = '[ -e "$SEEDLOG_INPUT_IDS.first" ] || cp "$SEEDLOG_INPUT_IDS" "$SEEDLOG_INPUT_IDS.first"'
    report = judge(work, [*AT_LEAST_ONCE, "--only", "none", "--check", f"{keep_list}; {check}"], CORRECT)
    expect(report, "violated", "check")
    assert report["runs"][0]["waited"] is None, report


def bug_has_no_verdict(arguments: str, reason: str, work: Path) -> None:
    try:
        report = judge_script(work, f"seedlog test {arguments}", 1, is_buggy=True)
    finally:
        for pid in " ".join(path.read_text() for path in work.glob("*.pids")).split():
            with suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
    expect(report, "inconclusive")
    assert reason in report["runs"][0]["reason"], report


def crashes_are_reported(work: Path) -> None:
    # Without --setup, the table is missing.
    [run] = judge_script(work, "seedlog test --input in --timeout 15 -- python shapes.py sink", 1, is_buggy=False)["runs"]
    assert run["verdict"] != "passed" and any(it["count"] > 1 and "no such table" in str(it["output"]) for it in run["exits"]), run


def parents() -> dict[int, int]:
    """Returns the parent of each process that has not exited."""
    rows = map(str.split, subprocess.check_output(["ps", "-eo", "pid=,ppid=,stat="], text=True).splitlines())
    return {int(pid): int(parent) for pid, parent, state in rows if not state.startswith("Z")}


def eventually(condition: Callable[[], object], seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while not condition() and time.monotonic() < deadline:
        time.sleep(0.1)
    return bool(condition())


def ctrl_c_leaves_no_process(work: Path) -> None:
    pids = work / "pids"
    pids.touch()
    # A shell's background job ignores SIGINT.
    wrapper = ["sh", "-c", f'sleep 600 & echo $$ $! >> {pids.name}; exec "$@"', "sh"]
    with started(work, [SEEDLOG, "test", *AT_LEAST_ONCE, "--", *wrapper, *CORRECT], TMPDIR=str(work)) as process:
        # After a restart, the children of a killed instance are covered too.
        assert eventually(lambda: len(pids.read_text().splitlines()) > 2, 120), "no instance was restarted"
        children = {pid for pid, parent in parents().items() if parent == process.pid}
        assert children
        os.killpg(process.pid, signal.SIGINT)
        assert process.wait(10) not in (0, 1), "an interrupted run has no verdict"
    ours = children | set(map(int, pids.read_text().split()))
    eventually(lambda: not ours & parents().keys(), 2)
    left = ours & parents().keys()
    for pid in left:
        os.kill(pid, signal.SIGKILL)
    assert not left, f"still running: {left}"


def is_inconclusive(command: list[str], reason: str, work: Path) -> None:
    report = judge(work, [*AT_LEAST_ONCE, "--timeout", "10"], command)
    expect(report, "inconclusive")
    run = report["runs"][0]
    assert reason in run["reason"] and run["seconds"] < 40, run


def failing_check_is_a_violation(work: Path) -> None:
    report = judge(work, [*AT_LEAST_ONCE, "--check", "echo $((6 * 7)) rows are missing; exit 3"], CORRECT)
    expect(report, "violated", "check")
    assert "42 rows are missing" in json.dumps(report["runs"][0]["findings"]), "the check's output is not shown"


def check_sees_the_ids_of_a_template(work: Path) -> None:
    check = """
        cp "$SEEDLOG_INPUT_IDS" ids && cp "$SEEDLOG_TEST_DIR"/instance-* . &&
        "$SEEDLOG" consume out -b "$KAFKA_BOOTSTRAP_SERVERS" --from-beginning --exit-at-end > values
    """
    wrapper = ["sh", "-c", 'touch "$SEEDLOG_TEST_DIR/instance-$SEEDLOG_INSTANCE"; exec "$@"', "sh"]
    expect(judge(work, [*AT_LEAST_ONCE, "--template", '{"order":"{id}"}', "--check", check], [*wrapper, *CORRECT]), "passed")
    ids = (work / "ids").read_text().splitlines()
    assert len(set(ids)) == len(ids) > 100
    assert {json.loads(value)["order"] for value in (work / "values").read_text().splitlines()} == set(ids)
    assert sorted(path.name for path in work.glob("instance-*")) == ["instance-1", "instance-2"]


def bootstrap_is_replaced_in_an_argument(work: Path) -> None:
    expect(judge(work, AT_LEAST_ONCE, ["env", "KAFKA_BOOTSTRAP_SERVERS={bootstrap}", *CORRECT]), "passed")


def two_runs_are_two_junit_cases(work: Path) -> None:
    report = judge(work, ["--topic", "out", "--runs", "2", "--junit", "junit.xml"], [*PROGRAMS["go"], "producer"])
    expect(report, "passed")
    cases = list(ElementTree.parse(work / "junit.xml").iter("testcase"))
    assert len(report["runs"]) == len({case.get("name") for case in cases}) == 2
    assert not any(case.findall("failure") + case.findall("error") for case in cases)


def exploration_takes_new_seeds_until_one_fails(work: Path) -> None:
    options = ["--topic", "out", "--only", "drop-produce-response", "--check", "echo >> runs; [ $(wc -l < runs) != 3 ]"]
    report = judge(work, [*options, "--for", "1h"], [*PROGRAMS["go"], "producer"])
    assert [(run["seed"], run["verdict"]) for run in report["runs"]] == [(1, "passed"), (2, "passed"), (3, "violated")], report
    assert "--seed 3 " in report["repeat"] and "--for" not in report["repeat"], report["repeat"]
    expect(judge(work, [*options, "--for", "1s"], [*PROGRAMS["go"], "producer"]), "passed")


def violation_in_junit_and_timeline(work: Path) -> None:
    markup = '</script>]]><!--<b id="injected">&amp;'
    options = [*AT_LEAST_ONCE, "--junit", "junit.xml", "--html", "timeline.html"]
    run = first_violation(work, options, ["env", f"MARKUP={markup}", *PROGRAMS["python"], "acks"], "acks")["runs"][0]
    [suite] = ElementTree.parse(work / "junit.xml").iter("testsuite")
    [failure] = suite.findall("testcase/failure")
    assert (suite.get("tests"), suite.get("failures")) == ("1", "1"), suite.attrib
    assert run["findings"][0]["summary"] in f"{failure.get('message')} {failure.text}"
    fired = sum(bool(fault["fired"]) for fault in run["faults"])
    assert fired
    succeeds(work, ["node", str(HERE / "timeline.cjs"), "timeline.html", str(fired), markup])


def all_cases(seeds: int) -> Iterator[tuple[str, Case]]:
    for name in AIMED:
        for seed in range(1, min(seeds, 3) + 1):
            yield f"aimed-{name}-buggy-{seed}", partial(judge_aimed, name, seed, True)
            yield f"aimed-{name}-correct-{seed}", partial(judge_aimed, name, seed, False)
    for seed in range(1, 6):
        yield f"buggy-pool-{seed}", partial(pool_is_caught, seed)
    for name in EXPLAINED:
        yield f"explained-{name}", partial(is_explained, name)
    for name in REPORTED:
        for mode in ("default", "quick"):
            yield f"reported-{name}-{mode}-buggy", partial(judge_reported, name, mode, True)
            yield f"reported-{name}-{mode}-correct", partial(judge_reported, name, mode, False)
    # The languages alternate, so that few JVMs start at once.
    for _, options, bugs in FORMS:
        for bug in bugs:
            for language, program in PROGRAMS.items():
                yield f"buggy-{language}-{bug}", partial(fails, options, [*program, bug], bug)
    yield "buggy-streams", partial(fails, EXACTLY_ONCE, [*STREAMS, "at_least_once"], "no-transaction")
    for shape in SHAPES:
        yield f"buggy-shape-{shape}", partial(shape_fails, shape)
    yield "command-survivor", partial(bug_has_no_verdict, f"{COPIES} -- docker run --name shop", "connections stayed open")
    yield "command-empty-output", partial(bug_has_no_verdict, "--input in --input payments --output out -- python shapes.py join", "empty")
    yield "command-missed-kill", partial(
        bug_has_no_verdict, '--input in --topic out --timeout 10 --only kill-before-commit -- env PERIOD=1h "$CLIENTS/go-pipeline" timer', "commit more often"
    )
    yield "command-crashes-on-input", crashes_are_reported
    yield "command-ctrl-c", ctrl_c_leaves_no_process
    yield "command-never-connects", partial(is_inconclusive, ["sleep", "600"], "connect")
    yield "command-always-crashes", partial(is_inconclusive, ["sh", "-c", "exit 7"], "exit")
    yield "command-failing-check", failing_check_is_a_violation
    yield "command-check-and-template", check_sees_the_ids_of_a_template
    yield "command-bootstrap-argument", bootstrap_is_replaced_in_an_argument
    yield "command-two-runs", two_runs_are_two_junit_cases
    yield "command-explores", exploration_takes_new_seeds_until_one_fails
    yield "command-untried", later_runs_take_the_untried_faults
    yield "command-early-commit", early_commit_gets_its_kill
    yield "command-early-commit-feed", pool_is_caught_behind_feed
    yield "command-three-lines", pass_has_three_lines
    yield "command-duplicates-in-check", duplicates_get_no_time
    yield "command-timeline", violation_in_junit_and_timeline
    for seed in range(1, seeds + 1):
        for form, options, _ in FORMS:
            for language, program in PROGRAMS.items():
                yield f"correct-{language}-{form}-{seed}", partial(passes, options, [*program, form], seed)
        yield f"correct-streams-{seed}", partial(passes, EXACTLY_ONCE, [*STREAMS, "exactly_once_v2"], seed)
        yield f"correct-pool-{seed}", partial(pool_passes, seed)
        yield f"correct-outbox-{seed}", partial(outbox_survives_a_kill_in_the_gap, seed)
        for shape in SHAPES:
            yield f"correct-shape-{shape}-{seed}", partial(shape_passes, shape, seed)


def run_case(name: str, case: Case) -> bool:
    work = OUT / "cases" / name
    shutil.rmtree(work, ignore_errors=True)
    work.mkdir(parents=True)
    try:
        case(work)
    except Exception:
        say(f"FAILED {name}; its files are in {work}\n{traceback.format_exc()}")
        return False
    say(f"ok {name}")
    return True


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("words", nargs="*", help="run the cases whose name contains one of these (default: all)")
    parser.add_argument("--jobs", type=int, default=4, help="cases that run at once (default: 4)")
    parser.add_argument("--seeds", type=int, default=10, help="seeds for each correct form, and up to 3 of them for each aimed bug (default: 10)")
    arguments = parser.parse_args()
    cases = {name: case for name, case in all_cases(arguments.seeds) if any(word in name for word in arguments.words or [""])}
    if not cases:
        parser.error("no case matches")
    with ThreadPoolExecutor(arguments.jobs) as pool:
        failed = [name for name, passed in zip(cases, pool.map(run_case, cases, cases.values())) if not passed]
    for name in sorted(crowded.intersection(failed)):
        say(f"repeating {name} alone, because the machine may have been too busy for a verdict")
        if run_case(name, cases[name]):
            failed.remove(name)
    if first_seed:
        found = sum(first_seed.values())
        say(f"{found} of {len(first_seed)} buggy forms failed on the first seed ({found / len(first_seed):.0%})")
    say(f"{len(cases) - len(failed)} of {len(cases)} cases passed")
    if failed:
        sys.exit(f"failed: {' '.join(failed)}")


if __name__ == "__main__":
    main()
