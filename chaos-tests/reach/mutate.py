"""Switches off the core's guards one at a time, and lists the survivors: those for which no unit test or seed fails."""

import argparse
import json
import os
import re
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import accumulate
from pathlib import Path

from main import CHAOS
from switches import LIBRARY, LOG_VARIABLE, OFF_VARIABLE, Switch, add_switches

UNIT = "core_unit"
SURVIVED, NO_EFFECT = "survived", "no effect"
# Without its guard, a loop may never end and allocate all the while.
SLOWDOWN_MAX, GRACE_SECONDS, MEMORY_BYTES_MAX = 4, 20, 8 << 30
# Cargo keeps the output of a workspace wrapper apart, and does not build the dependencies again.
WRAPPER = """#!/bin/sh
case "${{CARGO_CRATE_NAME:-}}" in
seedlog_core | core_unit)
    for argument; do
        shift
        case "$argument" in */src/lib.rs) argument='{library}' ;; esac
        set -- "$@" "$argument"
    done ;;
esac
exec "$@"
"""


@dataclass
class Case:
    """A unit test or a seed."""

    name: str
    command: list[str]
    directory: str
    seconds: float = 0.0
    # For each guard, the binary logarithm of how often it changed a decision, plus one.
    effects: Counter[int] = field(default_factory=Counter)

    def passes(self, variables: dict[str, str], timeout: float | None) -> bool:
        with suppress(subprocess.TimeoutExpired):
            environment = os.environ | variables | {"RUST_BACKTRACE": "0"}
            return subprocess.run(self.command, cwd=self.directory, env=environment, capture_output=True, timeout=timeout).returncode == 0
        return False

    def measure(self) -> bool:
        """Runs the case with all guards on. Returns whether it passes."""
        with tempfile.NamedTemporaryFile("r") as log:
            began = time.monotonic()
            has_passed = self.passes({LOG_VARIABLE: log.name}, None)
            self.seconds, self.effects = time.monotonic() - began, Counter(map(int, log))
        return has_passed

    def notices(self, switch: Switch) -> bool:
        return not self.passes({OFF_VARIABLE: str(switch.number)}, SLOWDOWN_MAX * self.seconds + GRACE_SECONDS)


def build(out: Path, *, with_simulator: bool) -> None:
    wrapper = out / "switching-rustc"
    wrapper.write_text(WRAPPER.format(library=out / LIBRARY))
    wrapper.chmod(0o755)
    targets = ["--test", UNIT, *(["--bin", CHAOS] if with_simulator else [])]
    command = ["cargo", "build", "--locked", *targets, "--message-format=json-render-diagnostics"]
    cargo = subprocess.run(command, env=os.environ | {"RUSTC_WORKSPACE_WRAPPER": str(wrapper)}, stdout=subprocess.PIPE)
    if cargo.returncode:
        sys.exit(f"the copy of the core in {out} does not build")
    for message in map(json.loads, cargo.stdout.splitlines()):
        if message.get("executable"):
            shutil.copy(message["executable"], out / message["target"]["name"])


def unit_tests(out: Path, pattern: str) -> list[Case]:
    listed = subprocess.check_output([out / UNIT, "--list", "--format=terse"], text=True)
    names = [line.removesuffix(": test") for line in listed.splitlines()]
    return [Case(name, [str(out / UNIT), "--exact", name], "core/tests/unit") for name in names if re.search(pattern, name)]


def seeds(out: Path, count: int, first: str) -> list[Case]:
    cases = []
    for flags in (["--cluster"], []) if count else ():
        listed = subprocess.check_output([out / CHAOS, "sweep", "--list", "--seeds", str(count), "--from", first, *flags], text=True)
        cases += [Case(" ".join(["seed", seed, *flags]), [str(out / CHAOS), "repro", seed, *flags], ".") for seed in listed.split()]
    return cases


def likeliest(switch: Switch, cases: list[Case], seconds: float) -> list[Case]:
    """Returns the cases to try within a time. One in which the guard has no effect would run as before."""
    reaching = [case for case in cases if switch.number in case.effects]
    reaching.sort(key=lambda case: case.seconds / case.effects[switch.number] ** 2)
    starts = accumulate((case.seconds for case in reaching), initial=0.0)
    return [case for case, start in zip(reaching, starts, strict=False) if start < seconds]


def judge(switch: Switch, tests: list[Case], runs: list[Case], seconds: float) -> str:
    """Returns the first case that fails without the guard."""
    cases = likeliest(switch, tests, seconds) + likeliest(switch, runs, seconds)
    return next((case.name for case in cases if case.notices(switch)), SURVIVED if cases else NO_EFFECT)


class Results:
    """The outcome for each guard. The file grows during a run, so an interrupted one can go on."""

    def __init__(self, path: Path) -> None:
        self._path = path
        rows = map(json.loads, path.read_text().splitlines()) if path.exists() else ()
        self._outcomes: dict[tuple[str, str], str] = {(file, key): outcome for file, key, outcome in rows}

    def of(self, switch: Switch) -> str | None:
        return self._outcomes.get((switch.file, switch.key))

    def is_noticed(self, switch: Switch) -> bool:
        return self.of(switch) not in (None, SURVIVED, NO_EFFECT)

    def add(self, switch: Switch, outcome: str) -> None:
        self._outcomes[switch.file, switch.key] = outcome
        with self._path.open("a") as file:
            file.write(json.dumps([switch.file, switch.key, outcome]) + "\n")


def report(switches: list[Switch], results: Results) -> None:
    for switch in switches:
        if not results.is_noticed(switch):
            print(f"{results.of(switch) or 'not run':9}  {switch.file}:{switch.line} {switch.key[:160]}")
    print("\nNOTICED  GUARDS  MODULE")
    modules: dict[str, list[Switch]] = {}
    for switch in switches:
        modules.setdefault(Path(switch.file).parts[2], []).append(switch)
    for module, members in [*modules.items(), ("all", switches)]:
        print(f"{sum(map(results.is_noticed, members)):7}  {len(members):6}  {module}")


def run(out: Path, switches: list[Switch], results: Results, arguments: argparse.Namespace) -> bool:
    """Returns whether every case passes with all guards on."""
    build(out, with_simulator=arguments.seeds > 0)
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    tests, runs = unit_tests(out, arguments.tests), seeds(out, arguments.seeds, arguments.first)
    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        red = [case for case, has_passed in zip(tests + runs, pool.map(Case.measure, tests + runs), strict=True) if not has_passed]
        for case in red:
            print(f"{case.name} fails with all guards on, and is left out", file=sys.stderr)
            case.effects.clear()
        print(f"{len(tests)} unit tests and {len(runs)} seeds have run; {len(switches)} guards follow", file=sys.stderr)
        for switch, outcome in zip(switches, pool.map(lambda switch: judge(switch, tests, runs, arguments.seconds), switches), strict=True):
            # Other tests than these may have reached it.
            was_reached = arguments.survivors and results.of(switch) == SURVIVED
            results.add(switch, SURVIVED if outcome == NO_EFFECT and was_reached else outcome)
    return not red


def main() -> int:
    parser = argparse.ArgumentParser(prog=".ci/guards", description=__doc__)
    parser.add_argument("paths", nargs="*", metavar="PATH", help="only the guards under these paths, such as core/src/raft")
    parser.add_argument("--seeds", type=int, default=100, help="seeds of each swarm; 0 builds only the unit tests (default: 100)")
    parser.add_argument("--from", dest="first", default="0", help="the first seed (default: 0)")
    parser.add_argument("--tests", default="", metavar="REGEX", help="only the unit tests whose names match")
    parser.add_argument("--seconds", type=float, default=30, help="how long unit tests, and then seeds, try one guard (default: 30)")
    parser.add_argument("--survivors", action="store_true", help="keep the last results, and try only the guards that nothing noticed")
    parser.add_argument("--report", action="store_true", help="only list the last results")
    arguments = parser.parse_args()
    out = Path(os.environ.get("CARGO_TARGET_DIR", "target"), "guards").absolute()
    out.mkdir(parents=True, exist_ok=True)
    core = add_switches()
    switches = [switch for switch in core.switches if not arguments.paths or any(map(Path(switch.file).is_relative_to, arguments.paths))]
    if not switches:
        parser.error(f"no guard is under {' or '.join(arguments.paths)}")
    results = Results(out / "results.jsonl")
    wanted = [switch for switch in switches if not (arguments.survivors and results.is_noticed(switch))]
    has_passed = True
    if not arguments.report:
        core.write(out)
        has_passed = run(out, wanted, results, arguments)
    report(switches, results)
    print(f"In the whole core, {core.fixed} more branches have no condition that can be switched off.")
    return 0 if has_passed else 1


if __name__ == "__main__":
    sys.exit(main())
