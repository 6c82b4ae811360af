"""The fixture, the marker and the cleanup of the pytest plugin."""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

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


@pytest.mark.parametrize(("brokers", "level", "log_format"), [(1, "", ""), (3, "error", "json")])
def test_a_misspelt_setting_is_an_error(tmp_path, monkeypatch, brokers, level, log_format):
    monkeypatch.setenv("SEEDLOG_LOG", level)
    monkeypatch.setenv("SEEDLOG_LOG_FORMAT", log_format)
    with pytest.raises(SeedlogError, match=r"^unknown setting num\.partitons; did you mean num\.partitions\?$"):
        Cluster(brokers, {"num.partitons": 3}, directory=tmp_path)
    assert not list(tmp_path.iterdir())


def test_real_settings_without_effect_are_accepted():
    with pytest.warns(UserWarning, match=r"log\.message\.format\.version"):
        Cluster(settings={"num.io.threads": 2, "log.message.format.version": "3.0"}).close()


@pytest.mark.seedlog(brokers=3, schema_registry=True)
def test_the_registry_url_suits_an_http_client(seedlog_cluster):
    assert len(set(seedlog_cluster.schema_registry_urls)) == 3
    with build_opener(ProxyHandler({})).open(f"{seedlog_cluster.schema_registry_url}/subjects") as response:
        assert response.read().strip() == b"[]"


def test_a_rejection_selects_its_topic_and_error(seedlog_cluster):
    seedlog_cluster.run("topic", "create", "orders", "refunds")
    seedlog_cluster.reject_produce(topic="refunds", error_code="TOPIC_AUTHORIZATION_FAILED")
    seedlog_cluster.run("produce", "orders", stdin="tea\n")
    with pytest.raises(SeedlogError, match="TOPIC_AUTHORIZATION_FAILED"):
        seedlog_cluster.run("produce", "refunds", stdin="tea\n")


def test_reading_keeps_every_byte(seedlog_cluster):
    seedlog_cluster.create_topic("orders", 2)
    assert seedlog_cluster.read("orders") == []
    text = "a\n\u2028b".encode()
    producer = Producer({"bootstrap.servers": seedlog_cluster.bootstrap_servers})
    producer.produce("orders", None, b"\xff", partition=1, headers=[("a", b""), ("a", None)])
    producer.produce("orders", text, partition=0)
    assert producer.flush(60) == 0
    records = [(each.partition, each.key, each.value, each.headers) for each in seedlog_cluster.read("orders")]
    assert records == [(0, None, text, ()), (1, b"\xff", None, (("a", b""), ("a", None)))]


def test_a_group_lags_by_records_and_open_transactions_only(seedlog_cluster):
    def lags(message):
        with pytest.raises(SeedlogError, match=message):
            seedlog_cluster.wait_until_consumed("billing", "orders", timeout=0)

    seedlog_cluster.create_topic("orders", 2)
    producer = Producer({"bootstrap.servers": seedlog_cluster.bootstrap_servers, "transactional.id": "shop"})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("orders", "tea", partition=0)
    producer.commit_transaction(60)
    lags("does not exist")
    seedlog_cluster.run("group", "reset-offsets", "billing", "--topic=orders:1", "--to-earliest", "--execute")
    lags("orders-0 has lag")
    seedlog_cluster.run("group", "reset-offsets", "billing", "--topic=orders:0", "--to-offset=1", "--execute")
    producer.begin_transaction()
    producer.produce("orders", "coffee", partition=0)
    assert producer.flush(60) == 0
    lags("at offset 1 of 3")
    producer.abort_transaction(60)
    seedlog_cluster.wait_until_consumed("billing", "orders")
    assert [each.value for each in seedlog_cluster.read("orders")] == [b"tea"]


def test_a_share_group_catches_up(seedlog_cluster):
    seedlog_cluster.create_topic("orders")
    seedlog_cluster.run("produce", "orders", stdin="tea\n")
    seedlog_cluster.run("group", "reset-offsets", "billing", "--share", "--topic=orders", "--to-earliest", "--execute")
    with pytest.raises(SeedlogError, match="orders-0 has lag 1"):
        seedlog_cluster.wait_until_consumed("billing", "orders", timeout=0)
    seedlog_cluster.run("consume", "orders", "--share-group=billing", "-n1")
    seedlog_cluster.wait_until_consumed("billing", "orders")


def test_a_shared_cluster_heals_and_reports_the_faults_of_each_test(tmp_path):
    source = """
import pytest
@pytest.fixture(scope="session")
def seedlog_session_options(): return {"brokers": 3}
@pytest.fixture(scope="session")
def cluster(seedlog_session_cluster): return seedlog_session_cluster
def test_first(cluster):
    cluster.create_topic("orders")
    with cluster.drop_request(topic="orders", times=2):
        cluster.run("produce", "orders", stdin="tea")
    cluster.kill(2)
    cluster.wait_until_healed(timeout=0.2)
def test_second(cluster):
    assert cluster.log().count("ready: clients can connect") == 4
    cluster.run("cluster", "status", "--check")
    assert len(cluster.read("orders")) == 1
def test_third(cluster):
    cluster.drop_response(api="EndTxn", nth=3)
    assert False
"""
    output = subprocess.run(pytest_command(tmp_path, source), capture_output=True, text=True).stdout
    assert "2 failed, 1 passed in" in output, output
    assert "did not heal within 0.2 s: kill broker=2: fired once, active" in output
    assert output.count("topic=orders times=2: fired 2 times, ended") == 1
    assert "drop-response api=EndTxn nth=3: never fired, waiting" in output
    assert not brokers_below(tmp_path)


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
