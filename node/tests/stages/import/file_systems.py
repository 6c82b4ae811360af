"""Imports a Kafka directory, and runs a node, on file systems with unusual links, renames and owners.

It needs root, and a mount namespace of its own.
"""

import argparse
import fcntl
import hashlib
import os
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

FIXTURE = Path("chaos-tests/tests/kafka-4.4.0.tar.gz").resolve()
IMPORTED = "seedlog.imported"
FIRST_SEGMENT = "large-0/00000000000000000000.log"
SETTINGS = """
node.id=1
listeners=PLAINTEXT://127.0.0.1:{port}
log.dirs={data}
authorizer.class.name=
log.segment.delete.delay.ms=0
log.cleaner.backoff.ms=200
"""


def run(*command: str | Path) -> None:
    subprocess.run(command, check=True)


def wait_until(what: str, is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not is_done():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.05)


def hashes(directory: Path) -> dict[Path, str]:
    files = (path for path in directory.rglob("*") if path.is_file() and IMPORTED not in path.parts)
    return {path.relative_to(directory): hashlib.sha256(path.read_bytes()).hexdigest() for path in files}


def assert_unchanged(directory: Path, before: dict[Path, str]) -> None:
    after = hashes(directory)
    changed = sorted(str(path) for path in before.keys() | after.keys() if before.get(path) != after.get(path))
    assert not changed, f"changed in {directory.name}: {changed}"


def unpack(directory: Path) -> dict[Path, str]:
    directory.mkdir(parents=True)
    run("tar", "-xzf", FIXTURE, "-C", directory)
    return hashes(directory)


@contextmanager
def mounted(target: Path, *arguments: str | Path) -> Iterator[None]:
    target.mkdir()
    run("mount", *arguments, target)
    try:
        yield
    finally:
        run("umount", target)


@contextmanager
def sshfs(source: Path, target: Path, options: str = "passive") -> Iterator[None]:
    """The client talks to a local SFTP server over a socket pair."""
    target.mkdir()
    near, far = socket.socketpair()
    with near, far:
        server = subprocess.Popen(["/usr/lib/openssh/sftp-server"], stdin=far.fileno(), stdout=far.fileno())
        client = subprocess.Popen(["sshfs", "-f", "-o", options, f":{source}", str(target)], stdin=near.fileno(), stdout=near.fileno())
    try:
        wait_until("the mount", target.is_mount)
        yield
    finally:
        for process in (client, server):
            process.terminate()
            process.wait(60)


@dataclass
class Node:
    seedlog: Path
    work: Path
    data: Path
    user: int = 0

    def __post_init__(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as server:
            self.port = server.getsockname()[1]
        self.config = self.work / f"{self.port}.properties"
        self.config.write_text(SETTINGS.format(port=self.port, data=self.data))

    def import_(self, *options: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.seedlog, "import", "--config", self.config, *options], capture_output=True, text=True, timeout=120)

    def client(self, line: str, records: str = "") -> str:
        command = [str(self.seedlog), *line.split(), "--bootstrap-server", f"127.0.0.1:{self.port}"]
        return subprocess.run(command, input=records, stdout=subprocess.PIPE, text=True, check=True, timeout=120).stdout

    def count(self, topic: str) -> int:
        return len(self.client(f"consume {topic} --from-beginning --exit-at-end").splitlines())

    @contextmanager
    def running(self) -> Iterator[None]:
        log, command = self.work / "node.log", [str(self.seedlog), "start", "--config", str(self.config)]
        with log.open("w") as errors, subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors, user=self.user) as process:
            try:
                assert process.stdout and process.stdout.readline(), "the node did not start"
                yield
                process.terminate()
                assert process.wait(60) == 0
            except BaseException:
                print(log.read_text())
                raise
            finally:
                process.kill()

    def drop_large(self, directory: Path) -> None:
        """Compacts the first segment of `large` away, and deletes the topic. `directory` holds the node's files."""
        segment = directory / FIRST_SEGMENT
        with self.running():
            assert self.count("large") == 30
            self.client("produce large", "new\n")
            self.client("topic trim large --partition 0 --before-offset 14")
            wait_until("the deletion of a segment", lambda: not list(directory.glob(f"{FIRST_SEGMENT}*")))
            self.client("topic alter large --config cleanup.policy=compact --config min.cleanable.dirty.ratio=0")
            segment = segment.with_name(f"{14:020}.log")
            wait_until("compaction", lambda: sum(it.stat().st_size for it in segment.parent.glob(segment.name)) < 1 << 20)
            self.client("topic delete large")
            wait_until("the deletion of a topic", lambda: not list(directory.glob("large-0*")))
        with self.running():
            assert self.count("orders") == 25


def import_on_sshfs(seedlog: Path, work: Path) -> None:
    before = unpack(work / "disk")
    with sshfs(work / "disk", work / "mount"):
        node = Node(seedlog, work, work / "mount")
        report = node.import_().stdout
        node.drop_large(work / "disk" / IMPORTED)
    assert_unchanged(work / "disk", before)
    assert "of which 0 bytes are shared" in report, report


def import_moved_to_sshfs(seedlog: Path, work: Path) -> None:
    before = unpack(work / "kafka")
    assert Node(seedlog, work, work / "kafka").import_().returncode == 0
    (work / "kafka" / IMPORTED).rename(work / "disk")
    assert (work / "kafka" / FIRST_SEGMENT).stat().st_nlink == 2
    with sshfs(work / "disk", work / "mount"):
        Node(seedlog, work, work / "mount").drop_large(work / "disk")
    assert_unchanged(work / "kafka", before)


def backup_behind_sshfs(seedlog: Path, work: Path, options: str = "passive") -> None:
    unpack(work / "kafka")
    node = Node(seedlog, work, work / "kafka")
    assert node.import_().returncode == 0
    with node.running():
        node.client("produce payments", "new\n")
    run("cp", "-a", work / "kafka" / IMPORTED, work / "disk")
    run("cp", "-al", work / "disk", work / "backup")
    before = hashes(work / "backup")
    with sshfs(work / "disk", work / "mount", options):
        Node(seedlog, work, work / "mount").drop_large(work / "disk")
    assert_unchanged(work / "backup", before)


def backup_behind_sshfs_without_links(seedlog: Path, work: Path) -> None:
    backup_behind_sshfs(seedlog, work, "passive,disable_hardlink")


def overlay(work: Path) -> list[str]:
    (work / "upper").mkdir()
    (work / "scratch").mkdir()
    return ["-t", "overlay", "overlay", "-o", f"lowerdir={work}/lower,upperdir={work}/upper,workdir={work}/scratch,redirect_dir=off"]


def import_in_an_image_layer(seedlog: Path, work: Path) -> None:
    unpack(work / "lower")
    with mounted(work / "mount", *overlay(work)):
        report = Node(seedlog, work, work / "mount").import_().stdout
        assert "of which 0 bytes are shared" in report, report
    assert not (work / "upper" / FIRST_SEGMENT).exists(), "a link has copied Kafka's segment"


def topic_in_an_image_layer(seedlog: Path, work: Path) -> None:
    unpack(work / "lower")
    assert Node(seedlog, work, work / "lower").import_().returncode == 0
    with mounted(work / "mount", *overlay(work)):
        Node(seedlog, work, work / "mount").drop_large(work / "mount" / IMPORTED)


def dry_run_on_a_read_only_mount_beside_kafka(seedlog: Path, work: Path) -> None:
    unpack(work / "disk")
    with mounted(work / "mount", "-o", "bind,ro", work / "disk"), (work / "disk/.lock").open("a") as lock:
        node = Node(seedlog, work, work / "mount")
        assert "is not writable" in node.import_().stderr
        fcntl.lockf(lock, fcntl.LOCK_EX)
        assert "Kafka is running" in node.import_().stderr
        result = node.import_("--dry-run")
        assert result.returncode == 0, result.stderr
        assert all(it in result.stdout for it in ("Kafka is running", "is not writable", "space needed")), result.stdout


def import_by_root_into_roots_directory(seedlog: Path, work: Path) -> None:
    unpack(work / "disk")
    run("chown", "-R", "1000:1000", work / "disk")
    os.chown(work / "disk", 0, 0)
    for directory in (work, work / "disk"):
        directory.chmod(0o777)
    node = Node(Path(shutil.copy(seedlog, work)), work, work / "disk", user=1000)
    assert node.import_().returncode == 0
    node.drop_large(work / "disk" / IMPORTED)


CASES: list[Callable[[Path, Path], None]] = [
    import_on_sshfs,
    import_moved_to_sshfs,
    backup_behind_sshfs,
    backup_behind_sshfs_without_links,
    import_in_an_image_layer,
    topic_in_an_image_layer,
    dry_run_on_a_read_only_mount_beside_kafka,
    import_by_root_into_roots_directory,
]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seedlog", type=Path)
    parser.add_argument("--case", choices=[case.__name__ for case in CASES])
    args = parser.parse_args()
    for case in CASES:
        if args.case in (None, case.__name__):
            with tempfile.TemporaryDirectory() as work:
                case(args.seedlog.resolve(), Path(work))
            print(f"{case.__name__}: ok")


if __name__ == "__main__":
    main()
