"""Tests of the Helm chart. Run them with `.ci/long kubernetes`."""

import itertools
import json
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

from pods import CHART, Network, Pod, render, wait

CERTIFICATES = """
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=ca -keyout ca.key -out ca.pem
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=node -CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE \
  -addext 'subjectAltName=DNS:*.kafka-nodes.shop.svc.cluster.local' -keyout node.key -out node.crt
cat node.key node.crt > node.pem
printf hunter22 > admin.password
"""
CLIENT = """
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location={}/ca.pem
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="hunter22";
"""


def cluster_ids(work):
    return [re.search(r"cluster\.id=(.+)", it.read_text())[1] for it in work.glob("data-*/data/meta.properties")]


def any_start_order_forms_one_cluster(network, work, order):
    (work / "values.yaml").write_text("config: {log.retention.bytes: 10000000000}")
    pods = []
    for index in order:
        assert not any(pod.passes("readinessProbe") for pod in pods), "ready without every voter"
        pods.append(Pod(network, work, index))
        pods[-1].wait_for("livenessProbe")
        time.sleep(1)
        pods[-1].publish()
    for pod in pods:
        pod.wait_for("readinessProbe")
    for pod in pods:
        status = json.loads(subprocess.check_output(["seedlog", "cluster", "status", "--json", "-b", pod.name]))
        assert len(status["brokers"]) == 3, status
    ids = cluster_ids(work)
    assert len(ids) == 3 and len(set(ids)) == 1, ids
    for pod in pods:
        pod.kill()


def rolling_restart_loses_nothing(network, work):
    page = (CHART.parents[2] / "book/src/operations/kubernetes.md").read_text()
    (work / "values.yaml").write_text("replicas: 4\n" + re.search(r"```yaml\n(.*?)```", page, re.S)[1])
    secret = work / "secrets/kafka"
    secret.mkdir(parents=True)
    subprocess.run(["sh", "-ec", CERTIFICATES], cwd=secret, check=True, capture_output=True)
    (work / "client").write_text(CLIENT.format(secret))
    pods = [Pod(network, work, index) for index in range(3)]
    for pod in pods:
        pod.publish()
    for pod in pods:
        pod.wait_for("readinessProbe")

    def seedlog(words):
        return ["seedlog", *words.split(), "-b", ",".join(pod.name for pod in pods), "--command-config", work / "client"]

    wait("the admin", lambda: subprocess.run(seedlog("cluster status --check"), capture_output=True).returncode == 0)
    subprocess.run(seedlog("topic create orders -p 6"), check=True)
    feed = f"n=0; until [ -e '{work}/stop' ]; do seq $n $((n + 49)); n=$((n + 50)); sleep 0.05; done; echo $n > '{work}/count'"
    feeder = subprocess.Popen(["sh", "-c", feed], stdout=subprocess.PIPE)
    producer = subprocess.Popen(seedlog("produce orders"), stdin=feeder.stdout)
    for index in (2, 1, 0, 3):
        time.sleep(2)
        if index < len(pods):
            pods[index].terminate()
        pods[index : index + 1] = [Pod(network, work, index)]
        # The name keeps its old address for a while.
        time.sleep(3)
        pods[index].publish()
        pods[index].wait_for("readinessProbe")
    (work / "stop").touch()
    assert feeder.wait() == 0 and producer.wait() == 0
    records = subprocess.check_output(seedlog("consume orders --from-beginning --exit-at-end")).split()
    count = int((work / "count").read_text())
    assert count > 1000 and sorted(map(int, records)) == list(range(count)), f"read {len(records)} of {count}"
    wait("every ISR", lambda: subprocess.run(seedlog("cluster status --check"), capture_output=True).returncode == 0)
    ids = cluster_ids(work)
    assert len(ids) == 4 and len(set(ids)) == 1, ids


def drain_rejects_no_write(network, work):
    (work / "values.yaml").write_text("")
    pods = [Pod(network, work, index) for index in range(3)]
    for pod in pods:
        pod.publish()
    for pod in pods:
        pod.wait_for("readinessProbe")
    brokers = ",".join(pod.name for pod in pods)
    subprocess.run(["seedlog", "topic", "create", "orders", "-p", "6", "-b", brokers], check=True)
    feed = f"until [ -e '{work}/stop' ]; do seq -f %01000g 50; sleep 0.05; done"
    # The debug log also has the rejections that a retry hides.
    with open(work / "producer.log", "w") as log:
        producer = subprocess.Popen(["sh", "-c", f"({feed}) | kcat -P -E -t orders -b {brokers} -X acks=all -d msg"], stderr=log)
    for index in range(3):
        wait("the budget", lambda: sum(not pod.passes("readinessProbe") for pod in pods) < pods[0].max_unavailable)
        pods[index].terminate()
        subprocess.run(["seedlog", "bench", "orders", "--rate", "20000", "--seconds", "2", "-b", brokers], check=True, capture_output=True)
        pods[index] = Pod(network, work, index)
        # It needs several seconds to catch up.
        pods[index].limit_inbound("50mbit")
        pods[index].publish()
    pods[2].wait_for("readinessProbe")
    (work / "stop").touch()
    assert producer.wait() == 0
    log = (work / "producer.log").read_text()
    assert log.count(" delivered") > 100 and "in-sync replicas" not in log, f"see {work}/producer.log"
    for pod in pods:
        pod.kill()


def credentials_reach_every_container(_network, work):
    page = (CHART.parents[2] / "book/src/operations/kubernetes.md").read_text()
    extra = "restore: {enabled: true}\nenv: [{name: A, value: b}]\nenvFrom: [{secretRef: {name: keys}}]"
    (work / "values.yaml").write_text(re.search(r"```yaml\n(tiering.*?)```", page, re.S)[1] + extra)
    objects = render(work)
    spec = objects["StatefulSet", "kafka"]["spec"]["template"]["spec"]
    assert "eks.amazonaws.com/role-arn" in objects["ServiceAccount", spec["serviceAccountName"]]["metadata"]["annotations"]
    for container in spec["initContainers"] + spec["containers"]:
        assert {"name": "A", "value": "b"} in container["env"] and container["envFrom"] == [{"secretRef": {"name": "keys"}}]


def a_restore_runs_once(network, work):
    def start(*indexes):
        started = [Pod(network, work, index) for index in indexes]
        for pod in started:
            pod.publish()
        return started

    def seedlog(words, records=None):
        for pod in pods:
            pod.wait_for("readinessProbe")
        return subprocess.check_output(["seedlog", *words.split(), "-b", pods[0].name], input=records, text=True)

    def lose_volumes(*indexes):
        for pod in pods:
            pod.kill()
        for index in indexes:
            shutil.rmtree(work / f"data-{index}")

    (work / "store").mkdir()
    config = {"remote.log.manager.task.interval.ms": 200, "seedlog.remote.upload.max.wait.ms": 200}
    values = {"tiering": {"url": f"file://{work}/store"}, "config": config}
    (work / "values.yaml").write_text(json.dumps(values))
    pods = start(0, 1, 2)
    seedlog("topic create orders -p 1 --config remote.storage.enable=true")
    seedlog("produce orders", "old\n")
    wait("an upload", lambda: any(it.is_file() for it in work.glob("store/segments/**/*")))
    # The index and the metadata backup follow.
    time.sleep(5)
    old = cluster_ids(work)[0]
    lose_volumes(0, 1, 2)

    (work / "values.yaml").write_text(json.dumps({**values, "restore": {"enabled": True, "clusterId": old}}))
    pods = start(0, 1, 2)
    seedlog("produce orders", "new\n")
    pods[0].exec("seedlog", "recover", "--from-remote=/run/seedlog/restore.properties", f"--cluster-id={old}", "--accept-data-loss")
    restored = cluster_ids(work)
    lose_volumes(0)

    (work / "kafka-0.log").rename(work / "restore.log")
    pods = start(0)
    wait("pod 0 to wait", lambda: "waiting for" in (work / "kafka-0.log").read_text())
    pods += start(1, 2)
    assert seedlog("consume orders --from-beginning -n 2").split() == ["old", "new"]
    assert cluster_ids(work) == restored
    lose_volumes()


def main():
    root = Path(sys.argv[1]).resolve()
    network = Network(root)
    cases = [(any_start_order_forms_one_cluster, order) for order in itertools.permutations(range(3))]
    cases += [(credentials_reach_every_container,), (a_restore_runs_once,)]
    for number, (case, *arguments) in enumerate([*cases, (drain_rejects_no_write,), (rolling_restart_loses_nothing,)]):
        work = root / str(number)
        work.mkdir()
        started = time.monotonic()
        case(network, work, *arguments)
        print("ok", case.__name__, *arguments, f"({time.monotonic() - started:.0f} s)", flush=True)


main()
