"""Lists each branch of the core that fences, retries or recovers, and how many seeds ran it."""

import argparse
import json
import os
import shutil
import subprocess
import sys
import zlib
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from branches import Branch, branches
from counters import Profile, Terms, regions

ENOUGH_SEEDS = 3
# The settings' parsers and the offline tools do not run in a broker's state machine.
OTHER_CODE = tuple(f"core/src/{name}/" for name in ("config", "recording", "recover"))
CHAOS, ENUMERATION = "seedlog-chaos-tests", "corruption"
# It instruments the core alone, so that the dependencies are not built again.
WRAPPER = """#!/bin/sh
case "${CARGO_PKG_NAME:-}" in
seedlog-core | seedlog-chaos-tests) exec "$@" -C instrument-coverage ;;
*) exec "$@" ;;
esac
"""


def build(out: Path) -> None:
    """Copies the binaries and their source, so that the tree may change during the runs."""
    wrapper = out.parent / "instrumenting-rustc"
    wrapper.write_text(WRAPPER)
    wrapper.chmod(0o755)
    shutil.copytree("core/src", out / "core/src")
    command = ["cargo", "build", "--locked", "--bin", CHAOS, "--test", ENUMERATION, "--message-format=json-render-diagnostics"]
    messages = subprocess.check_output(command, env=os.environ | {"RUSTC_WORKSPACE_WRAPPER": str(wrapper)})
    for message in map(json.loads, messages.splitlines()):
        if message.get("executable"):
            shutil.copy(message["executable"], out / message["target"]["name"])


def run(binary: Path, name: str, arguments: list[str], prefix: tuple[str, ...] = ()) -> bool:
    """Runs one process and keeps its counters. Returns whether it passed."""
    raw = Path(f"{binary}.{name}.profraw")
    done = subprocess.run([*prefix, binary, *arguments], env=os.environ | {"LLVM_PROFILE_FILE": str(raw)}, capture_output=True, text=True)
    if done.returncode != 0:
        print(done.stdout, done.stderr, file=sys.stderr)
    raw.with_suffix(".counters").write_bytes(zlib.compress(Profile(raw).counters, 1))
    raw.replace(f"{binary}.profraw")
    return done.returncode == 0


def run_all(out: Path, seeds: int, first: str, stride: int) -> bool:
    os.environ |= {"SEEDLOG_STRIDE": str(stride), "LLVM_PROFILE_FILE": os.devnull}
    cores = os.sched_getaffinity(0)
    with ThreadPoolExecutor(len(cores)) as pool:
        # The counters are not atomic, and the enumeration starts a thread per core.
        runs = [pool.submit(run, out / ENUMERATION, "all", ["--ignored"], ("taskset", "-c", str(min(cores))))]
        for swarm, flags in (("cluster", ["--cluster"]), ("single", [])):
            listed = subprocess.check_output([out / CHAOS, "sweep", "--list", "--seeds", str(seeds), "--from", first, *flags], text=True)
            runs += [pool.submit(run, out / CHAOS, f"{swarm}-{seed}", ["repro", seed, *flags]) for seed in listed.split()]
    return all(it.result() for it in runs)


def count(out: Path, name: str) -> Counter[tuple[str, Branch]]:
    """Returns how many runs of a binary took each branch."""
    sums: dict[tuple[str, Branch], Terms] = {}
    for path, starts in regions(out / name, Profile(out / f"{name}.profraw")).items():
        file = path[path.find("core/src/") :]
        if file.startswith("core/src/") and not file.startswith(OTHER_CODE):
            for branch in branches((out / file).read_text()):
                if inside := [it for it in starts if branch.start <= it and it[0] <= branch.last_line]:
                    sums[file, branch] = starts[min(inside)]
    taken = Counter(dict.fromkeys(sums, 0))
    for stored in out.glob(f"{name}.*.counters"):
        counters = memoryview(zlib.decompress(stored.read_bytes())).cast("q")
        taken.update(key for key, terms in sums.items() if sum(counters[index] * factor for index, factor in terms.items()) > 0)
    return taken


def report(out: Path) -> None:
    seeds, enumerated = count(out, CHAOS), count(out, ENUMERATION)
    print("SEEDS  ENUMERATION  KIND     BRANCH")
    for key in sorted(seeds, key=lambda key: (-seeds[key] - ENOUGH_SEEDS * enumerated[key], key[0], key[1].start)):
        file, branch = key
        place = f"{file}:{branch.start[0]} {branch.function}"
        print(f"{seeds[key]:5}  {'yes' if enumerated[key] else 'no':11}  {branch.kind:7}  {place}: {branch.text[:160]}")
    rare = [runs for key, runs in seeds.items() if runs < ENOUGH_SEEDS and not enumerated[key]]
    print(f"{len(seeds)} branches; {len(rare)} ran in fewer than {ENOUGH_SEEDS} seeds and not in the enumeration, {rare.count(0)} never")


def main() -> int:
    parser = argparse.ArgumentParser(prog=".ci/reach", description=__doc__)
    parser.add_argument("--seeds", type=int, default=300, help="seeds of each swarm; each profile runs once per 30 (default: 300)")
    parser.add_argument("--from", dest="first", default="0", help="the first seed (default: 0)")
    parser.add_argument("--stride", type=int, default=23, help="run one in so many cases of the corruption enumeration (default: 23)")
    parser.add_argument("--report", action="store_true", help="only list the result of the last runs")
    arguments = parser.parse_args()
    out = Path(os.environ.get("CARGO_TARGET_DIR", "target"), "reach").absolute()
    has_passed = True
    if not arguments.report:
        shutil.rmtree(out, ignore_errors=True)
        out.mkdir(parents=True)
        build(out)
        has_passed = run_all(out, arguments.seeds, arguments.first, arguments.stride)
    report(out)
    return 0 if has_passed else 1


if __name__ == "__main__":
    sys.exit(main())
