"""Registry clients through kills of the leader of `_schemas`, then Java Avro's verdicts. Run it with `.ci/long schema-registry`."""

import json
import os
import random
import select
import signal
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from urllib.request import urlopen

import orders
import serializers
from confluent_kafka.admin import AdminClient

SEEDLOG, TOOLS, WORK = (Path(it).absolute() for it in sys.argv[1:])
HERE = Path(__file__).parent
FORMATS = ["AVRO", "PROTOBUF", "JSON"]
PROGRAMS = [
    ("python", [sys.executable, "-B", HERE.parents[1] / "clients/python/confluent_schemas.py"], FORMATS),
    ("kafkajs", ["node", HERE.parents[1] / "clients/js/schemas.js"], FORMATS),
    ("franz", [TOOLS / "go-schemas"], ["AVRO"]),
]
KILLS, ROUNDS_PER_PHASE, TIMEOUT = 3, 5, 120
SETTINGS = """
process.roles=broker,controller
controller.listener.names=CONTROLLER
auto.leader.rebalance.enable=false
group.initial.rebalance.delay.ms=0
offsets.topic.num.partitions=3
"""


class Process:
    def __init__(self, cleanup, name, command):
        self.log = WORK / f"{name}.log"
        with self.log.open("a") as log:
            self.child = subprocess.Popen(command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        cleanup.callback(self.kill)

    def kill(self):
        self.child.kill()
        self.child.wait()

    def read_line(self):
        assert select.select([self.child.stdout], [], [], TIMEOUT)[0], f"no output for {TIMEOUT} s: see {self.log}"
        line = self.child.stdout.readline()
        assert line, f"a process exited: see {self.log}"
        return line


class Node:
    def __init__(self, cleanup, name):
        self.cleanup, self.name, self.config = cleanup, name, WORK / f"{name}.properties"
        self.broker, self.controller, self.registry = (self.reserve_address() for _ in range(3))
        self.url, self.is_up = f"http://{self.registry}", False

    def reserve_address(self):
        # The socket stays bound, so that the kernel does not hand out the port while the node is down.
        reserved = self.cleanup.enter_context(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{reserved.getsockname()[1]}"

    def start(self):
        self.process = Process(self.cleanup, self.name, [SEEDLOG, "start", "--config", self.config])

    def await_ready(self):
        while not self.is_up:
            self.is_up = self.process.read_line().startswith(b"ready ")

    def kill(self):
        self.is_up = False
        self.process.kill()

    def get(self, path):
        try:
            with urlopen(self.url + path, timeout=TIMEOUT) as response:
                return json.load(response)
        except OSError as error:
            raise AssertionError(f"GET {path} on {self.name}: {error}") from error


def start_cluster(cleanup, name, size):
    nodes = [Node(cleanup, f"{name}-{number}") for number in range(size)]
    voters = ",".join(f"{number}@{node.controller}" for number, node in enumerate(nodes))
    for number, node in enumerate(nodes):
        node.config.write_text(
            f"{SETTINGS}node.id={number}\nlog.dirs={WORK / node.name}\ncontroller.quorum.voters={voters}\n"
            f"listeners=PLAINTEXT://{node.broker},CONTROLLER://{node.controller}\nseedlog.schema.registry.listener={node.registry}\n"
            f"default.replication.factor={size}\noffsets.topic.replication.factor={size}\nmin.insync.replicas={size // 2 + 1}\n"
        )
        subprocess.run([SEEDLOG, "format", "--config", node.config], check=True, capture_output=True)
        node.start()
    for node in nodes:
        node.await_ready()
    return nodes


def bootstrap(nodes):
    return ",".join(node.broker for node in nodes if node.is_up)


class Client:
    """Drives one program in one format."""

    def __init__(self, cleanup, nodes, name, command, format):
        self.nodes, self.format, self.topic = nodes, format, f"{name}-{format.lower()}"
        self.rounds, self.acknowledged, self.is_stopping = 0, [], False
        subprocess.run([SEEDLOG, "topic", "create", self.topic, "-p", "1", "-b", bootstrap(nodes)], check=True, stdout=subprocess.DEVNULL)
        self.process = Process(cleanup, self.topic, [*command, bootstrap(nodes), self.topic])

    def run(self):
        while not self.is_stopping:
            # No underscores: protobufjs would rename the field.
            self.round_trip(f"{self.topic.replace('-', '')}{self.rounds}")
            self.rounds += 1

    def round_trip(self, field):
        subject, customer, order = orders.schemas(self.format, field)
        value, common = orders.value(field), {"format": self.format, "descriptors": orders.descriptors(field)}
        node, registered = self.call(None, do="register", subject=subject, schema=customer)
        node, produced = self.call(node, do="produce", subject=f"{self.topic}-value", schema=order, value=value, **common)
        node, consumed = self.call(node, do="consume", offset=produced["offset"], **common)
        assert consumed["value"] == value, f"{self.topic} sent {value}, and decoded {consumed['value']} through {node.name}"
        self.acknowledged += [(registered["id"], customer), (produced["id"], order)]

    def call(self, previous, **job):
        """Runs a job on another node than `previous`, which must see its writes. Retries only the errors that a kill explains."""
        while True:
            node = random.choice([it for it in self.nodes if it.is_up and it is not previous])
            self.process.child.stdin.write(json.dumps({"url": node.url, **job}).encode() + b"\n")
            result = json.loads(self.process.read_line())
            if "error" not in result:
                return node, result
            print(f"  {self.topic}: {job['do']} on {node.name}: {result['error']}")
            # A surviving node hides the failover, except from kafkajs's PUT /config, which it does not send twice.
            is_in_doubt = self.topic.startswith("kafkajs") and "may still take effect" in result["error"]
            # A node stays down until every client has made progress.
            assert not node.is_up or (is_in_doubt and not all(it.is_up for it in self.nodes)), f"{self.topic}: {job}: {result}"

    def check_registry(self, node):
        for id, sent in self.acknowledged:
            stored = node.get(f"/schemas/ids/{id}")
            assert orders.meaning(stored) == orders.meaning(sent), f"id {id} was acknowledged for {sent}, but {node.name} has {stored}"
        versions = node.get(f"/subjects/{self.topic}-value/versions")
        assert versions == list(range(1, self.rounds + 1)), f"{self.topic} registered {self.rounds} orders, but {node.name} has {versions}"


def clients_outlive_kills(cleanup):
    # Entered first and so left last: the threads end when their processes are killed.
    threads = cleanup.enter_context(ThreadPoolExecutor(len(PROGRAMS) * len(FORMATS)))
    nodes = start_cluster(cleanup, "node", 3)
    clients = [Client(cleanup, nodes, name, command, format) for name, command, formats in PROGRAMS for format in formats]
    runs = [threads.submit(client.run) for client in clients]

    def await_none(problem, find):
        deadline = time.monotonic() + TIMEOUT
        while found := find():
            for run in runs:
                if run.done():
                    run.result()
            assert time.monotonic() < deadline, f"{problem}: {found}"
            time.sleep(0.2)

    def await_progress(phase):
        # The round in flight began in the previous phase, and does not count.
        start, before = time.monotonic(), {it: it.rounds + 1 for it in clients}
        await_none(f"no progress {phase}", lambda: [it.topic for it in clients if it.rounds < before[it] + ROUNDS_PER_PHASE])
        print(f"{phase}, {time.monotonic() - start:.0f} s:", *(f"{it.topic}={it.rounds - before[it]}" for it in clients))

    def topics():
        return AdminClient({"bootstrap.servers": bootstrap(nodes), "log_level": 0}).list_topics(timeout=TIMEOUT).topics

    def under_replicated():
        return [name for name, topic in topics().items() if any(len(it.isrs) < len(nodes) for it in topic.partitions.values())]

    await_progress("before the kills")
    for _ in range(KILLS):
        number = topics()["_schemas"].partitions[0].leader
        assert number >= 0, "_schemas has no leader"
        leader = nodes[number]
        leader.kill()
        await_progress(f"while {leader.name} is down")
        leader.start()
        leader.await_ready()
        await_none("replicas stay out of the ISR", under_replicated)
        await_progress(f"after the restart of {leader.name}")
    for client in clients:
        client.is_stopping = True
    for run in runs:
        run.result()
    for check in [threads.submit(client.check_registry, node) for client in clients for node in nodes]:
        check.result()
    print(f"ok: {sum(it.rounds for it in clients)} records, and {sum(len(it.acknowledged) for it in clients)} ids on every node")


def serializers_round_trip(cleanup):
    [node] = start_cluster(cleanup, "serializers", 1)
    serializers.Suite(SEEDLOG, node).run()


def verdicts_agree_with_java_avro(cleanup):
    [node] = start_cluster(cleanup, "single", 1)
    subprocess.run([HERE / "avro/run", node.url], check=True)


def main():
    os.environ["NODE_PATH"] = str(TOOLS / "js/node_modules")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    for test in serializers_round_trip, clients_outlive_kills, verdicts_agree_with_java_avro:
        with ExitStack() as cleanup:
            test(cleanup)


main()
