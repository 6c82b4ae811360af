"""Builds the tests and the simulator on the switched core, and leaves out the mutants that do not compile."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from tree_sitter import Node

from switches import LIBRARY, Mutant, SwitchedCore

UNIT, CHAOS = "core_unit", "seedlog-chaos-tests"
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


def build(out: Path, core: SwitchedCore, *, with_simulator: bool) -> list[Mutant]:
    """Copies the executables to `out`, and returns the mutants that they hold."""
    wrapper = out / "switching-rustc"
    wrapper.write_text(WRAPPER.format(library=out / LIBRARY))
    wrapper.chmod(0o755)
    record = out / "invalid.txt"
    invalid = set(record.read_text().splitlines()) if record.exists() else set()

    while True:
        mutants = [mutant for mutant in core.mutants if mutant.version not in invalid]
        core.write(out, mutants)
        # The unit tests show the errors soonest.
        errors = _cargo(out, wrapper, ["--test", UNIT])
        if not errors and with_simulator:
            errors = _cargo(out, wrapper, ["--bin", CHAOS])
        if not errors:
            # Only now is it clear that the errors were not in the source itself.
            record.write_text("\n".join(sorted(invalid)))
            return mutants

        unexplained = []
        for file, line, message in errors:
            suspects = [mutant for mutant in mutants if str(out / mutant.file) == file and _has_line(mutant.function, line)]
            invalid.update(mutant.version for mutant in _blamed(suspects, line, message))
            unexplained += [] if suspects else [message]
        if unexplained:
            sys.exit("".join(unexplained))
        print("Some mutants do not compile; building without them", file=sys.stderr)


def _blamed(suspects: list[Mutant], line: int, message: str) -> list[Mutant]:
    """Picks those of a function's mutants that may have caused an error. If they have not, the next build picks others."""
    # A variable that lacks its value is reported where it is used, and the message quotes the switch that has moved or skipped it.
    quoted = [it for it in suspects if re.search(rf"\({it.number}[,)]", message)]
    if quoted and ("E0381" in message or "E0382" in message):
        return quoted
    in_line = [it for it in suspects if _has_line(it.mutation.node, line)]
    return [it for it in in_line if it.mutation.replaced] or in_line or suspects


def _has_line(node: Node, line: int) -> bool:
    return node.start_point.row < line <= node.end_point.row + 1


def _cargo(out: Path, wrapper: Path, targets: list[str]) -> list[tuple[str, int, str]]:
    """Returns the file, the line and the text of each error."""
    command = ["cargo", "build", "--locked", *targets, "--message-format=json"]
    cargo = subprocess.run(command, env=os.environ | {"RUSTC_WORKSPACE_WRAPPER": str(wrapper)}, stdout=subprocess.PIPE)
    errors = []
    for event in map(json.loads, cargo.stdout.splitlines()):
        if event.get("executable"):
            shutil.copy(event["executable"], out / event["target"]["name"])
        elif (message := event.get("message")) and message["level"] == "error":
            errors += [(span["file_name"], span["line_start"], message["rendered"]) for span in message["spans"] if span["is_primary"]]
    if cargo.returncode and not errors:
        sys.exit(f"the copy of the core in {out} does not build")
    return errors
