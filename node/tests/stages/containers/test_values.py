"""Each value is applied or rejected. The API server validates what is rendered, and no pod starts."""

import json
import re

import pytest
from commands import CHECKOUT, attempt, run
from release import CHART, Object, Release, old_chart

EXTERNAL = "external.enabled=true,external.protocol=PLAINTEXT"


def render(release: Release, *flags: str) -> dict[str, Object]:
    """Returns the objects as the API server would store them, by KIND/NAME."""
    result = release.try_deploy(*flags, verb=("template",))
    assert result.returncode == 0, result.stderr
    stored = release.kubectl("create", "--dry-run=server", "--validate=strict", "-o", "jsonpath={@}{'\\n'}", "-f", "-", text=result.stdout)
    return {f"{it['kind']}/{it['metadata']['name']}": it for it in map(json.loads, stored.splitlines())}


def settings(release: Release, *flags: str) -> list[str]:
    return str(render(release, *flags)["ConfigMap/kafka"]["data"]["server.properties"]).splitlines()


def test_the_chart_passes_the_linter() -> None:
    run("helm", "lint", "--strict", "--set", "image=seedlog", CHART)


@pytest.mark.parametrize(
    ("flag", "line"),
    [
        ("config.log.retention.hours=-1", "log.retention.hours=-1"),
        (r"config.log\.retention\.hours=-1", "log.retention.hours=-1"),
        (r"config.log\.retention.bytes=10000000000", "log.retention.bytes=10000000000"),
        ("config.min.insync.replicas=3", "min.insync.replicas=3"),
        ("config.auto.create.topics.enable=false", "auto.create.topics.enable=false"),
        ("config.log.cleanup.policy={compact,delete}", "log.cleanup.policy=compact,delete"),
        ("config.broker.rack=a\nb=c", r"broker.rack=a\nb=c"),
        ("replicas=1,voters=1", "offsets.topic.replication.factor=1"),
        ("replicas=2,voters=1,config.default.replication.factor=3", "default.replication.factor=3"),
        # Even a dry run needs free node ports, and the Guide's test has the default ones.
        (
            f"{EXTERNAL},external.port=32092,config.listener.name.client.ssl.client.auth=required",
            "listener.name.external.ssl.client.auth=required",
        ),
    ],
)
def test_a_setting_is_applied_once(release: Release, flag: str, line: str) -> None:
    name = line.partition("=")[0]
    assert [it for it in settings(release, "--set", flag) if it.startswith(f"{name}=")] == [line]


@pytest.mark.parametrize(
    ("flag", "cause"),
    [
        ("replicaCount=5", "replicaCount"),
        ("persistence.size=1Gi", "persistence"),
        ("storage.storageClass=fast", "storageClass"),
        ("imagePullPolicy=Sometimes", "imagePullPolicy"),
        ("storage.size=20GB", "such as 20Gi"),
        ("resources.memory=1Gi", "memory"),
        ("podSecurityContext.runAsUsr=1", "runAsUsr"),
        ("external.enabled=no", "enabled"),
        ("replicas=1", "replicas=1,voters=1"),
        ("config.listeners=PLAINTEXT://:9092", "extraListeners"),
        (r"config.log.retention.hours=1,config.log\.retention\.hours=2", "one value under its dotted name"),
        ("config.two words=1", "not the name of a setting"),
        ("config.seedlog.http.listener=:80", "port 9644"),
        ("tiering.region=north", "tiering.url"),
        ("restore.enabled=true", "tiering.url"),
        ("serviceAccount.annotations.a=b", "serviceAccount.create"),
        ("podMonitor.loginSecret=prometheus", "podMonitor.enabled"),
        ("podMonitor.enabled=true,podMonitor.loginSecret=prometheus", "needs an authorizer"),
        ("rack.enabled=true,config.broker.rack=a", "broker.rack"),
        ("external.enabled=true", "would let anyone outside in"),
        (f"{EXTERNAL},external.type=LoadBalancer", "external.host"),
        ("extraListeners.RESCUE=9099", "listener.security.protocol.map"),
        (r"podLabels.app\.kubernetes\.io/name=other", "selects the pods"),
    ],
)
def test_a_value_without_effect_is_rejected(release: Release, flag: str, cause: str) -> None:
    result = release.try_deploy("--set", flag, verb=("template",))
    assert result.returncode != 0 and cause in result.stderr, result.stderr


def test_the_usual_values_reach_their_objects(release: Release) -> None:
    page = (CHECKOUT / "book/src/operations/kubernetes.md").read_text()
    (release.work / "tiering.yaml").write_text(re.findall(r"```yaml\n(tiering.*?)```", page, re.DOTALL)[0])
    same = {
        "nodeSelector": {"disk": "fast"},
        "tolerations": [{"key": "kafka", "operator": "Exists"}],
        "priorityClassName": "high",
        "terminationGracePeriodSeconds": 600,
        "imagePullSecrets": [{"name": "registry"}],
    }
    release.values |= same | {
        "affinity": {"podAntiAffinity": None, "nodeAffinity": {}},
        "topologySpreadConstraints": [{"topologyKey": "row", "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}],
        "commonLabels": {"team": 7},
        "commonAnnotations": {"owner": "shop"},
        "podLabels": {"tier": "data"},
        "podAnnotations": {"prometheus.io/scrape": True},
        "service": {"annotations": {"mesh": "off"}},
        "podSecurityContext": {"runAsUser": None, "fsGroup": 2000},
        "securityContext": {"readOnlyRootFilesystem": False},
        "imagePullPolicy": "Never",
        "env": [{"name": "A", "value": "b"}],
        "envFrom": [{"secretRef": {"name": "keys"}}],
        "restore": {"enabled": True},
        "rack": {"enabled": True},
        "external": {"type": "LoadBalancer", "host": "kafka-{id}.example.com", "port": 9000, "annotations": {"name": "kafka-{id}"}},
    }
    objects = render(release, "-f", str(release.work / "tiering.yaml"), "--set", EXTERNAL)
    template = objects["StatefulSet/kafka"]["spec"]["template"]
    spec = template["spec"]

    assert {name: spec[name] for name in same} == same and spec["affinity"] == {"nodeAffinity": {}}
    [spread] = spec["topologySpreadConstraints"]
    assert spread["topologyKey"] == "row" and spread["labelSelector"] == objects["StatefulSet/kafka"]["spec"]["selector"]
    for metadata in (it["metadata"] for it in (template, *objects.values())):
        assert (metadata["labels"]["team"], metadata["annotations"]["owner"]) == ("7", "shop")
    assert (template["metadata"]["labels"]["tier"], template["metadata"]["annotations"]["prometheus.io/scrape"]) == ("data", "true")
    assert objects["Service/kafka"]["metadata"]["annotations"]["mesh"] == "off"
    external = objects["Service/kafka-2-external"]
    assert (external["metadata"]["annotations"]["name"], external["spec"]["ports"][0]["port"]) == ("kafka-2", 9002)
    assert "eks.amazonaws.com/role-arn" in objects[f"ServiceAccount/{spec['serviceAccountName']}"]["metadata"]["annotations"]
    assert "runAsUser" not in spec["securityContext"] and spec["securityContext"]["fsGroup"] == 2000
    for container in spec["initContainers"] + spec["containers"]:
        assert {"name": "A", "value": "b"} in container["env"] and container["envFrom"] == [{"secretRef": {"name": "keys"}}]
        assert container["imagePullPolicy"] == "Never" and not container["securityContext"]["readOnlyRootFilesystem"]


def test_prometheus_logs_in_to_the_guides_cluster(release: Release) -> None:
    guide = release.work / "guide.yaml"
    guide.write_text(re.findall(r"```yaml\n(.*?)```", (CHECKOUT / "book/src/guide/kubernetes.md").read_text(), re.DOTALL)[0])
    flags = ("-f", str(guide), "--set", "podMonitor.enabled=true,podMonitor.loginSecret=prometheus")
    # The test cluster lacks the operator's resource types.
    result = release.try_deploy(*flags, "--show-only", "templates/pod-monitor.yaml", verb=("template",))
    server = f"serverName: kafka-0.kafka-nodes.{release.namespace}.svc.cluster.local"
    for line in ("scheme: https", server, 'password: {name: "prometheus", key: password}'):
        assert line in result.stdout, result.stderr


def test_dashboard_is_installed_for_grafanas_sidecar(release: Release) -> None:
    (installed,) = (it for name, it in render(release, "--set", "dashboard.enabled=true").items() if name.endswith("-dashboard"))
    assert installed["metadata"]["labels"]["grafana_dashboard"] == "1"
    assert installed["data"]["seedlog.json"] == (CHECKOUT / "node/deploy/helm/dashboard.json").read_text()


def test_every_value_of_the_old_chart_is_accepted(release: Release) -> None:
    assert "StatefulSet/kafka" in render(release, "-f", str(old_chart() / "values.yaml"), "--set", "image=seedlog")


def test_scripts_have_nothing_that_kubernetes_expands() -> None:
    assert attempt("grep", "-rE", r"\$\$|\$\([A-Z_]+\)", CHART / "scripts").returncode == 1
