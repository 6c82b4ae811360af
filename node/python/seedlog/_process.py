"""Owns a `seedlog dev` process and its directory."""

import atexit
import os
import re
import shutil
import subprocess
import tempfile
import threading
import warnings
from collections import deque
from collections.abc import Sequence
from pathlib import Path
from subprocess import PIPE

from ._binary import SeedlogError, binary
from ._faults import FaultApi

_START_TIMEOUT_SECONDS = 60
_LOG_LINES_MAX = 500
_UNKNOWN_SETTING = re.compile(r"(unknown setting .+?) is ignored(; did you mean \S+\?)?")

running: list[DevProcess] = []


class DevProcess:
    def __init__(self, options: Sequence[str], parent_directory: Path | None, schema_registry: bool = False) -> None:
        command = [str(binary()), "dev", "--listen=127.0.0.1:0", "--faults=127.0.0.1:0", "--stop-on-stdin-close", *options]
        if schema_registry:
            command.append("--schema-registry=127.0.0.1:0")
        self._directory = Path(tempfile.mkdtemp(prefix="seedlog-", dir=parent_directory)).absolute()
        self._log = self._directory / "brokers.log"
        try:
            with self._log.open("wb") as log:
                # The kernel closes the pipe to its stdin however this process ends. In its own session it does not get the
                # terminal's Ctrl-C, so that other fixtures can still use it in their teardown.
                self._process = subprocess.Popen(
                    command, bufsize=0, cwd=self._directory, env=_environment(), stdin=PIPE, stdout=PIPE, stderr=log, start_new_session=True
                )
        except OSError as error:
            shutil.rmtree(self._directory, ignore_errors=True)
            raise SeedlogError(f"cannot start seedlog dev: {error}") from error
        self.bootstrap_servers = ""
        running.append(self)
        timeout = threading.Timer(_START_TIMEOUT_SECONDS, self._process.kill)
        timeout.daemon = True
        timeout.start()
        try:
            self.schema_registry_url = self._read_line("schema-registry url=") if schema_registry else None
            self.faults = FaultApi(self._read_line("faults url=http://"))
            self.bootstrap_servers = self._read_line("ready bootstrap=")
            self._check_settings()
        except BaseException:
            self._remove()
            raise
        finally:
            timeout.cancel()

    def close(self) -> None:
        if self not in running:
            return
        status, log = self._process.poll(), self.log()
        self._remove()
        if status is not None:
            raise SeedlogError(f"seedlog dev exited early, with status {status}:\n{log}")

    def log(self) -> str:
        try:
            with self._log.open(encoding="utf-8", errors="replace") as log:
                lines = deque(enumerate(log), _LOG_LINES_MAX)
        except OSError as error:
            # An error here would hide the test's own, or skip the cleanup.
            return f"cannot read the brokers' log: {error}"
        omitted = f"(the last {_LOG_LINES_MAX} lines)\n" if lines and lines[0][0] > 0 else ""
        return omitted + "".join(line for _, line in lines)

    def close_stdin(self) -> None:
        assert self._process.stdin is not None
        self._process.stdin.close()

    def _check_settings(self) -> None:
        unknown = dict(_UNKNOWN_SETTING.findall(self._log.read_text(encoding="utf-8", errors="replace")))
        if misspelt := [message + suggestion for message, suggestion in unknown.items() if suggestion]:
            raise SeedlogError("\n".join(misspelt))
        # A name that resembles none may be real: that of an older Kafka, or of a vendor.
        for message in unknown:
            warnings.warn(f"seedlog: {message} is ignored", stacklevel=4)

    def _read_line(self, prefix: str) -> str:
        assert self._process.stdout is not None
        line = self._process.stdout.readline().decode(errors="replace")
        if not line.startswith(prefix):
            raise SeedlogError(f"seedlog dev failed, or was not ready within {_START_TIMEOUT_SECONDS} s:\n{line}{self.log()}")
        return line.removeprefix(prefix).strip()

    def _remove(self) -> None:
        running.remove(self)
        with self._process:
            self._process.kill()
        shutil.rmtree(self._directory, ignore_errors=True)


def _environment() -> dict[str, str]:
    """Keeps warnings in the log, since only they name unknown settings."""
    environment = dict(os.environ)
    levels = environment.get("SEEDLOG_LOG")
    if levels and {"warn", "info", "debug", "trace"}.isdisjoint(levels.lower().split(",")):
        environment["SEEDLOG_LOG"] = f"{levels},warn"
    return environment


def _disown_after_fork() -> None:
    """Keeps a forked child, such as a multiprocessing worker, from keeping the brokers alive or stopping them."""
    while running:
        running.pop().close_stdin()


@atexit.register
def _close_all() -> None:
    while running:
        running[-1].close()


os.register_at_fork(after_in_child=_disown_after_fork)
