"""Test the eviction manager on the hollow runtime, with plain files in place of cgroups.

`stage` is an `AgentHarness`: the components of a node agent, without a control plane. Its `tools`
are the agent's dependencies, such as the cgroups. The hollow runtime simulates containers in
memory.

`synchronize` returns the delay until the next check: `USUAL_S` normally, and `SCARCE_S` while
memory is scarce.
"""

from __future__ import annotations

from holdfast.api.objects.pods import mirrors
from holdfast.node.eviction import pressure, thresholds
from holdfast.node.eviction.manager import NOT_THE_PODS, EvictionCallbacks, EvictionManager
from holdfast.node.eviction.thresholds import EvictionSettings, EvictionSignal
from holdfast.node.stats.collector import StatsCollector
from tests.node.agent.harness import AgentHarness, pod

MIB = 1 << 20
LIMIT = 1000 * MIB


class EvictionHarness:
    """An eviction manager on an agent harness, with the hard eviction thresholds `hard`.

    It records the manager's callbacks: `reported` lists the pressure conditions, `events` the
    (reason, message) of each Event, and `freed` counts the requests to reclaim disk space.
    """

    def __init__(self, stage, hard="memory.available<100Mi"):
        self.stage, self.reported, self.events, self.freed = stage, [], [], 0
        tools, pods, now = stage.tools, stage.pods, stage.timers.now
        self.expendable = []  # What a feature would erase to make room.
        callbacks = EvictionCallbacks(
            self.reported.append, self._record, self._free, pods.deliver, [self._erase_one]
        )
        stats = StatsCollector(tools, pods.machines, now, lambda _: None, pods.deliver)
        settings = EvictionSettings(thresholds.parse(hard), transition_s=0.0)
        self.manager = EvictionManager(tools, pods.machines, stats, settings, now, callbacks)

    def _record(self, reason, message):
        self.events.append((reason, message))

    async def _free(self):
        self.freed += 1

    async def _erase_one(self):
        assert not self.freed, "this comes before images and logs"
        return bool(self.expendable and self.expendable.pop(0))

    def set_usage(self, **pods):
        """Set the memory usage of each pod in MiB, and the total for all pods."""
        memory = self.stage.tools.cgroups.mount / "memory" / "h"  # "h" is the pods' parent cgroup.
        groups = {f"pod{uid}": size for uid, size in pods.items()}
        for name, size in {"": sum(pods.values()), **groups}.items():
            (memory / name).mkdir(parents=True, exist_ok=True)
            (memory / name / "memory.limit_in_bytes").write_text(str(LIMIT))
            (memory / name / "memory.usage_in_bytes").write_text(str(size * MIB))
            (memory / name / "memory.stat").write_text("total_inactive_file 0\n")
            cpu = self.stage.tools.cgroups.mount / "cpuacct" / "h" / name
            cpu.mkdir(parents=True, exist_ok=True)
            (cpu / "cpuacct.usage").write_text("0")

    async def run_pods(self, *uids, static=False):
        for uid in uids:
            test_pod = pod()
            test_pod.metadata.name = test_pod.metadata.uid = uid
            if static:
                test_pod.metadata.annotations[mirrors.HASH] = uid
            self.stage.pods.upsert(test_pod)
        for uid in uids:
            await self.stage.until(
                lambda uid=uid: self.stage.container(uid).state.HasField("running"), "running"
            )

    def reasons(self):
        """Return each pod's failure reason.

        The reason comes from the state machine, because a pod's status shows it only after the pod
        has stopped.
        """
        machines = self.stage.pods.machines.values()
        return {
            machine.uid: machine.failure.reason if machine.failure else "" for machine in machines
        }


async def test_pods_are_evicted_one_at_a_time_until_pressure_ends(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        eviction = EvictionHarness(stage)
        await eviction.run_pods("a", "b", "c")
        eviction.set_usage(a=100, b=300, c=100)
        assert await eviction.manager.synchronize() == pressure.USUAL_S
        assert eviction.reported == []
        eviction.set_usage(a=300, b=400, c=250)
        assert await eviction.manager.synchronize() == pressure.SCARCE_S
        assert eviction.reasons() == {"a": "", "b": "Evicted", "c": ""}
        assert eviction.reported == [
            {pressure.MEMORY: f"{EvictionSignal.PODS_MEMORY} is 50Mi, less than 100Mi"}
        ]
        assert eviction.events == [("EvictionThresholdMet", "Attempting to reclaim memory")]
        await stage.until(lambda: stage.status("b").phase == "Failed", "failed")
        await stage.until(lambda: not (tmp_path / "data/pods/b").exists(), "clean")
        await eviction.manager.synchronize()  # The usage is unchanged, so a second pod is evicted.
        assert eviction.reasons() == {"a": "Evicted", "b": "Evicted", "c": ""}
        eviction.set_usage(c=250)
        await eviction.manager.synchronize()
        assert eviction.reported[-1] == {}
        assert eviction.reasons()["c"] == ""


async def test_a_disk_that_others_fill_is_tidied_but_evicts_no_pod(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        eviction = EvictionHarness(stage, "nodefs.available<99.9999%")
        eviction.expendable += ["older", "newer"]
        (tmp_path / "data").mkdir(exist_ok=True)
        await eviction.run_pods("a")
        eviction.set_usage(a=1)
        await eviction.manager.synchronize()
        assert (eviction.expendable, eviction.freed) == ([], 1)
        assert eviction.reasons() == {"a": ""}
        await eviction.manager.synchronize()
        message = eviction.reported[-1][pressure.DISK]
        assert message.endswith(f"on the disk of {tmp_path / 'data'}; {NOT_THE_PODS}")


async def test_static_pod_is_not_evicted(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        eviction = EvictionHarness(stage)
        await eviction.run_pods("a", static=True)
        eviction.set_usage(a=990)
        await eviction.manager.synchronize()
        assert eviction.reasons() == {"a": ""}
