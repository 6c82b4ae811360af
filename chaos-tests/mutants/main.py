"""Makes small changes to the code that holds data, one at a time, and lists the survivors: those for which no test or seed fails."""

import argparse
import hashlib
import json
import os
import re
import resource
import subprocess
import sys
import tomllib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import cases
from build import build
from switches import Mutant, SwitchedCore

DATA_PATHS = [
    f"core/src/{it}" for it in ("log", "logdir", "replication", "raft", "deletion", "coordinator/txn", "coordinator/group/offsets")
]
NOT_RUN, SURVIVED, NO_EFFECT, HARMLESS = "not run", "survived", "no effect", "harmless"
SAMPLE, CAUGHT_PERCENT_MIN = 300, 90
# A mutant's loop may allocate without end.
MEMORY_BYTES_MAX = 8 << 30


class Results:
    """The outcome for each mutant. The file grows during a run, so an interrupted one can go on."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._outcomes: dict[str, str] = dict(map(json.loads, path.read_text().splitlines())) if path.exists() else {}
        reasons = tomllib.loads(Path(__file__).with_name("harmless.toml").read_text())
        self.harmless = {f"{file} {key}" for file, keys in reasons.items() for key in keys}

    def of(self, mutant: Mutant) -> str:
        return HARMLESS if mutant.name in self.harmless else self._outcomes.get(mutant.version, NOT_RUN)

    def is_open(self, mutant: Mutant) -> bool:
        return self.of(mutant) in (NOT_RUN, SURVIVED, NO_EFFECT)

    def add(self, mutant: Mutant, outcome: str) -> None:
        self._outcomes[mutant.version] = outcome
        with self._path.open("a") as file:
            file.write(json.dumps([mutant.version, outcome]) + "\n")


def changed_since(revision: str, mutants: list[Mutant]) -> list[Mutant]:
    """Returns the mutants whose lines differ from those of a revision."""
    lines: set[tuple[str, int]] = set()
    for file in {mutant.file for mutant in mutants}:
        is_tracked = subprocess.check_output(["git", "ls-files", "--", file])
        diff = subprocess.check_output(["git", "diff", "--no-ext-diff", "--no-color", "--unified=0", revision, "--", file], text=True)
        hunks = re.findall(r"^@@ \S+ \+(\d+)(?:,(\d+))?", diff, re.MULTILINE) if is_tracked else [(1, Path(file).read_text().count("\n"))]
        lines.update((file, int(first) + index) for first, count in hunks for index in range(int(count or 1)))
    return [it for it in mutants if any((it.file, line) in lines for line in range(it.line, it.mutation.node.end_point.row + 2))]


def select(mutants: list[Mutant], arguments: argparse.Namespace) -> list[Mutant]:
    if arguments.diff:
        mutants = changed_since(arguments.diff, mutants)
    if arguments.paths:
        mutants = [mutant for mutant in mutants if any(map(Path(mutant.file).is_relative_to, arguments.paths))]
    # An edit to the code changes the sample only where it adds or removes a mutant.
    drawn = sorted(mutants, key=lambda mutant: hashlib.sha256(f"{arguments.draw} {mutant.name}".encode()).digest())
    return sorted(drawn[: arguments.sample], key=lambda mutant: (mutant.file, mutant.line))


def judge(out: Path, mutants: list[Mutant], results: Results, arguments: argparse.Namespace) -> bool:
    """Returns whether every case passes while no mutant is on."""
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    rounds = [cases.unit_tests(out, arguments.tests)]
    if arguments.seeds:
        rounds.append(cases.seeds(out, arguments.seeds, arguments.first))

    with ThreadPoolExecutor(os.process_cpu_count()) as pool:
        measured = [dict(zip(group, pool.map(cases.measure, group), strict=True)) for group in rounds]
        red = [case for group in measured for case, reach in group.items() if not reach]
        for case in red:
            print(f"{case.name} fails without a mutant, and is left out", file=sys.stderr)
        print(f"{sum(map(len, rounds))} tests and seeds have run; {len(mutants)} mutants follow", file=sys.stderr)

        def outcome_of(mutant: Mutant) -> str:
            tried = [it for group in measured for it in cases.likeliest(mutant, list(filter(None, group.values())), arguments.seconds)]
            # Other tests than these may have reached it.
            has_effect = tried or (arguments.survivors and results.of(mutant) == SURVIVED)
            return next((reach.case.name for reach in tried if reach.catches(mutant)), SURVIVED if has_effect else NO_EFFECT)

        for mutant, outcome in zip(mutants, pool.map(outcome_of, mutants), strict=True):
            results.add(mutant, outcome)
    return not red


def report(mutants: list[Mutant], results: Results) -> bool:
    """Returns whether enough are caught."""
    for mutant in filter(results.is_open, mutants):
        print(f"{results.of(mutant):9}  {mutant.file}:{mutant.line} {mutant.key}")

    print("\nCAUGHT  MISSED  HARMLESS  MODULE")
    modules: dict[str, list[Mutant]] = {}
    for mutant in mutants:
        modules.setdefault(Path(mutant.file).parts[2], []).append(mutant)
    for module, members in [*modules.items(), ("all", mutants)]:
        missed, harmless = sum(map(results.is_open, members)), sum(results.of(mutant) == HARMLESS for mutant in members)
        caught = len(members) - missed - harmless
        print(f"{caught:6}  {missed:6}  {harmless:8}  {module}")
    if caught + missed:
        print(f"{100 * caught / (caught + missed):.1f} % are caught; the bound is {CAUGHT_PERCENT_MIN} %")
    return 100 * caught >= CAUGHT_PERCENT_MIN * (caught + missed)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=".ci/long mutants --", description=__doc__)
    parser.add_argument("paths", nargs="*", metavar="PATH", help="only the mutants under these paths, which may be any of core/src")
    parser.add_argument("--diff", metavar="REVISION", help="only the mutants in lines that changed since a revision")
    parser.add_argument("--sample", type=int, default=SAMPLE, help="how many are drawn at random (default: %(default)s)")
    parser.add_argument("--draw", default="0", help="any text; another gives another sample (default: 0)")
    parser.add_argument("--seeds", type=int, default=30, help="seeds of each swarm; 0 builds only the unit tests (default: 30)")
    parser.add_argument("--from", dest="first", default="0", help="the first seed (default: 0)")
    parser.add_argument("--tests", default="", metavar="REGEX", help="only the unit tests whose names match")
    parser.add_argument("--seconds", type=float, default=10, help="for one mutant's unit tests, and again for its seeds (default: 10)")
    parser.add_argument("--survivors", action="store_true", help="keep the last results, and try only the mutants that nothing caught")
    arguments = parser.parse_args()

    if arguments.sample < 1 or arguments.seconds <= 0 or arguments.seeds < 0:
        parser.error("--sample and --seconds must be positive, and --seeds cannot be negative")
    if not re.fullmatch("[0-9]+|0x[0-9a-fA-F]+", arguments.first):
        parser.error(f"--from {arguments.first} is no seed")
    try:
        re.compile(arguments.tests)
    except re.PatternError as error:
        parser.error(f"--tests: {error}")
    for path in arguments.paths:
        if not (Path(path).exists() and Path(path).is_relative_to("core/src")):
            parser.error(f"{path} is no file or directory in core/src")
    if arguments.diff and subprocess.run(["git", "rev-parse", "--verify", "--quiet", f"{arguments.diff}^{{commit}}"]).returncode:
        parser.error(f"{arguments.diff} is no revision")
    return arguments


def main() -> int:
    arguments = parse_arguments()
    out = Path(os.environ.get("CARGO_TARGET_DIR", "target"), "mutants").absolute()
    out.mkdir(parents=True, exist_ok=True)
    core, results = SwitchedCore(DATA_PATHS + arguments.paths), Results(out / "results.jsonl")

    files = {mutant.name.split()[0] for mutant in core.mutants}
    unknown = results.harmless - {mutant.name for mutant in core.mutants}
    if outdated := sorted(name for name in unknown if name.split()[0] in files or not Path("core/src", name.split()[0]).exists()):
        sys.exit("harmless.toml names mutants that no longer exist:\n" + "\n".join(outdated))
    if not select(core.mutants, arguments):
        print("No mutant is selected")
        # A change need not touch the code that holds data.
        return 0 if arguments.diff else 2

    valid = build(out, core, with_simulator=arguments.seeds > 0)
    mutants = select(valid, arguments)
    print(f"{len(mutants)} of {len(valid)} mutants are selected; {len(core.mutants) - len(valid)} more do not compile", file=sys.stderr)

    # A catch stands only while its test exists.
    tests = {case.name for case in cases.unit_tests(out, "")}
    for mutant in mutants:
        is_kept = results.is_open(mutant) or results.of(mutant) in tests or results.of(mutant).startswith("seed ")
        if not (arguments.survivors and is_kept):
            results.add(mutant, NOT_RUN)
    is_green = judge(out, list(filter(results.is_open, mutants)), results, arguments)
    return 0 if report(mutants, results) and is_green else 1


if __name__ == "__main__":
    sys.exit(main())
