"""Starts and stops one Seedlog node and one Karapace, on loopback ports."""

import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

HOST = "127.0.0.1"
TIMEOUT_SECONDS = 120


class Servers:
    """Both registries use one port, so only one runs at a time."""

    def __init__(self, binary: str, directory: Path) -> None:
        self.binary, self.directory = binary, directory
        self.processes: list[subprocess.Popen[bytes]] = []
        with ExitStack() as stack:
            sockets = [stack.enter_context(socket.create_server((HOST, 0))) for _ in range(2)]
            self.kafka_port, self.port = (it.getsockname()[1] for it in sockets)
        self.bootstrap = f"{HOST}:{self.kafka_port}"
        # Karapace's defaults name other hosts. StatsD, OpenTelemetry and Sentry are off by default.
        os.environ.update(
            KARAPACE_BOOTSTRAP_URI=self.bootstrap,
            KARAPACE_HOST=HOST,
            KARAPACE_PORT=str(self.port),
            KARAPACE_REGISTRY_HOST=HOST,
            KARAPACE_REGISTRY_PORT=str(self.port),
            KARAPACE_LOG_LEVEL="INFO",
        )

    def restart(self, *, registry: bool) -> None:
        self.stop()
        command = [self.binary, "dev", "--listen", self.bootstrap, "--stop-on-stdin-close"]
        if registry:
            command += ["--schema-registry", f"{HOST}:{self.port}"]
            self._start(command, lambda: self.call("GET", "/subjects")[0] == 200)
        else:
            self._start(command, self._is_listening)

    def restart_with_karapace(self) -> None:
        self.restart(registry=False)
        self._start(
            [sys.executable, "-m", "karapace"],
            lambda: self.call("GET", "/master_available")[1].get("master_available"),
        )

    def stop(self) -> None:
        while self.processes:
            process = self.processes.pop()
            process.terminate()
            try:
                process.communicate(timeout=30)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()

    def call(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        with closing(HTTPConnection(HOST, self.port, timeout=TIMEOUT_SECONDS)) as connection:
            text = None if body is None else json.dumps(body)
            connection.request(method, path, text, {"Content-Type": "application/json"})
            response = connection.getresponse()
            return response.status, json.load(response)

    def _is_listening(self) -> bool:
        with socket.create_connection((HOST, self.kafka_port)):
            return True

    def _start(self, command: list[str], is_ready: Callable[[], bool]) -> None:
        path = self.directory / "servers.log"
        with path.open("a") as log:
            process = subprocess.Popen(command, cwd=self.directory, stdin=subprocess.PIPE, stdout=log, stderr=log)
        self.processes.append(process)
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while process.poll() is None and time.monotonic() < deadline:
            with suppress(ConnectionError):
                if is_ready():
                    return
            time.sleep(0.02)
        raise RuntimeError(f"{command} did not start:\n{path.read_text()[-4000:]}")
