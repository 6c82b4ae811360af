"""Runs programs, and waits for conditions."""

import subprocess
import time
from collections.abc import Callable
from pathlib import Path

CHECKOUT = Path(__file__).parents[4]


def attempt(*command: str | Path, text: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, input=text, capture_output=True, text=True, timeout=900)


def run(*command: str | Path, text: str = "") -> str:
    """Returns the output of a command that must succeed."""
    result = attempt(*command, text=text)
    assert result.returncode == 0, f"{command}: {result.stdout}{result.stderr}"
    return result.stdout


def wait(what: str, is_done: Callable[[], object], seconds: int = 240) -> None:
    deadline = time.monotonic() + seconds
    while not is_done():
        assert time.monotonic() < deadline, f"timed out: {what}"
        time.sleep(2)
