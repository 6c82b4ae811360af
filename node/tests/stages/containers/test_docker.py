"""The image under `docker run`, Compose and Testcontainers."""

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.request import urlopen

import pytest
from commands import CHECKOUT, attempt, run, wait
from testcontainers.community.kafka import KafkaContainer
from writer import CREATE, Writer, assert_round_trip


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """The part of a checkout that the image needs beside its binary. The engine would be sent all of target/ otherwise."""
    shutil.copytree(CHECKOUT / "node/deploy", tmp_path / "node/deploy")
    return tmp_path


@pytest.fixture(autouse=True)
def remove_containers() -> Iterator[None]:
    yield
    for container in run("docker", "ps", "--all", "--quiet").split():
        attempt("docker", "rm", "--force", "--volumes", container)
    run("docker", "volume", "prune", "--force")


def test_the_guide_works_as_printed(checkout: Path) -> None:
    run("env", "-C", checkout, sys.executable, CHECKOUT / "node/tests/stages/guide/run_pages.py", CHECKOUT / "book/src/guide/docker.md")


@pytest.mark.parametrize(
    "arguments",
    [
        "--volume=data:/var/lib/seedlog seedlog",
        "--user=1000 seedlog",
        "--user=1000680000:0 --read-only --cap-drop=ALL --volume=data:/var/lib/seedlog seedlog",
        "--user=1000 --volume=data:/var/lib/kafka/data seedlog /etc/confluent/docker/run",
        "--user=1001 --volume=data:/bitnami seedlog /opt/bitnami/scripts/kafka/run.sh",
    ],
)
def test_a_container_keeps_its_records_through_a_stop_and_a_kill(arguments: str) -> None:
    published = ("--publish=127.0.0.1:9092:9092", "--env=KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092")
    run("docker", "run", "--detach", "--name=kafka", *published, *arguments.split())
    run("seedlog", *CREATE, "--timeout-ms=60000")
    writer = Writer("localhost:9092")
    for end, status in (("stop", "0\n"), ("kill", "137\n")):
        # Nothing serves while the only broker is away.
        with writer.writing(f"docker {end}", stall_seconds_max=60):
            time.sleep(1)
            run("docker", end, "kafka")
            assert run("docker", "wait", "kafka") == status
            run("docker", "start", "kafka")


def test_the_compose_cluster_keeps_its_records(checkout: Path) -> None:
    def compose(*arguments: str) -> str:
        return run("docker", "compose", "--file", checkout / "node/deploy/compose.yaml", *arguments)

    compose("up", "--build", "--detach", "seedlog-1")
    time.sleep(8)
    assert compose("ps", "--format={{.Health}}") == "starting\n", "healthy without a quorum"
    compose("up", "--wait")
    assert [urlopen(f"http://localhost:{it}9644", timeout=30).status for it in (1, 2, 3)] == [200] * 3
    compose("exec", "-T", "seedlog-1", "seedlog", *CREATE, "-b", "seedlog-2")
    writer = Writer("localhost:19092,localhost:29092,localhost:39092")

    with writer.writing("a rolling restart"):
        for node in ("seedlog-1", "seedlog-2", "seedlog-3"):
            compose("up", "--wait", "--force-recreate", node)
    # The address vanishes with the container, so the others wait for the session timeout.
    with writer.writing("a killed node", stall_seconds_max=20):
        compose("kill", "seedlog-2")
        time.sleep(12)
        compose("up", "--wait")
    with writer.writing("a crash and the restart policy", stall_seconds_max=20):
        container = compose("ps", "--quiet", "seedlog-3").strip()
        run("sh", "-c", f"kill -KILL {run('docker', 'inspect', '--format={{.State.Pid}}', container)}")
        wait(
            "the restart",
            lambda: run("docker", "inspect", "--format={{.RestartCount}} {{.State.Health.Status}}", container) == "1 healthy\n",
        )

    compose("down")
    compose("up", "--wait")
    writer.check()
    compose("down", "--volumes")


@pytest.mark.parametrize("has_kraft", [False, True])
def test_testcontainers_for_python_starts_a_broker(has_kraft: bool) -> None:
    run("docker", "tag", "seedlog", "seedlog:7.6.0")
    container = KafkaContainer("seedlog:7.6.0")
    with container.with_kraft() if has_kraft else container:
        # This module leaves the transaction log at three replicas, which one Kafka broker cannot create either.
        assert_round_trip(container.get_bootstrap_server(), transactional=False)


@pytest.mark.parametrize("module", ["apache", "listener", "confluent", "deprecated", "deprecated-kraft"])
def test_testcontainers_for_java_starts_a_broker(module: str) -> None:
    # The library's default is a newer API than that of Debian's engine.
    java = ["java", "-XX:TieredStopAtLevel=1", "-Dapi.version=1.41", "-cp", os.environ["JAVA_CLASSES"], "Launch", module]
    with subprocess.Popen(java, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        address = process.stdout.readline().strip().removeprefix("PLAINTEXT://")
        assert address, "the container did not start"
        assert_round_trip(address, transactional=True)
    assert process.returncode == 0
