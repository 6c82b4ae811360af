"""Tests of the image and the compose file under runc. Run them with `.ci/long image`."""

import json
import subprocess
import sys
from functools import partial
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

from pods import Network, wait
from service import Container


class Orders:
    """A topic that kcat uses from outside the containers."""

    def __init__(self, bootstrap):
        self._kcat = ["kcat", "-q", "-b", bootstrap, "-t", "orders"]
        self.records = []

    def round_trip(self):
        """Adds records, and expects all that were ever acknowledged."""
        new = [str(len(self.records) + it) for it in range(1000)]
        lines = "".join(f"{it}:{it}\n" for it in new)
        subprocess.run([*self._kcat, "-PE", "-K:", "-Xenable.idempotence=true"], input=lines, text=True, check=True, timeout=90)
        self.records += new
        read = subprocess.check_output([*self._kcat, "-CEe", "-Xcheck.crcs=true"], text=True, timeout=90).split()
        assert sorted(read, key=int) == self.records, f"read {len(read)} of {len(self.records)} records"


def output(container, script):
    result = container.shell(script)
    assert result.returncode == 0, result
    return result.stdout


def one_container_keeps_its_records(start, name, path, **options):
    service = options | {
        "environment": {"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:9092"},
        "ports": [{"host_ip": "127.0.0.1", "published": 9092, "target": 9092}],
        "volumes": [{"source": name, "target": path}],
        "healthcheck": {"test": ["CMD-SHELL", "netstat -ltn | grep :9092 && kafka-topics --bootstrap-server localhost:9092 --list"]},
    }
    orders = Orders("localhost:9092")
    for end in (Container.stop, Container.kill, Container.stop):
        container = start(name, service)
        wait(f"the health check of {name}", container.is_healthy)
        status = output(container, "cat /proc/1/status")
        assert all(it in status for it in ("Name:\tseedlog\n", f"Uid:\t{options.get('user', 10001)}\t", f"CapEff:\t{0:016}")), status
        orders.round_trip()
        end(container)
    print(f"passed: {name}")


def the_compose_cluster_keeps_its_records(start, services):
    nodes = {}
    first, *others = services

    def up(*names):
        nodes.update({name: start(name, services[name]) for name in names})
        for name, node in nodes.items():
            wait(f"the health check of {name}", node.is_healthy)

    def published(target):
        return [f"localhost:{it['published']}" for service in services.values() for it in service["ports"] if it["target"] == target]

    nodes[first] = start(first, services[first])
    wait("the HTTP listener", lambda: nodes[first].shell("nc -z localhost 9644").returncode == 0)
    assert not nodes[first].is_healthy(), "healthy without a quorum"
    up(*others)
    assert [build_opener(ProxyHandler({})).open(f"http://{it}", timeout=30).status for it in published(9644)] == [200] * 3
    output(nodes[first], f"kafka-topics --bootstrap-server {others[0]}:9092 --create --topic orders --partitions 6")
    orders = Orders(",".join(published(9094)))
    orders.round_trip()

    for end, name in zip((Container.stop, Container.kill), others, strict=True):
        end(nodes[name])
        orders.round_trip()
        up(name)
        for node in nodes.values():
            end(node)
        up(*services)
        orders.round_trip()

    wait("cluster status --check", lambda: nodes[first].shell("seedlog cluster status --check").returncode == 0)
    consumer = f"kafka-console-consumer --bootstrap-server {others[0]}:9092 --topic orders --group readers --from-beginning"
    assert sorted(output(nodes[first], f"{consumer} --max-messages {len(orders.records)}").split(), key=int) == orders.records
    for node in nodes.values():
        node.stop()
    print("passed: compose")


def main(work):
    start = partial(Container, Network(work), work)
    one_container_keeps_its_records(start, "default", "/var/lib/seedlog")
    one_container_keeps_its_records(start, "as-confluent", "/var/lib/kafka/data", user=1000, command=["/etc/confluent/docker/run"])
    one_container_keeps_its_records(start, "as-bitnami", "/bitnami", user=1001, command=["/opt/bitnami/scripts/kafka/run.sh"])
    the_compose_cluster_keeps_its_records(start, json.loads((work / "compose.json").read_text())["services"])


if __name__ == "__main__":
    main(Path(sys.argv[1]))
