"""The image takes the volumes, files, variables and start scripts that were written for Kafka's images."""

import subprocess

import pytest
from confluent_kafka.admin import AdminClient, ConfigResource
from image import LOCAL, Image, is_listening
from writer import assert_round_trip

RECORDS = "".join(f"{number}\n" for number in range(10))
KAFKA_DIR = "/var/lib/kafka/data"
OWN_DIR = "/var/lib/seedlog/data"


def cli(*arguments, records=None):
    command = ["seedlog", *arguments, "-b", "localhost:9092"]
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
    with image.run(["-c", f"until [ -s {script} ]; do sleep 0.1; done; chmod +x {script}; {script}"], environment, "bash") as container:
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
    image.shell('cd /opt/kafka/bin; for link in *; do $link --help | grep -q "Usage: ${link%.sh} " || exit; done')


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

    upgraded().shell(f"cp -R {OWN_DIR}/. {KAFKA_DIR}")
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
    subprocess.run(["chown", "-R", "10001", f"{tmp_path}/volume/"], check=True)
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
