"""Lists the tests and seeds, finds the mutants that each reaches, and runs them against a mutant."""

import hashlib
import json
import os
import re
import subprocess
import tempfile
import time
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from itertools import accumulate
from pathlib import Path

from build import CHAOS, UNIT
from switches import LOG_VARIABLE, ON_VARIABLE, Mutant

# A mutant's loop may never end.
SLOWDOWN_MAX, GRACE_SECONDS = 4, 10


@dataclass(frozen=True)
class Case:
    """A test or a seed."""

    name: str
    executable: Path
    arguments: tuple[str, ...]
    directory: str

    def run(self, variables: dict[str, str], timeout: float | None) -> int:
        """Returns the exit status, which is negative after a timeout or a signal."""
        with suppress(subprocess.TimeoutExpired):
            command, environment = [str(self.executable), *self.arguments], os.environ | variables | {"RUST_BACKTRACE": "0"}
            return subprocess.run(command, cwd=self.directory, env=environment, capture_output=True, timeout=timeout).returncode
        return -1


@dataclass(frozen=True)
class Reach:
    """What a case does while no mutant is on."""

    case: Case
    seconds: float
    # For each mutant, the binary logarithm of how often it would have had an effect, plus one.
    effects: dict[int, int]

    def catches(self, mutant: Mutant) -> bool:
        timeout = SLOWDOWN_MAX * self.seconds + GRACE_SECONDS
        status = self.case.run({ON_VARIABLE: str(mutant.number)}, timeout)
        # A busy machine can cause a timeout or a kill too.
        return status > 0 or (status < 0 and self.case.run({}, timeout / 2) == 0)


def unit_tests(out: Path, pattern: str) -> list[Case]:
    listed = subprocess.check_output([out / UNIT, "--list", "--format=terse"], text=True)
    names = [line.removesuffix(": test") for line in listed.splitlines()]
    return [Case(name, out / UNIT, ("--exact", name), "core/tests/unit") for name in names if re.search(pattern, name)]


def seeds(out: Path, count: int, first: str) -> list[Case]:
    cases = []
    for flags in (["--cluster"], []):
        listed = subprocess.check_output([out / CHAOS, "sweep", "--list", "--seeds", str(count), "--from", first, *flags], text=True)
        cases += [Case(" ".join(["seed", seed, *flags]), out / CHAOS, ("repro", seed, *flags), ".") for seed in listed.split()]
    return cases


def measure(case: Case) -> Reach | None:
    """Runs a case, unless the same executable has passed it before. Returns nothing if it fails."""
    record = _records_of(case.executable) / hashlib.sha256(case.name.encode()).hexdigest()
    if not record.exists():
        with tempfile.NamedTemporaryFile("r") as log:
            began = time.monotonic()
            if case.run({LOG_VARIABLE: log.name}, None) != 0:
                return None
            record.write_text(json.dumps([time.monotonic() - began, list(Counter(map(int, log)).items())]))
    seconds, effects = json.loads(record.read_text())
    return Reach(case, seconds, dict(effects))


def likeliest(mutant: Mutant, reaches: list[Reach], seconds: float) -> list[Reach]:
    """Returns the cases to try within a time. One in which the mutant has no effect would run as before."""
    reaching = [reach for reach in reaches if mutant.number in reach.effects]
    reaching.sort(key=lambda reach: reach.seconds / reach.effects[mutant.number] ** 2)
    starts = accumulate((reach.seconds for reach in reaching), initial=0.0)
    return [reach for reach, start in zip(reaching, starts, strict=False) if start < seconds]


@cache
def _records_of(executable: Path) -> Path:
    with executable.open("rb") as file:
        directory = executable.parent / "reach" / hashlib.file_digest(file, "sha256").hexdigest()
    directory.mkdir(parents=True, exist_ok=True)
    return directory
