"""Installations other than the default one."""

import json
import re
import shutil
import socket
import ssl
import sys
import time
from pathlib import Path

from commands import CHECKOUT, attempt, run, wait
from release import IMAGE, Release
from writer import CREATE, Writer

GUIDE = CHECKOUT / "book/src/guide/kubernetes.md"
NODE_ADDRESS = "10.99.0.1"


def test_the_guide_works_as_printed(tmp_path: Path) -> None:
    variables = (f"IMAGE={IMAGE}", f"CHART={CHECKOUT}/node/deploy/helm")
    run("env", "-C", tmp_path, *variables, sys.executable, CHECKOUT / "node/tests/stages/guide/run_pages.py", GUIDE)


def issue_certificate(release: Release) -> None:
    """Puts a new certificate for the nodes into the Secret."""
    names = f"DNS:*.kafka-nodes.{release.namespace}.svc.cluster.local,IP:{NODE_ADDRESS}"
    script = f"""
        new="openssl req -x509 -newkey rsa:2048 -nodes"
        [ -e ca.pem ] || $new -subj /CN=ca -addext keyUsage=critical,keyCertSign -keyout ca.key -out ca.pem
        $new -subj /CN=node -CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE -addext 'subjectAltName={names}' \
            -keyout node.key -out node.crt
        cat node.key node.crt >node.pem
        kubectl create secret generic kafka --from-file=node.pem --from-file=ca.pem --from-file=admin.password --dry-run=client -o json
    """
    release.kubectl("apply", "-f", "-", text=run("env", "-C", release.work, "sh", "-ec", script))


def test_a_secured_cluster_renews_its_certificate_and_ends_a_lockout(release: Release) -> None:
    (release.work / "admin.password").write_bytes("\ufeffhunter,2]\r\n".encode())
    issue_certificate(release)
    guide = release.work / "guide.yaml"
    guide.write_text(re.findall(r"```yaml\n(.*?)```", GUIDE.read_text(), re.DOTALL)[0])
    release.deploy("-f", str(guide), "--set", "external.port=31092")
    release.await_rollout()
    release.seedlog(*CREATE)

    def login(password: str) -> dict[str, str]:
        tls = {"security.protocol": "SASL_SSL", "ssl.ca.location": str(release.work / "ca.pem")}
        return {**tls, "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "admin", "sasl.password": password}

    def serves_new_certificate(port: int) -> bool:
        context = ssl.create_default_context(cafile=release.work / "ca.pem")
        with context.wrap_socket(socket.create_connection((NODE_ADDRESS, port), 10), server_hostname=NODE_ADDRESS) as stream:
            return stream.getpeercert(True) == ssl.PEM_cert_to_DER_cert((release.work / "node.crt").read_text())

    writer = Writer(f"{NODE_ADDRESS}:31092,{NODE_ADDRESS}:31093", login("hunter,2]"))
    uids = release.uids()
    with writer.writing("a new certificate, from outside"):
        issue_certificate(release)
        wait("the new certificate", lambda: all(serves_new_certificate(31092 + it) for it in range(3)))
    assert release.uids() == uids

    release.seedlog("user", "delete", "admin")
    release.seedlog("user", "set", "admin", "--password-file", "/run/secrets/seedlog/admin.password")
    protocols = r"CLIENT:SASL_SSL\,NODE:SSL\,CONTROLLER:SSL\,RESCUE:SSL"
    with writer.writing("a further listener, from outside"):
        rescue = rf"extraListeners.RESCUE=9099,config.listener\.security\.protocol\.map={protocols}"
        release.deploy("-f", str(guide), "--set", f"external.port=31092,{rescue},config.listener.name.rescue.ssl.client.auth=required")
        release.await_rollout()
    assert "orders" in release.seedlog("topic", "list", "-b", f"kafka-1.kafka-nodes.{release.namespace}.svc.cluster.local:9099")


def test_commands_in_a_pod_log_in_as_nodes_with_a_password_do(release: Release) -> None:
    release.kubectl("create", "secret", "generic", "kafka", "--from-literal=node.password=hunter2\n")
    password = '"${secret:/run/secrets/seedlog:node.password}"'
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    release.values |= {"replicas": 1, "voters": 1, "secretName": "kafka"}
    release.values["config"] = {
        "listener.security.protocol.map": "CLIENT:SASL_PLAINTEXT,NODE:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "sasl": {"enabled.mechanisms": "PLAIN", "mechanism": {"inter.broker.protocol": "PLAIN", "controller.protocol": "PLAIN"}},
        "listener.name": {
            it: {"plain.sasl.jaas.config": f'{module} required username="node" password={password} user_node={password};'}
            for it in ("client", "node", "controller")
        },
    }
    release.deploy()
    release.await_rollout()
    release.await_healthy()


def test_a_single_node_has_groups_keeps_a_nested_setting_and_grows(release: Release) -> None:
    release.values |= {"replicas": 1, "voters": 1, "config": {"log": {"retention": {"hours": -1}}}}
    writer = release.start()
    with writer.writing("a single node"):
        release.seedlog("produce", "greetings", text="hello\n")
        assert release.seedlog("consume", "greetings", "--group", "readers", "--from-beginning", "--exit-at-end") == "hello\n"
    configs = release.kubectl("exec", "kafka-0", "--", "kafka-configs", "--bootstrap-server=:9092", "--describe", "--all", "--topic=orders")
    assert " retention.ms=-1 " in configs

    assert "keep it at 1" in release.try_deploy("--set", "replicas=3,voters=3").stderr
    grown = release.try_deploy("--set", "replicas=3,config.min.insync.replicas=1")
    assert "seedlog config set min.insync.replicas=1" in grown.stdout, grown
    release.await_rollout()
    release.await_healthy()
    writer.check()


def test_a_larger_volume_has_a_recipe(release: Release) -> None:
    release.values |= {"replicas": 1, "voters": 1, "storage": {"size": "1Gi"}}
    writer = release.start()
    uids = release.uids()
    with writer.writing("a larger volume"):
        release.values["storage"] = {"size": "40Gi"}
        recipe = re.findall(r"^ +(kubectl .*)", release.try_deploy().stderr, re.MULTILINE)
        assert len(recipe) == 2
        run("bash", "-eo", "pipefail", "-c", "\n".join(recipe))
        release.deploy()
        release.await_rollout()
    assert release.get("pvc", "data-kafka-0")["spec"]["resources"]["requests"]["storage"] == "40Gi"
    assert release.uids() == uids


def test_a_cluster_forms_beside_a_tainted_node_and_takes_its_racks_from_zones(release: Release) -> None:
    label = f"example.com/{release.namespace}"
    tainted = {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": "control-plane", "labels": {"kubernetes.io/hostname": "control-plane", label: "south"}},
        "spec": {"taints": [{"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}]},
    }
    run("kubectl", "apply", "-f", "-", text=json.dumps(tainted))
    release.values["rack"] = {"enabled": True, "topologyKey": label}
    release.deploy()
    rack_log = ("kubectl", "-n", release.namespace, "logs", "kafka-0", "-c", "rack")
    wait("the missing label to be named", lambda: f"node node has no label {label}" in attempt(*rack_log).stdout)

    run("kubectl", "label", "node", "node", f"{label}=north")
    release.await_rollout()
    assert release.seedlog("cluster", "status").count("rack north") == 3
    run("kubectl", "delete", "node", "control-plane")


def test_a_restore_runs_once(release: Release) -> None:
    store = release.work / "store"
    store.mkdir()
    store.chmod(0o777)
    # A directory of the node stands in for the bucket, which the restricted standard forbids.
    run("kubectl", "label", "namespace", release.namespace, "pod-security.kubernetes.io/enforce-")
    release.values |= {
        "tiering": {"url": "file:///store"},
        "config": {"remote.log.manager.task.interval.ms": 200, "seedlog.remote.upload.max.wait.ms": 200},
        "extraVolumes": [{"name": "store", "hostPath": {"path": str(store)}}],
        "extraVolumeMounts": [{"name": "store", "mountPath": "/store"}],
    }

    def cluster_id() -> str:
        return str(json.loads(release.seedlog("cluster", "status", "--json"))["cluster_id"])

    def reinstall_without(*volumes: int) -> None:
        assert release.helm("uninstall", "kafka").returncode == 0
        wait("all pods to stop", lambda: not release.pods(), 120)
        for pod in volumes:
            shutil.rmtree(release.volume(pod) / "data")
        release.deploy()
        release.await_rollout()

    release.deploy()
    release.await_rollout()
    release.seedlog("topic", "create", "orders", "-p", "1", "--config", "remote.storage.enable=true")
    release.seedlog("produce", "orders", text="old\n")
    wait("an upload", lambda: any(it.is_file() for it in store.glob("segments/**/*")))
    # The index and the metadata backup follow.
    time.sleep(10)
    old = cluster_id()

    release.values["restore"] = {"enabled": True, "clusterId": old}
    reinstall_without(0, 1, 2)
    release.seedlog("produce", "orders", text="new\n")
    release.seedlog("recover", "--from-remote=/run/seedlog/restore.properties", f"--cluster-id={old}", "--accept-data-loss")
    restored = cluster_id()

    reinstall_without(0)
    assert release.seedlog("consume", "orders", "--from-beginning", "-n", "2").split() == ["old", "new"]
    assert cluster_id() == restored
