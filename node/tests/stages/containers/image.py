"""Containers of the image, on the engine's own network."""

import hashlib
import io
import re
import socket
import subprocess
import tarfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Self

from commands import run

LOCAL = {"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:9092"}
Variables = Mapping[str, object] | None
Command = Sequence[str] | None


class Image:
    """Each `run` makes a new container with the mounts and files so far."""

    def __init__(self, directory: Path) -> None:
        self.log = directory / "log"
        self._directory = directory
        self._options = ["--network=host"]
        self._files: dict[str, tuple[bytes, int]] = {}
        self._running: str | None = None

    def mount(self, path: str, volume: str = "volume") -> Self:
        """Mounts a named volume, to which `directory / volume` then leads."""
        link = self._directory / volume
        name = hashlib.sha256(f"{link} {self._directory.stat().st_ino}".encode()).hexdigest()
        if not link.is_symlink():
            run("docker", "volume", "rm", "--force", name)
            # The engine fills a new volume from the image.
            run("docker", "rm", "--volumes", run("docker", "create", f"--volume={name}:{path}", "seedlog").strip())
            link.symlink_to(run("docker", "volume", "inspect", "--format={{.Mountpoint}}", name).strip())
        self._options.append(f"--volume={name}:{path}:nocopy")
        return self

    def add(self, path: str, content: bytes, mode: int = 0o755) -> None:
        self._files[path] = (content, mode)

    @contextmanager
    def run(
        self, command: Command = None, environment: Variables = None, entrypoint: str | None = None, log: Path | None = None
    ) -> Iterator[subprocess.Popen[bytes]]:
        options = [*self._options, *(f"--env={name}={value}" for name, value in (environment or {}).items())]
        options += [f"--entrypoint={entrypoint}"] if entrypoint else []
        container = run("docker", "create", *options, "seedlog", *(command or [])).strip()
        if self._files:
            subprocess.run(["docker", "cp", "-", f"{container}:/"], input=self._archive(), check=True)
        attach = ["docker", "start", "--attach", container]
        with (log or self.log).open("w") as output, subprocess.Popen(attach, stdout=output, stderr=output) as process:
            self._running = container
            try:
                yield process
            finally:
                self._running = None
                run("docker", "rm", "--force", "--volumes", container)

    def shell(self, script: str, status: int = 0) -> str:
        """Runs a script in the running container as a health check does, or else in a new container."""
        if self._running:
            while run("docker", "inspect", "--format={{.State.Status}}", self._running) == "created\n":
                time.sleep(0.05)
            prefix = ["docker", "exec", self._running]
        else:
            prefix = ["docker", "run", "--rm", *self._options, "seedlog"]
        result = subprocess.run([*prefix, "sh", "-c", script], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120)
        assert result.returncode == status, result.stdout
        return result.stdout

    def wait_for(self, process: subprocess.Popen[bytes], pattern: str) -> None:
        deadline = time.monotonic() + 60
        while not any(re.fullmatch(pattern, line) for line in self.log.read_text().splitlines()):
            assert process.poll() is None and time.monotonic() < deadline, self.log.read_text()
            time.sleep(0.05)

    @contextmanager
    def broker(self, environment: Variables = None, command: Command = None) -> Iterator[None]:
        with self.run(command, {**LOCAL, **(environment or {})}) as container:
            self.wait_for(container, "ready bootstrap=.*")
            yield

    def rejection(self, environment: Variables = None, command: Command = None, status: int = 2) -> str:
        with self.run(command, {**LOCAL, **(environment or {})}) as container:
            assert container.wait(60) == status, self.log.read_text()
        return self.log.read_text()

    def _archive(self) -> bytes:
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w") as archive:
            for path, (content, mode) in self._files.items():
                entry = tarfile.TarInfo(path.lstrip("/"))
                entry.size, entry.mode = len(content), mode
                archive.addfile(entry, io.BytesIO(content))
        return buffer.getvalue()


def is_listening() -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", 9092)) == 0
