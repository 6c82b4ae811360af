"""The fixture, the marker and the cleanup of the pytest plugin."""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient
from seedlog import Cluster, SeedlogError

pytestmark = pytest.mark.seedlog(settings={"num.partitions": 4, "auto.create.topics.enable": False})


def wait_until(condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.05)


def pytest_command(directory, source, *options):
    (directory / "test_inner.py").write_text(source)
    return [sys.executable, "-m", "pytest", f"--basetemp={directory / 'tmp'}", *options, directory / "test_inner.py"]


def brokers_below(directory):
    def runs_there(process):
        try:
            return b"--stop-on-stdin-close" in (process / "cmdline").read_bytes() and directory in (process / "cwd").readlink().parents
        except OSError:
            return False

    return [int(process.name) for process in Path("/proc").glob("[0-9]*") if runs_there(process)]


def test_a_record_makes_a_round_trip(seedlog_cluster):
    seedlog_cluster.create_topic("orders")
    settings = {"bootstrap.servers": seedlog_cluster.bootstrap_servers}
    producer = Producer(settings)
    producer.produce("orders", "tea")
    assert producer.flush(60) == 0
    consumer = Consumer(settings | {"group.id": "readers", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    assert consumer.poll(60).value() == b"tea"
    consumer.close()


@pytest.mark.seedlog(schema_registry=True)
def test_the_marker_starts_a_schema_registry(seedlog_cluster, tmp_path):
    (tmp_path / "name.avsc").write_text('"string"')
    seedlog_cluster.run("schema", "register", "names", str(tmp_path / "name.avsc"))
    assert seedlog_cluster.run("schema", "list", f"--schema-registry={seedlog_cluster.schema_registry_url}") == "names\n"


@pytest.mark.seedlog(brokers=2, settings={"num.partitions": 5})
def test_the_marker_of_a_test_overrides_that_of_its_module(seedlog_cluster):
    seedlog_cluster.run("topic", "create", "orders")
    admin = AdminClient({"bootstrap.servers": seedlog_cluster.bootstrap_servers})
    metadata = admin.list_topics(timeout=60)
    assert (len(metadata.brokers), len(metadata.topics["orders"].partitions)) == (2, 5)
    with pytest.raises(SeedlogError, match="missing"):
        seedlog_cluster.run("produce", "missing", "--timeout-ms=1000", stdin="tea\n")


@pytest.mark.parametrize("action", ["drop_request", "drop_response", "hold_request", "hold_response", "kill", "pause"])
def test_a_fault_hits_the_matching_request(seedlog_cluster, action, monkeypatch):
    monkeypatch.setenv("http_proxy", "not a proxy")
    monkeypatch.setenv("SEEDLOG_COMMAND_CONFIG", "not a file")
    seedlog_cluster.create_topic("orders")
    fault = getattr(seedlog_cluster, action)(api="Produce", duration_ms=200)
    assert (fault.hits, fault.broker, fault.active, fault.ended) == (0, None, False, False)
    seedlog_cluster.run("produce", "orders", stdin="tea\n")
    assert (fault.hits, fault.broker, fault.ended) == (1, 1, True)
    assert seedlog_cluster.run("consume", "orders", "--from-beginning", "--exit-at-end") == "tea\n"


@pytest.mark.seedlog(brokers=3)
@pytest.mark.parametrize("action", ["partition", "hold_replication"])
def test_a_write_waits_until_replication_is_healed(seedlog_cluster, action):
    seedlog_cluster.create_topic("orders")
    producer = Producer({"bootstrap.servers": seedlog_cluster.bootstrap_servers, "enable.idempotence": True})
    producer.produce("orders", "first")
    assert producer.flush(60) == 0
    fault = getattr(seedlog_cluster, action)(seedlog_cluster.leader("orders"))
    producer.produce("orders", "second")
    assert producer.flush(0.5) == 1
    assert fault.active
    seedlog_cluster.heal_all()
    assert producer.flush(60) == 0


def test_errors_name_their_cause(seedlog_cluster, tmp_path, monkeypatch):
    seedlog_cluster.create_topic("orders", configs={"retention.ms": 1000})
    with pytest.raises(SeedlogError, match="unknown broker 2"):
        seedlog_cluster.kill(2)
    with pytest.raises(SeedlogError, match='unknown field "apis"'):
        seedlog_cluster.drop_request(apis="Produce")
    with pytest.raises(SeedlogError, match="orders-1 does not exist"):
        seedlog_cluster.leader("orders", 1)
    with pytest.raises(SeedlogError, match=r"num\.partitions"):
        Cluster(settings={"num.partitions": "many"}, directory=tmp_path)
    monkeypatch.setenv("SEEDLOG", str(tmp_path / "absent"))
    with pytest.raises(SeedlogError, match="cannot find the executable"):
        Cluster(directory=tmp_path)
    assert not list(tmp_path.iterdir())


def test_closing_reports_brokers_that_exited(tmp_path):
    cluster = Cluster(directory=tmp_path)
    [pid] = brokers_below(tmp_path)
    os.kill(pid, signal.SIGKILL)
    os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
    with pytest.raises(SeedlogError, match="exited early, with status -9"):
        cluster.close()
    assert not list(tmp_path.iterdir())


def test_a_deleted_log_does_not_prevent_the_cleanup(tmp_path):
    with Cluster(directory=tmp_path) as cluster:
        next(tmp_path.glob("*/brokers.log")).unlink()
        assert cluster.log().startswith("cannot read the brokers' log")
    assert not brokers_below(tmp_path)


def test_an_unclosed_cluster_is_removed_at_exit(tmp_path):
    subprocess.run([sys.executable, "-c", "import seedlog; seedlog.Cluster(directory='.')"], cwd=tmp_path, check=True)
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("workers", [0, 2])
def test_only_a_failure_shows_the_log(tmp_path, workers):
    source = """
import pytest
def test_passes(seedlog_cluster): pass
def test_fails(seedlog_cluster): assert False
@pytest.mark.seedlog(3)
def test_bad_marker(seedlog_cluster): pass
"""
    output = subprocess.run(pytest_command(tmp_path, source, "-rA", f"-n{workers}"), capture_output=True, text=True).stdout
    assert "1 failed, 1 passed, 1 error" in output, output
    assert "the marker takes only these keyword arguments" in output
    assert output.count("Captured seedlog log") == output.count("ready: clients can connect") == 1, output
    assert not brokers_below(tmp_path)


@pytest.mark.parametrize("workers", [0, 2])
def test_brokers_stop_when_pytest_is_killed(tmp_path, workers):
    """A paused broker stops too, and a forked child that outlives pytest keeps none alive."""
    source = f"""
import os, pathlib, time, pytest
@pytest.mark.seedlog(brokers=3)
def test_hangs(seedlog_cluster):
    seedlog_cluster.pause(1)
    if os.fork() == 0:
        pathlib.Path({str(tmp_path / "forked")!r}).touch()
    time.sleep(600)
"""
    inner = subprocess.Popen(pytest_command(tmp_path, source, f"-n{workers}"), start_new_session=True)
    try:
        wait_until((tmp_path / "forked").exists)
        assert len(brokers_below(tmp_path)) == 1
        inner.kill()
        wait_until(lambda: not brokers_below(tmp_path))
    finally:
        os.killpg(inner.pid, signal.SIGKILL)
        inner.wait()
