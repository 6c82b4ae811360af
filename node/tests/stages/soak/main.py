"""Three nodes under churn, whose resources must level off. Run it with `.ci/long soak`."""

import collections
import os
import re
import socket
import statistics
import subprocess
import sys
import threading
import time
from pathlib import Path

import workloads

SEEDLOG, WORK, SECONDS = sys.argv[1], Path(sys.argv[2]), float(sys.argv[3]) * 60
# Whatever expires after days by default does so within a minute.
SETTINGS = """
process.roles=broker,controller
controller.listener.names=CONTROLLER
default.replication.factor=3
min.insync.replicas=2
auto.create.topics.enable=false
group.initial.rebalance.delay.ms=0
log.roll.ms=20000
log.retention.ms=40000
log.retention.check.interval.ms=5000
log.segment.delete.delay.ms=5000
log.cleaner.delete.retention.ms=20000
offsets.topic.num.partitions=6
transaction.state.log.num.partitions=6
share.coordinator.state.topic.num.partitions=6
offsets.retention.minutes=1
offsets.retention.check.interval.ms=10000
producer.id.expiration.ms=60000
producer.id.expiration.check.interval.ms=10000
transactional.id.expiration.ms=60000
metadata.log.max.snapshot.interval.ms=20000
metadata.log.segment.ms=20000
metadata.max.retention.ms=60000
"""
# By default, glibc keeps freed buffers. The resident memory is then that of the largest burst so far, which grows on a busy machine and
# has room for a leak. With these settings, it follows the memory in use.
ALLOCATOR = {"MALLOC_MMAP_THRESHOLD_": "16384", "MALLOC_TRIM_THRESHOLD_": "16384", "MALLOC_TOP_PAD_": "0"}
# From the third to the last fifth of the run. Steady growth from zero would be 1.8.
GROWTH_MAX = {"memory KiB": 1.1, "descriptors": 1.2, "disk KiB": 1.2, "internal topics KiB": 1.4, "metadata KiB": 1.4}


class Node:
    def __init__(self, number, port, controllers):
        self.data, self.config, self.log = (WORK / f"{number}{suffix}" for suffix in ("", ".properties", ".log"))
        voters = ",".join(f"{at}@127.0.0.1:{it}" for at, it in enumerate(controllers))
        self.config.write_text(
            f"{SETTINGS}node.id={number}\nlog.dirs={self.data}\ncontroller.quorum.voters={voters}\n"
            f"listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controllers[number]}\n"
        )
        subprocess.run([SEEDLOG, "format", "--config", self.config], check=True, capture_output=True)
        self.start()

    def start(self):
        with open(self.log, "a") as log:
            command = [SEEDLOG, "start", "--config", self.config]
            self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, env=os.environ | ALLOCATOR)

    def await_ready(self):
        assert self.process.stdout.readline().startswith(b"ready "), f"see {self.log}"

    def size(self, pattern):
        # Files vanish meanwhile, so du may complain.
        output = subprocess.run(["du", "-csk", "/dev/null", *self.data.glob(pattern)], capture_output=True).stdout
        return int(output.split()[-2])

    def sample(self):
        assert self.process.poll() is None, f"see {self.log}"
        proc = Path(f"/proc/{self.process.pid}")
        memory = int(re.search(r"RssAnon:\s*(\d+)", (proc / "status").read_text())[1])
        metadata = self.size("__cluster_metadata-0")
        return memory, len(os.listdir(proc / "fd")), self.size("*"), self.size("__*") - metadata, metadata


def repeat(workload, config, rounds, failures):
    while True:
        try:
            for _ in workload(config, SEEDLOG):
                rounds[workload.__name__] += 1
                time.sleep(0.25)
        except Exception as error:
            failures.append((time.monotonic(), f"{workload.__name__}: {error!r}"))
            time.sleep(1)


def soak(nodes, brokers):
    def seedlog(words):
        return subprocess.run([SEEDLOG, *words.split(), "-b", brokers], capture_output=True).returncode == 0

    def await_isr():
        assert any(seedlog("cluster status --check") or time.sleep(0.5) for _ in range(120)), "a replica stays out of the ISR"

    for node in nodes:
        node.await_ready()
    assert seedlog("topic create events -p 6") and seedlog("topic create table -p 3 --config cleanup.policy=compact")
    config, rounds, failures = {"bootstrap.servers": brokers, "log_level": 0}, collections.Counter(), []
    for workload in workloads.ALL:
        threading.Thread(target=repeat, args=(workload, config, rounds, failures), daemon=True).start()
    start, fifths = time.monotonic(), []
    for fifth in range(1, 6):
        samples, before = [], rounds.copy()
        while time.monotonic() < start + SECONDS * fifth / 5:
            time.sleep(3)
            samples.append([node.sample() for node in nodes])
        means = [[round(statistics.mean(it)) for it in zip(*own)] for own in zip(*samples)]
        fifths.append(dict(zip(GROWTH_MAX, zip(*means))))
        print(f"{fifth}/5: {fifths[-1]}\n  rounds: {dict(rounds - before)}", flush=True)
        assert len(rounds - before) == len(workloads.ALL), f"a workload is stuck: {failures[-5:]}"
        if fifth == 1:
            # Early, since a restart hides a leak.
            restart = time.monotonic()
            for node in nodes:
                node.process.terminate()
                assert node.process.wait(60) == 0
                node.start()
                node.await_ready()
                await_isr()
            settled = time.monotonic() + workloads.TIMEOUT
    await_isr()
    problems = [text for at, text in failures if not restart <= at <= settled]
    for name, limit in GROWTH_MAX.items():
        problems += [f"{name} grew from {old} to {new}" for old, new in zip(fifths[2][name], fifths[4][name]) if new > old * limit]
    assert not problems, problems


def main():
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(6)]
    ports = [it.getsockname()[1] for it in sockets]
    for it in sockets:
        it.close()
    nodes = [Node(number, ports[number], ports[3:]) for number in range(3)]
    try:
        soak(nodes, ",".join(f"127.0.0.1:{port}" for port in ports[:3]))
    finally:
        for node in nodes:
            node.process.kill()
    print("ok soak", flush=True)
    # The clients would wait for their brokers.
    os._exit(0)


main()
