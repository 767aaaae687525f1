"""The control plane in the simulation of failing nodes (`bin/sim --nodes`).

It runs the real liveness monitor, controllers and registry in memory, on `World`, the harness of
the controller tests. An `Intent` is a write request to the registry. A pod that opts in to
self-fencing is killed by its own node when that node's fencing lease expires.
"""

from __future__ import annotations

import random
from collections import Counter
from typing import Any, NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import readiness, unreachable
from holdfast.api.objects.storage import fencing
from holdfast.control.controllers.job import JobController
from holdfast.control.controllers.nodelifecycle import NodeLifecycleController
from holdfast.control.controllers.replicaset import ReplicaSetController
from holdfast.control.controllers.statefulset import StatefulSetController
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.sessions import node_updates
from holdfast.control.sessions.liveness import INTERVAL_S_MIN, LivenessMonitor, NodeLiveness
from tests.support.objects import template
from tests.support.world import ADMIN, World

SET = "statefulsets.apps"
WORKLOADS = {"db": SET, "fenced": SET, "web": "replicasets.apps", "writer": "replicasets.apps"}
"""The resource of each workload. "fenced" opts in to self-fencing, and "writer" has a host path."""


class AssignedPod(NamedTuple):
    """A pod as its node sees it."""

    uid: str
    name: str
    node: str
    leaving: bool
    """Whether the pod is being deleted."""
    fences: bool
    """Whether its node must stop the pod when the lease expires."""


class Leader:
    """The leading control node. `available` is False while the cluster has no leader."""

    def __init__(self, seed: int, rng: random.Random, counts: Counter[str]) -> None:
        self.available = True
        self._world = World(seed)
        self._world_start = self._world.now
        self._rng, self._counts = rng, counts
        self._monitor = LivenessMonitor()
        self._ended: list[AssignedPod] = []
        self._running: list[AssignedPod] = []
        self._pods: tuple[int, dict[str, dict[str, AssignedPod]]] = (
            0,
            {},
        )  # (revision, pods by node)

    async def begin(self, nodes: list[str], replicas: int) -> None:
        """Create the nodes, the WORKLOADS with `replicas` replicas each, and a Job."""
        await self._world.boot()
        for name in nodes:
            await self._world.node(name)
            declare = lambda node: node.status.declaredFeatures.append(fencing.FEATURE)  # noqa: E731
            await self._world.change("nodes", name, declare, "status")
        self.lead(0.0)
        for name, resource in WORKLOADS.items():
            pod_template = template(app=name)
            spec = {"selector": {"matchLabels": {"app": name}}, "replicas": replicas}
            if resource == SET:
                spec["podManagementPolicy"] = "Parallel"
            if name == "fenced":
                pod_template["metadata"]["annotations"] = {fencing.ANNOTATION: "true"}
            if name == "writer":
                pod_spec = pod_template["spec"]
                pod_spec["volumes"] = [{"name": "data", "hostPath": {"path": "/srv"}}]
                pod_spec["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
            metadata = {"name": name, "namespace": "default"}
            await self._world.create(
                resource, {"metadata": metadata, "spec": {**spec, "template": pod_template}}
            )
        run_once_spec = {"restartPolicy": "Never", **template()["spec"]}
        job = {
            "backoffLimit": 0,
            "template": {"metadata": {"labels": {"app": "job"}}, "spec": run_once_spec},
        }
        await self._world.create(
            "jobs.batch", {"metadata": {"name": "job", "namespace": "default"}, "spec": job}
        )

    def lead(self, now: float) -> None:
        """Start a new term, with a fresh liveness monitor and fresh controllers."""
        self.available, self._monitor = True, LivenessMonitor()
        for entry in self._world.cache.list("nodes"):
            self._monitor.expect(entry.key.name, now)
        self._world.start(
            StatefulSetController(),
            ReplicaSetController(),
            JobController(),
            NodeLifecycleController(),
        )

    def closed(self, name: str) -> None:
        """Record that an agent's session closed."""
        self._monitor.closed(name)

    def heartbeat(self, name: str) -> None:
        """Record a heartbeat from a node."""
        self._monitor.record_heartbeat(name, INTERVAL_S_MIN, self._now)

    def leases(self, name: str) -> bool:
        """Return whether a node may renew its fencing lease."""
        return node_updates.may_lease(self._world.get("nodes", name))

    def pods_of(self, name: str) -> dict[str, AssignedPod]:
        """Return the pods of a node, by UID."""
        if self._pods[0] != self._world.cache.revision:
            self._pods = (self._world.cache.revision, {})
            for pod in self._world.all("pods"):
                self._pods[1].setdefault(pod.spec.nodeName, {})[pod.metadata.uid] = _assigned_pod(
                    pod
                )
        return self._pods[1].get(name, {})

    def running(self, app: str) -> int:
        """Return how many pods of a workload are Running and not being deleted."""
        return sum(
            pod.status.phase == "Running" and readiness.pod_active(pod)
            for pod in self._world.all("pods")
            if pod.metadata.labels["app"] == app
        )

    def was_ready(self, pod: AssignedPod) -> bool:
        """Return whether the pod's node has ever reported it as running."""
        return bool(self._world.get("pods", pod.name).status.phase == "Running")

    def runs(self, pod: AssignedPod) -> None:
        """Record a node's report that a pod is running."""
        self._running.append(pod)

    def should_run(self, pod: AssignedPod) -> bool:
        """Return whether a pod still exists, unchanged, on the same node."""
        return self.pods_of(pod.node).get(pod.uid) == pod

    def ended(self, pod: AssignedPod) -> None:
        """Record a node's report that a deleted pod has terminated."""
        self._ended.append(pod)

    async def live(self, now: float) -> None:
        """Run one step: evaluate nodes, write statuses, run the controllers and bind pods."""
        self._now = now
        self._world.now = self._world_start + now
        if not self.available:
            return
        result = self._monitor.evaluate(now)
        self._counts["node lost"] += len(result.lost)
        self._counts["node suspected"] += len(result.suspected)
        self._counts["fencing lease expired"] += len(result.expired)
        for entry in self._world.cache.list("nodes"):
            liveness = self._monitor.state_of(entry.key.name)
            await self._update_node(entry.key.name, liveness)
        for pod in self._ended:
            deletion = Intent(
                IntentVerb.DELETE, "pods", "default", pod.name, uid=pod.uid, grace_period_s=0
            )
            await self._world.registry.commit([deletion], ADMIN)
        self._ended.clear()
        await self._report_running()
        await self._world.wait(0.0, agents=False)
        await self._bind_pods()

    async def _report_running(self) -> None:
        for pod in self._running:
            entry = self._world.cache.get("pods", "default", pod.name)
            if entry is None or entry.message.metadata.uid != pod.uid:
                continue
            if not readiness.pod_ready(entry.message):
                write = self._world.running(entry)
                replacing = readiness.condition(
                    entry.message.status.conditions, unreachable.REPLACING
                )
                write.message.status.conditions.extend([replacing] if replacing else [])
                await self._world.do(write)
        self._running.clear()

    async def _update_node(self, name: str, liveness: NodeLiveness) -> None:
        """Update a Node's status and taints to match the liveness monitor's state for it."""
        for desired, subresource in (
            (node_updates.desired_status, "status"),
            (node_updates.desired_taints, ""),
        ):
            wanted = desired(self._world.get("nodes", name), liveness, self._world.now)
            if wanted is not None:
                await self._world.do(
                    Intent(IntentVerb.UPDATE, "nodes", "", name, wanted, subresource)
                )
        if node_updates.awaits_status(self._world.get("nodes", name), liveness):
            await self._world.ready(name, "True")

    async def _bind_pods(self) -> None:
        """Bind pending pods to random nodes that have no taints."""
        untainted = [
            node.metadata.name for node in self._world.all("nodes", "") if not node.spec.taints
        ]
        for pod in self._world.all("pods"):
            if untainted and not pod.spec.nodeName:
                bound = core.Pod(spec=core.PodSpec(nodeName=self._rng.choice(untainted)))
                pod_key = ("pods", "default", pod.metadata.name)
                await self._world.do(Intent(IntentVerb.UPDATE, *pod_key, bound, "binding"))
                self._counts["pod scheduled"] += 1


def _assigned_pod(pod: Any) -> AssignedPod:
    """Return the parts of a Pod that its node acts on."""
    meta = pod.metadata
    terminating = meta.HasField("deletionTimestamp")
    return AssignedPod(
        meta.uid, meta.name, pod.spec.nodeName, terminating, fencing.asks_for_fencing(pod)
    )
