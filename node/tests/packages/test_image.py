"""Runs the image as Testcontainers and compose files do, in a file system made from the Dockerfile, without a container engine.

`.ci/long packages` starts it in a network namespace, since the ports are fixed, with the Java modules' launches in JAVA_LAUNCHES.
"""

import json
import os
import re
import shlex
import shutil
import socket
import subprocess
import tempfile
import time
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from unittest.mock import patch

import pytest
import seedlog
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, ConfigResource
from testcontainers.community import kafka

CHECKOUT = Path(__file__).parents[3]
MAPPED_PORT = 19092
LOCAL = {"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:9092"}
RECORDS = "".join(f"{number}\n" for number in range(10))
KAFKA_DIR = "/var/lib/kafka/data"
OWN_DIR = "/var/lib/seedlog/data"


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


@cache
def programs(*packages):
    """Returns the paths below /usr of the programs in Debian's base image and in these packages."""
    installed = subprocess.check_output(["dpkg-query", "-Wf", "${Priority} ${Package}\n"], text=True)
    files = subprocess.check_output(["dpkg", "-L", *re.findall(r"^required (.*)", installed, re.M), *packages], text=True)
    found = {name: f"{directory}/{name}" for directory, name in re.findall(r"^(?:/usr)?/(s?bin)/(.+)", files, re.M)}
    return found | {name: found[target] for name, target in (("awk", "mawk"), ("nc", "nc.openbsd")) if target in found}


class Image:
    """A new container: the last stage of the Dockerfile with this machine's copies of its Debian packages.

    The sandbox has one user, so a directory of root's is one without write permission.
    """

    def __init__(self, directory):
        self.directory = directory
        self.root = Path(tempfile.mkdtemp(dir=directory))
        self.log = directory / "log"
        self.instructions = {}
        self.mounts = []
        writable = ["/tmp"]
        for line in (CHECKOUT / "node/deploy/Dockerfile").read_text().split("\nFROM ")[-1].splitlines():
            name, _, value = line.partition(" ")
            self.instructions[name] = value
            if name == "COPY":
                *options, source, target = value.split()
                if options == ["--from=build"]:
                    self.add(target, b"")
                    self.mounts += ["--ro-bind", seedlog.binary(), target]
                else:
                    mask = 0o777 if "--chown=seedlog" in options else 0o555
                    self.add(target, (CHECKOUT / source).read_bytes(), (CHECKOUT / source).stat().st_mode & mask)
            elif name == "RUN" and "apt-get" in value:
                (self.root / "usr/bin").mkdir(parents=True)
                for program, path in programs(*re.search(r"recommends (.*?) &&", value)[1].split()).items():
                    (self.root / "usr/bin" / program).symlink_to(Path("/host", path))
            elif name == "RUN" and value.startswith("/"):
                subprocess.run([self.root / value[1:], self.root], check=True)
            elif name == "RUN":
                writable += [word for word in value.partition("install -d -o seedlog")[2].split() if word.startswith("/")]
        self.add("/etc/hosts", b"127.0.0.1 localhost\n127.0.0.2 container\n")
        for path in ("/dev", "/proc", "/host", *writable):
            (self.root / path[1:]).mkdir(parents=True, exist_ok=True)
        for path, _, _ in os.walk(self.root):
            os.chmod(path, 0o755 if path.removeprefix(str(self.root)) in writable else 0o555)
        (self.root / "bin").symlink_to("usr/bin")
        for name in ("lib", "lib64", "usr/lib", "usr/lib64"):
            (self.root / name).symlink_to(Path("/host", Path(name).name))
        self.mount(self.instructions["VOLUME"], f"anonymous-{self.root.name}")

    def mount(self, path, volume="volume"):
        """Mounts a named volume. As in Docker, a new one is a copy of the image's directory, or else belongs to root."""
        source, target = self.directory / volume, self.root / path[1:]
        target.mkdir(0o555, parents=True, exist_ok=True)
        if not source.exists():
            shutil.copytree(target, source)
        self.mounts += ["--bind", source, path]
        return self

    def add(self, path, content, mode=0o755):
        staged = self.log.with_name("staged")
        staged.write_bytes(content)
        staged.chmod(mode)
        (self.root / path[1:]).parent.mkdir(parents=True, exist_ok=True)
        staged.rename(self.root / path[1:])

    @contextmanager
    def run(self, command=None, environment=None, entrypoint=None, log=None):
        image = self.instructions
        sandbox = [shutil.which("bwrap"), "--die-with-parent", "--unshare-pid", "--as-pid-1", "--unshare-uts", "--hostname", "container"]
        sandbox += ["--unshare-user", "--uid", image["USER"], "--cap-drop", "ALL", "--bind", self.root, "/", "--ro-bind", "/usr", "/host"]
        sandbox += ["--dev-bind", "/dev", "/dev", "--proc", "/proc", "--chdir", image["WORKDIR"], *self.mounts]
        variables = dict([image["ENV"].split("=")], PATH="/usr/local/bin:/usr/bin") | (environment or {})
        arguments = [*sandbox, *(entrypoint or json.loads(image["ENTRYPOINT"])), *(command or json.loads(image["CMD"]))]
        with (
            (log or self.log).open("w") as output,
            running(arguments, env={k: str(v) for k, v in variables.items()}, stdout=output, stderr=output) as process,
        ):
            yield process

    def shell(self, script, status=0):
        """Runs a script beside the container's process, as a health check is run."""
        log = self.log.with_name("shell")
        with self.run(["-c", script], entrypoint=["/bin/sh"], log=log) as process:
            assert process.wait(120) == status, log.read_text()
        return log.read_text()

    def wait_for(self, process, pattern):
        deadline = time.monotonic() + 60
        while not any(re.fullmatch(pattern, line) for line in self.log.read_text().splitlines()):
            assert process.poll() is None and time.monotonic() < deadline, self.log.read_text()
            time.sleep(0.05)

    @contextmanager
    def broker(self, environment=None, command=None):
        with self.run(command, LOCAL | (environment or {})) as container:
            self.wait_for(container, "ready bootstrap=.*")
            yield
        # The sandbox's processes die after bwrap does.
        deadline = time.monotonic() + 60
        while is_listening():
            assert time.monotonic() < deadline
            time.sleep(0.05)

    def rejection(self, environment=None, command=None, status=2):
        with self.run(command, LOCAL | (environment or {})) as container:
            assert container.wait(60) == status, self.log.read_text()
        return self.log.read_text()


def is_listening():
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", 9092)) == 0


def cli(*arguments, records=None):
    command = [seedlog.binary(), *arguments, "-b", "localhost:9092"]
    return subprocess.run(command, input=records, stdout=subprocess.PIPE, text=True, check=True, timeout=60).stdout


def store_records(image, environment=None, command=None):
    with image.broker(environment, command):
        cli("topic", "create", "orders")
        cli("produce", "orders", records=RECORDS)


def assert_has_records(image, environment=None, command=None):
    with image.broker(environment, command):
        assert cli("consume", "orders", "--from-beginning", "--exit-at-end") == RECORDS


def broker_settings():
    admin = AdminClient({"bootstrap.servers": "localhost:9092"})
    [node] = admin.list_topics(timeout=60).brokers
    [described] = admin.describe_configs([ConfigResource("broker", str(node))]).values()
    return {name: entry.value for name, entry in described.result(60).items()}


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


@pytest.mark.parametrize(("directory", "vendor"), [("/opt/kafka", "kafka"), ("/tmp", "confluent")], ids=["rust", "node"])
def test_a_start_script_that_is_written_in_the_container_starts_a_broker(directory, vendor, tmp_path):
    image, script = Image(tmp_path), f"{directory}/start.sh"
    environment = {
        "KAFKA_BROKER_ID": 1,
        "KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9094",
        "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": 1,
    }
    text = f"KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092,BROKER://localhost:9093 /etc/{vendor}/docker/run"
    with image.run(["-c", f"until [ -s {script} ]; do sleep 0.1; done; chmod +x {script}; {script}"], environment, ["bash"]) as container:
        image.shell(f"echo '{text}' >{script}")
        image.wait_for(container, ".*Kafka Server started.*")
        assert_round_trip("localhost:9092", transactional=False)


def test_health_checks_pass_only_while_the_broker_runs(tmp_path):
    image = Image(tmp_path)
    probes = ["nc -z localhost 9092", "echo >/dev/tcp/localhost/9092", "netstat -ltn | grep 9092", "cub kafka-ready -b localhost:9092 1 3"]
    with image.broker():
        for probe in probes:
            image.shell(probe)
        for directory in ("", "/bin/", "/opt/kafka/bin/", "/opt/bitnami/kafka/bin/"):
            assert "(id: 1 " in image.shell(f"{directory}kafka-broker-api-versions.sh --bootstrap-server :9092")
    for probe in probes:
        image.shell(probe, status=1)
    for link in (image.root / "opt/kafka/bin").iterdir():
        assert f"Usage: {link.stem} " in image.shell(f"{link.name} --help")


def test_an_init_container_waits_for_the_broker(tmp_path):
    command = ["kafka-topics", "--bootstrap-server", "localhost:9092", "--create", "--topic", "orders"]
    with Image(tmp_path).run(command, log=tmp_path / "init") as init, Image(tmp_path).broker():
        assert init.wait(60) == 0
        assert cli("topic", "list") == "orders\n"


def test_custom_start_commands_start_a_broker_or_name_the_change(tmp_path):
    storage = "kafka-storage format --ignore-formatted -t $(kafka-storage random-uuid) -c /etc/kafka/kafka.properties"
    patch = 'cd /etc/confluent/docker && sed -i /ZOOKEEPER/d configure && echo "{}" >>ensure && /etc/confluent/docker/run'
    for script in (
        patch.format(storage),
        "echo node.id=1 >/tmp/node && kafka-server-start /tmp/node --override listeners=PLAINTEXT://localhost:9092",
        "/opt/bitnami/scripts/kafka/entrypoint.sh /opt/bitnami/scripts/kafka/run.sh",
    ):
        store_records(Image(tmp_path), command=["bash", "-c", script])
    assert "--add-scram: expected" in Image(tmp_path).rejection(command=["bash", "-c", patch.format(f"{storage} --add-scram x")])


@pytest.mark.parametrize(
    "script",
    [
        "echo export KAFKA_NUM_PARTITIONS=5 >>/etc/confluent/docker/bash-config; /etc/confluent/docker/run",
        "echo num.partitions=5 >>/etc/kafka/kafka.properties; /etc/confluent/docker/launch",
        "echo num.partitions=5 >>/opt/bitnami/kafka/config/server.properties; /opt/bitnami/scripts/kafka/run.sh",
    ],
)
def test_settings_that_a_start_script_appends_apply(script, tmp_path):
    with Image(tmp_path).broker(command=["bash", "-c", script]):
        assert broker_settings()["num.partitions"] == "5"


def test_the_variable_of_the_roles_tells_which_image_a_service_was_written_for(tmp_path):
    node = {"KAFKA_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093", "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER"}
    bitnami, conflict = node | {"KAFKA_CFG_PROCESS_ROLES": "broker,controller"}, {"KAFKA_NUM_PARTITIONS": 2, "KAFKA_CFG_NUM_PARTITIONS": 3}
    with Image(tmp_path).broker(bitnami):
        assert_round_trip("localhost:9092", transactional=True)
    assert "unset one of them" in Image(tmp_path).rejection(bitnami | conflict)
    with Image(tmp_path).broker(node | conflict | {"KAFKA_PROCESS_ROLES": "broker,controller"}):
        settings = broker_settings()
    assert (settings["num.partitions"], settings["offsets.topic.replication.factor"]) == ("2", "3")


@pytest.mark.parametrize(
    ("variables", "arguments"),
    [
        ({"KAFKA_PROCESS_ROLES": "broker,controller"}, []),
        ({"KAFKA_CFG_DEFAULT_REPLICATION_FACTOR": 3}, []),
        ({"KAFKA_CFG_CONTROLLER_QUORUM_AUTO_JOIN_ENABLE": "true"}, []),
        ({"KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": "localhost:9193"}, []),
        ({}, ["--override", "controller.quorum.voters=1@localhost:9093,2@localhost:9193,3@localhost:9293"]),
    ],
)
def test_a_member_of_a_cluster_does_not_get_bitnamis_single_replica(variables, arguments, tmp_path):
    image = Image(tmp_path)
    node = {"KAFKA_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093", "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER"}
    node |= {"KAFKA_NODE_ID": 1, "KAFKA_CFG_PROCESS_ROLES": "broker,controller"}
    with image.run(["start", *arguments], LOCAL | node | variables) as container:
        # Without its quorum the node is never ready. Warnings about settings precede this line.
        image.wait_for(container, ".* INFO .*")
    assert "as in Bitnami's image" not in image.log.read_text()


def test_a_generated_file_on_a_volume_does_not_apply(tmp_path):
    image, stale = Image(tmp_path).mount("/etc/kafka"), tmp_path / "volume/kafka.properties"
    stale.write_text("log.retention.hours=1")
    with image.broker():
        assert broker_settings()["log.retention.hours"] == "168"
    assert "kafka.properties is mounted" in image.log.read_text()
    stale.write_text("ssl.client.auth=required")
    assert "It asks for security" in image.rejection()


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


def test_a_container_without_variables_starts(tmp_path):
    image = Image(tmp_path)
    with image.run() as container:
        image.wait_for(container, "ready bootstrap=.*")
    assert "volume" not in image.log.read_text()


@pytest.mark.parametrize(
    ("path", "environment"),
    [
        (KAFKA_DIR, {}),
        (KAFKA_DIR, {"KAFKA_LOG_DIRS": KAFKA_DIR}),
        (KAFKA_DIR, {"KAFKA_LOG_DIRS": ""}),
        (KAFKA_DIR, {"KAFKA_LOG_DIR": "/var/log/kafka"}),
        ("/var/lib/kafka", {}),
        ("/bitnami", {}),
        ("/bitnami/kafka", {}),
        ("/bitnami/kafka/data", {"KAFKA_CFG_LOG_DIRS": "/bitnami/kafka/data"}),
        ("/tmp/kraft-combined-logs", {}),
        ("/tmp/kafka-logs", {}),
        ("/tmp", {"KAFKA_LOG_DIR": "/tmp/mine"}),
        ("/var/lib/seedlog", {}),
        ("/var/lib/seedlog", {"KAFKA_LOG_DIRS": KAFKA_DIR}),
    ],
)
def test_a_recreated_container_keeps_the_records_of_its_volume(path, environment, tmp_path):
    image = Image(tmp_path).mount(path)
    (tmp_path / "volume/lost+found").mkdir(0)
    store_records(image, environment)
    assert_has_records(Image(tmp_path).mount(path), environment)


def test_a_configuration_file_without_a_log_directory_uses_the_volume(tmp_path):
    for step in (store_records, assert_has_records):
        image = Image(tmp_path).mount(KAFKA_DIR)
        image.add("/etc/node.properties", b"listeners=PLAINTEXT://localhost:9092")
        step(image, command=["start", "--config", "/etc/node.properties"])


def test_data_at_the_own_path_is_never_left_behind(tmp_path):
    def upgraded():
        return Image(tmp_path).mount("/var/lib/seedlog", "old").mount(KAFKA_DIR)

    store_records(Image(tmp_path).mount("/var/lib/seedlog", "old"), {"KAFKA_LOG_DIRS": OWN_DIR})
    image = upgraded()
    assert_has_records(image)
    assert f"{KAFKA_DIR} is not used" in image.log.read_text()
    for environment in ({"KAFKA_LOG_DIRS": KAFKA_DIR}, {"KAFKA_CFG_LOG_DIRS": "/tmp/other"}):
        assert f"this node's data is in {OWN_DIR}" in upgraded().rejection(environment)

    shutil.copytree(tmp_path / "old/data", tmp_path / "volume", dirs_exist_ok=True)
    assert f"each of {KAFKA_DIR} and {OWN_DIR} holds data" in upgraded().rejection()
    assert_has_records(upgraded(), {"KAFKA_LOG_DIRS": KAFKA_DIR})


def test_two_empty_volumes_need_a_choice(tmp_path):
    image = Image(tmp_path).mount(KAFKA_DIR).mount("/bitnami/kafka", "other")
    assert "choose one with log.dirs" in image.rejection()


def test_a_log_directory_beside_the_volume_is_reported(tmp_path):
    image = Image(tmp_path).mount(KAFKA_DIR)
    with image.broker({"KAFKA_LOG_DIRS": "/tmp/kraft-combined-logs"}):
        assert f"{KAFKA_DIR} is not used" in image.log.read_text()
        assert "/tmp/kraft-combined-logs is not on a volume" in image.log.read_text()


@pytest.mark.parametrize("mode", [0o555, 0])
def test_a_volume_without_access_stops_the_start(mode, tmp_path):
    image = Image(tmp_path).mount(KAFKA_DIR)
    (tmp_path / "volume").chmod(mode)
    assert f"{KAFKA_DIR}: Permission denied" in image.rejection(status=1)


def test_a_volume_of_kafka_stops_the_start_and_is_unchanged(tmp_path):
    image = Image(tmp_path).mount(KAFKA_DIR)
    files = {
        "meta.properties": "cluster.id=5L6g3nShT-eMCtK--X86sw\ndirectory.id=b8tRS7h4TJ2Vt43Dp85v2A\nnode.id=1\nversion=1\n",
        "__cluster_metadata-0/quorum-state": '{"clusterId":"","leaderId":1,"leaderEpoch":1,"votedId":-1,"data_version":0}',
        "orders-0/00000000000000000000.log": "records",
    }
    for name, text in files.items():
        (tmp_path / "volume" / name).parent.mkdir(exist_ok=True)
        (tmp_path / "volume" / name).write_text(text)
    assert "Apache Kafka" in image.rejection(status=1)
    volume = tmp_path / "volume"
    assert {str(it.relative_to(volume)): it.read_text() for it in volume.rglob("[!.]*") if it.is_file()} == files


@pytest.mark.parametrize(
    ("directory", "environment"),
    [
        ("/mnt/shared/config", {}),
        ("/etc/kafka/docker", {}),
        ("/bitnami/kafka/config", {}),
        ("/opt/bitnami/kafka/config", {}),
        ("/etc/mine", {"KAFKA_MOUNTED_CONF_DIR": "/etc/mine"}),
    ],
)
def test_a_mounted_configuration_file_applies(directory, environment, tmp_path):
    image = Image(tmp_path)
    image.add(f"{directory}/server.properties", b"log.retention.hours=-1\nnum.partitions=2\nlisteners=PLAINTEXT://127.0.0.1:9092")
    with image.broker(environment):
        settings = broker_settings()
    assert (settings["log.retention.hours"], settings["listeners"]) == ("-1", "PLAINTEXT://127.0.0.1:9092")

    environment = environment | {"KAFKA_NUM_PARTITIONS": 3}
    if directory == "/mnt/shared/config":
        with image.broker(environment):
            assert broker_settings()["num.partitions"] == "3"
    else:
        assert f"num.partitions has one value in {directory}/server.properties" in image.rejection(environment)


@pytest.mark.parametrize(
    ("files", "mode", "cause"),
    [
        (["/mnt/shared/config/server.properties"], 0, "cannot read /mnt/shared/config/server.properties"),
        (["/mnt/shared/config/server.properties/inside"], 0o644, "mount a properties file there"),
        (["/mnt/shared/config/server.properties", "/bitnami/kafka/config/server.properties"], 0o644, "mount only one"),
        (["/bitnami/kafka/config/kraft/server.properties"], 0o644, "move it up"),
        (["/docker-entrypoint-initdb.d/acls.sh"], 0o755, "scripts are not run"),
    ],
)
def test_a_file_that_cannot_apply_stops_the_start(files, mode, cause, tmp_path):
    image = Image(tmp_path)
    for file in files:
        image.add(file, b"", mode)
    assert cause in image.rejection()


def test_a_replaced_start_script_stops_the_start(tmp_path):
    assert "/opt/bitnami/scripts: mounted start scripts are not run" in Image(tmp_path).mount("/opt/bitnami/scripts").rejection()


def test_arguments_of_the_start_script_set_variables(tmp_path):
    image = Image(tmp_path)
    with image.broker(command=["/etc/kafka/docker/run", "KAFKA_LOG_RETENTION_HOURS=-1"]):
        assert broker_settings()["log.retention.hours"] == "-1"
    assert "NAME=VALUE" in image.rejection(command=["/etc/kafka/docker/run", "KAFKA_NODE_ID"])


def test_tls_is_never_more_open_than_in_the_other_images(tmp_path):
    image = Image(tmp_path)
    request = "openssl req -x509 -newkey rsa:2048 -nodes -keyout - -subj /CN=localhost -addext basicConstraints=CA:FALSE"
    image.add("/etc/kafka/secrets/broker.pem", subprocess.run(request.split(), capture_output=True, check=True).stdout)
    tls = {"KAFKA_ADVERTISED_LISTENERS": "SSL://localhost:9092", "KAFKA_SSL_KEYSTORE_FILENAME": "broker.pem"}
    for variable, value, cause in [
        ("KAFKA_CFG_NODE_ID", "1", "requires client certificates by default"),
        ("KAFKA_TLS_EXTERNAL_CLIENT_AUTH", "required", "KAFKA_TLS_EXTERNAL_CLIENT_AUTH is not supported"),
        ("KAFKA_TLS_CLIENT_AUTH_FILE", "/run/secrets/mode", "KAFKA_TLS_CLIENT_AUTH_FILE is not supported"),
        ("KAFKA_CERTIFICATE_PASSWORD", "hunter2", "KAFKA_CERTIFICATE_PASSWORD is not supported"),
        ("KAFKA_OPTS", "-Dcom.sun.net.ssl.checkRevocation=true", "KAFKA_OPTS restricts TLS"),
        ("JAVA_TOOL_OPTIONS", "-Djavax.net.ssl.trustStore=/ca.jks", "JAVA_TOOL_OPTIONS restricts TLS"),
    ]:
        log = image.rejection(tls | {variable: value})
        assert cause in log and "hunter2" not in log
    image.add("/bitnami/kafka/config/certs/kafka.truststore.pem", b"")
    assert "requires client certificates by default" in image.rejection(tls)
    with image.broker(tls | {"KAFKA_SSL_CLIENT_AUTH": "none"}):
        assert is_listening()
