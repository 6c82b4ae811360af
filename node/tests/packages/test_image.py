"""Runs what Testcontainers' Kafka modules run, in a file system made from the Dockerfile, without a container engine.

`.ci/long packages` starts it in a network namespace, since the ports are fixed, with the Java modules' launches in JAVA_LAUNCHES.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

import pytest
import seedlog
from confluent_kafka import Consumer, Producer
from testcontainers.community import kafka

CHECKOUT = Path(__file__).parents[3]
MAPPED_PORT = 19092


def python_launch(kraft):
    with (
        patch("testcontainers.core.container.DockerClient"),
        patch.object(kafka.DockerContainer, "start"),
        patch.object(kafka, "LogMessageWaitStrategy") as wait,
        patch.object(kafka.KafkaContainer, "get_container_host_ip", return_value="localhost"),
        patch.object(kafka.KafkaContainer, "get_exposed_port", return_value=MAPPED_PORT),
        patch.object(kafka.KafkaContainer, "create_file") as create_file,
    ):
        container = kafka.KafkaContainer("seedlog:7.6.0")
        (container.with_kraft() if kraft else container).start()
    script, path = create_file.call_args.args
    return {
        "entrypoint": None,
        "command": shlex.split(container._command),
        "environment": container.env,
        "port": container.port,
        "script_path": path,
        "script": script.decode(),
        "pattern": wait.call_args.args[0].pattern,
    }


LAUNCHES = json.loads(Path(os.environ["JAVA_LAUNCHES"]).read_text()) | {"python": python_launch(False), "python-kraft": python_launch(True)}


class Image:
    """The last stage of the Dockerfile over this machine's /usr. As for the image's user, only /tmp and the volume are writable."""

    def __init__(self, directory):
        self.root = directory / "root"
        self.log = directory / "log"
        self.instructions = {}
        for line in (CHECKOUT / "node/deploy/Dockerfile").read_text().split("\nFROM ")[-1].splitlines():
            name, _, value = line.partition(" ")
            self.instructions[name] = value
            if name == "COPY":
                *options, source, target = value.split()
                file = seedlog.binary() if options == ["--from=build"] else CHECKOUT / source
                self.add(target, file.read_bytes(), file.stat().st_mode)
        self.add("/etc/hosts", b"127.0.0.1 localhost\n127.0.0.2 container\n")
        for name in ("dev", "proc", "tmp", "host", self.instructions["VOLUME"][1:]):
            (self.root / name).mkdir(parents=True)
        for name in ("bin", "lib", "lib64", "usr/bin", "usr/lib", "usr/lib64"):
            (self.root / name).symlink_to(Path("/host", Path(name).name))

    def add(self, path, content, mode=0o755):
        staged = self.log.with_name("staged")
        staged.write_bytes(content)
        staged.chmod(mode)
        (self.root / path[1:]).parent.mkdir(parents=True, exist_ok=True)
        staged.rename(self.root / path[1:])

    @contextmanager
    def run(self, command=None, environment=None, entrypoint=None):
        image = self.instructions
        sandbox = [shutil.which("bwrap"), "--die-with-parent", "--unshare-pid", "--as-pid-1", "--unshare-uts", "--hostname", "container"]
        sandbox += [
            "--unshare-user",
            "--uid",
            image["USER"],
            "--cap-drop",
            "ALL",
            "--ro-bind",
            self.root,
            "/",
            "--ro-bind",
            "/usr",
            "/host",
        ]
        sandbox += ["--dev-bind", "/dev", "/dev", "--proc", "/proc", "--chdir", image["WORKDIR"]]
        for writable in ("/tmp", image["VOLUME"]):
            sandbox += ["--bind", self.root / writable[1:], writable]
        variables = dict([image["ENV"].split("=")], PATH="/usr/local/bin:/usr/bin") | (environment or {})
        arguments = [*sandbox, *(entrypoint or json.loads(image["ENTRYPOINT"])), *(command or json.loads(image["CMD"]))]
        with (
            self.log.open("w") as log,
            running(arguments, env={k: str(v) for k, v in variables.items()}, stdout=log, stderr=log) as process,
        ):
            yield process

    def wait_for(self, process, pattern):
        deadline = time.monotonic() + 60
        while not any(re.fullmatch(pattern, line) for line in self.log.read_text().splitlines()):
            assert process.poll() is None and time.monotonic() < deadline, self.log.read_text()
            time.sleep(0.05)


@contextmanager
def running(arguments, **options):
    with subprocess.Popen(arguments, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def assert_round_trip(address, transactional):
    producer = Producer({"bootstrap.servers": address} | ({"transactional.id": "shop"} if transactional else {}))
    if transactional:
        producer.init_transactions(60)
        producer.begin_transaction()
    producer.produce("orders", "tea")
    assert producer.flush(60) == 0
    if transactional:
        producer.commit_transaction(60)
    consumer = Consumer({"bootstrap.servers": address, "group.id": "readers", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    assert consumer.poll(60).value() == b"tea"
    consumer.close()


@pytest.mark.parametrize("name", sorted(LAUNCHES))
def test_testcontainers_starts_a_broker(name, tmp_path):
    launch, image = LAUNCHES[name], Image(tmp_path)
    relay = ["socat", f"TCP-LISTEN:{MAPPED_PORT},fork,reuseaddr", f"TCP:127.0.0.1:{launch['port']}"]
    with running(relay), image.run(launch["command"], launch["environment"], launch["entrypoint"]) as container:
        image.add(launch["script_path"], launch["script"].encode())
        image.wait_for(container, launch["pattern"])
        address = "127.0.0.2:29092" if name == "java-listener" else f"localhost:{MAPPED_PORT}"
        # The Python module leaves the transaction log at three replicas, which one Kafka broker cannot create either.
        assert_round_trip(address, transactional=name.startswith("java"))


def test_arguments_are_those_of_seedlog(tmp_path):
    image = Image(tmp_path)
    with image.run(environment={"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:9092"}) as container:
        image.wait_for(container, "ready bootstrap=localhost:9092")
    with image.run(["test", "--help"]) as container:
        assert container.wait(60) == 0
    assert "Usage: seedlog test" in image.log.read_text()


def test_an_external_zookeeper_is_rejected(tmp_path):
    image = Image(tmp_path)
    with image.run(["/etc/confluent/docker/run"], {"KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181"}) as container:
        assert container.wait(60) == 2
    assert "ZooKeeper is not supported" in image.log.read_text()
    assert "Kafka Server started" not in image.log.read_text()
