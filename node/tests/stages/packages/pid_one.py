"""Signals each long-running command as PID 1, at many moments of its start. Run it with `.ci/long signals`.

Usage: pid_one.py BINARY

The moments count from the first signal call of PID 1. The kernel discards an earlier signal, which no program can prevent.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from signal import SIGINT, SIGTERM, Signals
from tempfile import TemporaryDirectory

DEPLOY = Path(__file__).resolve().parents[3] / "deploy"
BROKER = "--bootstrap-server 127.0.0.1:19092"
NOBODY = "--bootstrap-server 127.0.0.1:19099"
# Dense where one program executes the next.
START_MS = [0, 0.3, 0.6, 1, 1.5, 2, 3, 4, 5, 6, 8, 10, 13, 16, 20, 30, 50, 100, 300]
CLIENT_MS = [0, 3, 10, 200]
# When Docker would kill the container.
TIMEOUT_S = 10

NODES = [
    "seedlog start --override log.dirs=data --override seedlog.format.required=false",
    "seedlog dev --data data",
    "seedlog dev --data data --brokers 3",
    "kafka-server-start server.properties",
    # Without its quorum, it never becomes ready.
    "kafka-server-start voter.properties",
]
CLIENTS = [
    f"seedlog produce -t t {BROKER}",
    f"seedlog consume -t t {BROKER}",
    f"seedlog consume -t t --group g {BROKER}",
    f"seedlog consume -t t --share-group s {BROKER}",
    f"seedlog bench t --rate 10 --seconds 600 {BROKER}",
    f"seedlog cluster status --timeout-ms 600000 {NOBODY}",
    "seedlog test --input in --output out --expect at-least-once -- sleep 600",
    f"kafka-console-producer --topic t {BROKER}",
    f"kafka-console-consumer --topic t {BROKER}",
    f"kafka-console-consumer --include missing.* {BROKER}",
    f"kafka-topics --list {NOBODY}",
    f"cub kafka-ready 1 600 {NOBODY}",
]


def install(binary: Path) -> list[str]:
    """Puts the programs where the image has them, and returns its ENTRYPOINT."""
    subprocess.run(["mount", "-t", "tmpfs", "none", "/usr/local/bin"], check=True)
    for name in {line.split()[0] for line in NODES + CLIENTS}:
        Path("/usr/local/bin", name).symlink_to(binary)
    for name in ("entrypoint", "run"):
        shutil.copy(DEPLOY / "image" / name, "/usr/local/bin")
    found = re.search(r"^ENTRYPOINT (.*)$", (DEPLOY / "Dockerfile").read_text(), re.MULTILINE)
    assert found
    return list(json.loads(found[1]))


def children(pid: int) -> list[int]:
    return [int(word) for word in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def listens(pid: int, signal: Signals) -> bool:
    status = Path(f"/proc/{pid}/status").read_text()
    masks = re.findall(r"^Sig(?:Blk|Cgt):\s*(\w+)", status, re.MULTILINE)
    # An init that waits for signals shows none as blocked, but has its child by then.
    return "\tunshare\n" not in status and (any(int(mask, 16) >> (signal - 1) & 1 for mask in masks) or bool(children(pid)))


def stop(words: list[str], signal: Signals, delay_ms: float) -> tuple[int | None, str]:
    """Returns the exit status, or None if the signal was lost, and the standard error."""
    shutil.rmtree("data", ignore_errors=True)
    command = ["unshare", "--pid", "--fork", "--kill-child", *words]
    with (
        open("errors", "w") as errors,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=errors) as process,
    ):
        deadline = time.monotonic() + TIMEOUT_S
        with suppress(FileNotFoundError, ProcessLookupError, subprocess.TimeoutExpired):
            while not any(listens(pid, signal) for pid in children(process.pid)) and time.monotonic() < deadline:
                time.sleep(0.0001)
            time.sleep(delay_ms / 1000)
            for pid in children(process.pid):
                os.kill(pid, signal)
            process.wait(TIMEOUT_S)
        status = process.poll()
        process.kill()
    return status, Path("errors").read_text()


def check(prefix: list[str], line: str, is_node: bool) -> bool:
    for signal in (SIGTERM, SIGINT):
        for delay_ms in START_MS if is_node else CLIENT_MS:
            status, errors = stop(prefix + line.split(), signal, delay_ms)
            if is_node:
                # A script may die of the signal, but only before the node has touched its directory.
                is_clean = status == 0 or (status == 128 + signal and bool(prefix) and not Path("data").exists())
                logs = [directory.parent for directory in Path("data").rglob("__cluster_metadata-0")]
                is_clean &= not logs or "shutting down" in errors
            else:
                # `test` has one status for both, and Ctrl-C is a regular end of `bench`.
                is_clean = status == 128 + signal or (line.split()[1], status) in {("test", 130), ("bench", 0)}
            if not is_clean:
                print(f"FAILED {' '.join(prefix)} {line}: status {status} after {signal.name} at {delay_ms} ms\n{errors}", flush=True)
                return False
    print("ok", *prefix[-1:], line, flush=True)
    return True


def main() -> None:
    entrypoint = install(Path(sys.argv[1]).resolve())
    os.environ["PATH"] = f"/usr/local/bin:{os.environ['PATH']}"
    with TemporaryDirectory() as work:
        os.chdir(work)
        os.environ["TMPDIR"] = work
        # As in the image, since each start has a new directory.
        Path("server.properties").write_text("log.dirs=data\nseedlog.format.required=false\n")
        Path("voter.properties").write_text(
            "log.dirs=data\nnode.id=1\nprocess.roles=broker,controller\ncontroller.listener.names=CONTROLLER\n"
            "listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093\n"
            "controller.quorum.voters=1@127.0.0.1:9093,2@127.0.0.1:9094,3@127.0.0.1:9095\n"
        )
        dev = ["seedlog", "dev", "--listen", "127.0.0.1:19092", "--data", "broker"]
        with subprocess.Popen(dev, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as broker:
            assert broker.stdout and broker.stdout.readline().startswith(b"ready ")
            subprocess.run(f"seedlog topic create t {BROKER}".split(), check=True)
            results = [check(prefix, line, line in NODES) for prefix in ([], entrypoint) for line in NODES + CLIENTS]
            results.append(check(entrypoint, "/usr/local/bin/run KAFKA_LOG_DIRS=data KAFKA_SEEDLOG_FORMAT_REQUIRED=false", True))
            broker.terminate()
    print(f"{sum(results)} passed, {results.count(False)} failed")
    sys.exit(not all(results))


if __name__ == "__main__":
    main()
