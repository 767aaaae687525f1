"""Simulated machines around the real registry, workload controllers and reboot decisions."""

from __future__ import annotations

from collections import Counter
from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.machines import machines
from holdfast.api.features.machines.machines import RESOURCE
from holdfast.api.machines.v1.machines_pb2 import Machine
from holdfast.api.objects import conditions, readiness, run_states
from holdfast.api.rpc.v1.machine_reports_pb2 import MachineReport
from holdfast.control.controllers.disruption.controller import DisruptionController
from holdfast.control.controllers.replicaset import ReplicaSetController
from holdfast.control.features.machines import pods
from holdfast.control.features.machines.reboots import RebootFacts, RebootPlanner
from holdfast.control.features.machines.status import MachineEvidence, derive_status
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.registry import Intent, IntentVerb
from tests.support.objects import replica_set, template
from tests.support.world import ADMIN, World

TICK_S = 6.0


class Fleet(World):
    """Each machine is a node, and those whose names begin with "c" are also control nodes."""

    def __init__(self, *names: str, seed: int = 1) -> None:
        super().__init__(seed)
        self.reports = {name: MachineReport(release="1", host={"managed": True}) for name in names}
        self.leader, self.hold = names[0], ""
        self.back_at: dict[str, float] = {}
        """When each machine that is down returns."""
        self.rebooted: list[str] = []
        self.loss_rate = 0.0
        """The share of the effects that a change of leader loses."""
        self.starts_pods = True

    async def boot(self) -> Fleet:
        await super().boot()
        self.start(ReplicaSetController(), DisruptionController())
        for name in self.reports:
            await self.node(name)
            await self.create(RESOURCE, {"metadata": {"name": name}})
        await self.tick()
        return self

    def machine(self, name: str) -> Machine:
        machine: Machine = self.get(RESOURCE, name)
        return machine

    def state(self, name: str) -> tuple[str, str]:
        reboot = self.machine(name).status.reboot
        return reboot.phase, reboot.reason

    def problems(self, name: str) -> list[str]:
        context, entry = DiagnosisContext(self.cache, self.now), self.cache.get(RESOURCE, "", name)
        assert entry is not None
        return [problem.reason for problem in context.rules.examine(context, entry).lasting()]

    def serving(self, app: str) -> list[str]:
        return [
            pod.metadata.name
            for pod in self.all("pods")
            if pod.metadata.labels.get("app") == app
            if readiness.pod_active(pod) and readiness.pod_ready(pod)
        ]

    async def deploy(self, app: str, replicas: int, available_min: int = 0, on: str = "") -> None:
        """Create a workload and its budget. With `on`, it has a volume on that node."""
        pod, selector = template(app=app), {"matchLabels": {"app": app}}
        metadata = {"name": app, "namespace": "default"}
        if on:
            pod["spec"]["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": app}}]
            pod["spec"]["nodeSelector"] = {"on": on}
            term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [on]}]}
            size, modes = {"storage": "1Gi"}, {"accessModes": ["ReadWriteOnce"]}
            volume: dict[str, Any] = {"capacity": size, "local": {"path": "/data"}, **modes}
            volume["nodeAffinity"] = {"required": {"nodeSelectorTerms": [term]}}
            await self.create("persistentvolumes", {"metadata": {"name": app}, "spec": volume})
            claim = {"volumeName": app, "resources": {"requests": size}, **modes}
            await self.create("persistentvolumeclaims", {"metadata": metadata, "spec": claim})
        workload = replica_set(app, replicas, template=pod, selector=selector)
        await self.create("replicasets.apps", workload)
        budget = {"minAvailable": available_min, "selector": selector}
        await self.create("poddisruptionbudgets.policy", {"metadata": metadata, "spec": budget})
        await self.tick(4)

    async def ask(self, *names: str, **options: Any) -> None:
        wanted = Machine(spec={"reboot": {"id": str(self.now), **options}})
        for name in names:
            await self.change(RESOURCE, name, lambda machine: machine.MergeFrom(wanted))

    async def cancel(self, name: str) -> None:
        await self.change(RESOURCE, name, lambda machine: machine.spec.ClearField("reboot"))

    async def tick(self, count: int = 1) -> None:
        for _ in range(count):
            self.now += TICK_S
            for name in self.reports:
                await self._run_machine(name)
            await self._run_pods()
            await self.settle(agents=False)
            await self._decide()
            assert sum(map(machines.is_rebooting, self.all(RESOURCE, ""))) <= 1

    async def _decide(self) -> None:
        silent = [name for name in self.back_at if name.startswith("c")]
        facts = RebootFacts(self.leader, silent=silent, hold=self.hold)
        step = RebootPlanner(self.cache, facts, self.now).next_step()
        await self.do(*(write for write in step.writes if self.rng.random() >= self.loss_rate))
        reason = "" if step.ignores_budgets else conditions.BY_EVICTION
        for pod in step.evictions:
            assert self.get("nodes", pod.spec.nodeName).spec.unschedulable
            key = ("pods", "default", pod.metadata.name)
            await self.registry.commit([Intent(IntentVerb.DELETE, *key, disruption=reason)], ADMIN)
        if step.hands_over:
            self.leader = min(name for name in self.reports if name != self.leader)

    async def _run_machine(self, name: str) -> None:
        machine, report = self.machine(name), self.reports[name]
        if self.back_at.get(name, self.now) <= self.now:
            self.back_at.pop(name, None)
            if machine.spec.request.id not in ("", report.host.result.id):
                assert not pods.running_on(self.cache, name), "it was not drained"
                self.rebooted.append(name)
                self.back_at[name] = self.now + self.rng.randint(1, 4) * TICK_S
                report.host.result.id, report.reboot_required = machine.spec.request.id, ""
                report.host.result.phase = "Succeeded"
        is_up = name not in self.back_at
        if readiness.node_ready(self.get("nodes", name)) != is_up:
            await self.ready(name, "True" if is_up else "Unknown")
        roles = ["Control", "Node"] if name.startswith("c") else ["Node"]
        reports = dict.fromkeys(roles if is_up else (), report)
        evidence = MachineEvidence(dict.fromkeys(roles, True), reports, is_complete=True)
        if (status := derive_status(machine.status, evidence, self.now)) != machine.status:
            await self.do(Intent.status_of(RESOURCE, machine, status))

    async def _run_pods(self) -> None:
        for entry in self.cache.list("pods"):
            pod = entry.message
            if entry.is_deleting:
                await self.do(Intent(IntentVerb.DELETE, *entry.key, grace_period_s=0))
            elif not pod.spec.nodeName:
                load = Counter(each.spec.nodeName for each in self.all("pods"))
                fitting = [
                    name
                    for name in self.reports
                    if pod.spec.nodeSelector.get("on", name) == name and name not in self.back_at
                    if not self.get("nodes", name).spec.unschedulable
                ]
                if fitting:
                    bound = core.Pod(spec={"nodeName": min(fitting, key=load.__getitem__)})
                    await self.do(Intent(IntentVerb.UPDATE, *entry.key, bound, "binding"))
            elif run_states.is_halted(pod) and not readiness.pod_finished(pod):
                await self.do(self.finished(entry))
            elif pod.status.phase == "Pending" and self.starts_pods:
                await self.do(self.running(entry))
