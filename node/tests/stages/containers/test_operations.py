"""Routine operations stop no partition. The cluster's DNS caches for 30 s throughout."""

import time

import pytest
from commands import wait
from release import CHART, IMAGE, OLD_IMAGE, Release, is_ready, old_chart

QUORUM = "the quorum would lose its majority"


def drain(release: Release) -> None:
    """Evicts each pod as soon as the budget allows."""
    for index, uid in release.uids().items():
        wait("the disruption budget", lambda index=index: release.evict(index))  # type: ignore[misc]

        def is_back(index: int = index, uid: str = uid) -> bool:
            pod = release.pods().get(index)
            if pod is None or pod["metadata"]["uid"] == uid or not is_ready(pod):
                return False
            assert release.is_reachable(pod), f"kafka-{index} is ready, but its name does not lead to it"
            return True

        wait(f"kafka-{index} to return", is_back)


def test_an_old_release_is_upgraded_drained_and_scaled(release: Release) -> None:
    release.values = {"image": OLD_IMAGE, "config": {"log.retention.bytes": 10_000_000_000}, "storage": {"size": "10240Mi"}}
    writer = release.start(old_chart())

    def upgrade(setting: str) -> None:
        result = release.helm("upgrade", "kafka", CHART, "--reuse-values", "--set", setting)
        assert result.returncode == 0, result.stderr
        release.await_rollout()

    with writer.writing("upgrade"):
        upgrade(f"image={IMAGE}")
        release.seedlog("cluster", "upgrade")
    assert "10000000000" in release.kubectl("exec", "kafka-0", "--", "cat", "/run/seedlog/server.properties")
    with writer.writing("drain"):
        drain(release)
    uids = release.uids()
    with writer.writing("scaling to five and back"):
        upgrade("replicas=5")
        release.seedlog("cluster", "rebalance")
        assert all(any(release.volume(it).glob("data/orders-*")) for it in (3, 4))
        for broker in ("4", "3"):
            release.seedlog("cluster", "decommission", broker)
        upgrade("replicas=3")
        release.await_healthy()
    assert release.uids() == uids, "scaling restarted a pod"


@pytest.mark.parametrize(("down", "tool"), [(0, "helm"), (0, "apply"), (1, "apply"), (2, "helm")])
def test_an_upgrade_waits_for_a_pod_that_is_down(release: Release, down: int, tool: str) -> None:
    writer = release.start(tool=tool)
    with writer.writing(f"upgrade by {tool} with pod {down} down"):
        volume = release.break_volume(down)
        serving = {index: uid for index, uid in release.uids().items() if index != down}
        release.values["config"] = {"num.partitions": 4}
        release.deploy(tool=tool)
        if down != 2:
            release.await_waiting(2, f"{QUORUM}; voters that are down, unreachable or stopping: {down}.")
        # Longer than each of the hook's reasons to give up.
        time.sleep(45)
        assert not release.evict(min(serving))
        assert serving.items() <= release.uids().items()

        release.repair_volume(volume)
        # The kubelet backs off for up to two minutes.
        release.delete(down)
        release.await_rollout()


def test_a_value_that_repairs_a_pod_can_be_rolled_out(release: Release) -> None:
    writer = release.start()
    with writer.writing("a bad value and its repair"):
        # The rollout stops at the first pod that the value breaks, and the next upgrade replaces that pod.
        release.deploy("--set", "nodeSelector.disk=none")
        wait("kafka-2 to be stuck", lambda: "nodeSelector" in release.pods().get(2, {}).get("spec", {}))
        release.deploy()
        release.await_rollout()

        # The rollout has yet to reach this pod.
        release.deploy("--set", "nodeSelector.disk=none,updateStrategy.type=OnDelete")
        release.kubectl("delete", "pod", "kafka-0")
        release.deploy("--set", "podLabels.repaired=yes")
        release.await_waiting(2, QUORUM)
        release.delete(0)
        release.await_rollout()


def test_a_bad_setting_does_not_reach_the_other_pods(release: Release) -> None:
    release.values["config"] = {"broker.rack": "$(NODE_ID) $$ 'a'"}
    writer = release.start()
    release.deploy("--set", "config.log.retention.hours=7d")
    wait("kafka-2 to reject the setting", lambda: "Invalid value 7d" in release.log(2))
    release.kubectl("exec", "kafka-0", "--", "sh", "-c", "kill 1")

    def is_back() -> bool:
        pod = release.pods()[0]
        return is_ready(pod) and pod["status"]["containerStatuses"][0]["restartCount"] == 1

    wait("kafka-0 to restart", is_back, 90)
    assert "rack $(NODE_ID) $$ 'a'" in release.seedlog("cluster", "status")
    with writer.writing("a rollback"):
        assert release.helm("rollback", "kafka").returncode == 0
        release.await_rollout()


def test_pods_that_are_deleted_together_stop_in_turn(release: Release) -> None:
    writer = release.start()
    with writer.writing("two pods deleted together"):
        release.delete(0, 1)
        release.await_waiting(0, QUORUM)
        release.await_rollout()

    release.kubectl("scale", "statefulset", "kafka", "--replicas=0")
    wait("all pods to stop", lambda: not release.pods(), 60)
    release.kubectl("scale", "statefulset", "kafka", "--replicas=3")
    release.await_rollout()
    writer.check()


def test_a_wait_has_an_override_and_ends_with_the_release(release: Release) -> None:
    writer = release.start()
    volume = release.break_volume(0)
    uid = release.uids()[2]
    release.delete(2)
    release.await_waiting(2, "To stop anyway: kubectl")
    release.kubectl("exec", "kafka-2", "--", "sh", "-c", "kill 1")
    wait("the override", lambda: release.uids().get(2) != uid, 60)
    wait("kafka-2 to return", lambda: 2 in release.pods() and is_ready(release.pods()[2]))
    with writer.writing("after the override"):
        time.sleep(1)

    assert release.helm("uninstall", "kafka").returncode == 0
    wait("all pods to stop", lambda: not release.pods(), 120)
    release.repair_volume(volume)


def test_removed_pods_wait_for_their_decommission(release: Release) -> None:
    release.values["replicas"] = 5
    writer = release.start()
    release.seedlog("topic", "reassign", "orders", "-p", "0", "--replicas", "3,4,0")
    wait("the move", lambda: "orders" not in release.seedlog("topic", "reassignments"))
    with writer.writing("scaling down without a decommission"):
        assert "seedlog cluster decommission 4" in release.try_deploy("--set", "replicas=3").stdout
        release.await_waiting(3, "too few in-sync replicas")
        wait("kafka-4 to stop", lambda: 4 not in release.pods())
        release.seedlog("cluster", "decommission", "4")
        release.seedlog("cluster", "decommission", "3")
        release.await_rollout()
        release.await_healthy()


def test_the_chart_still_runs_the_old_image(release: Release) -> None:
    release.values["image"] = OLD_IMAGE
    writer = release.start()
    with writer.writing("a restart of the old image"):
        release.kubectl("delete", "pod", "kafka-1")
        release.await_rollout()
