"""A workload of any kind in a `World`, with a gateway that serves simulated requests.

The gateway follows the canary annotation as the real one does. The image "broken" never starts.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Mapping
from typing import Any

from holdfast.api.objects import owners, readiness, rollouts
from holdfast.api.rollout import history, status
from holdfast.api.rollout.watcher import STATUS_FUNCTIONS
from holdfast.control.controllers.daemonset import DaemonSetController
from holdfast.control.controllers.deployment import DeploymentController
from holdfast.control.controllers.replicaset import ReplicaSetController
from holdfast.control.controllers.statefulset import StatefulSetController
from holdfast.control.sessions.request_metrics import FinishedRequests, SeriesLabels
from tests.support.objects import workload_spec
from tests.support.world import World

DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS = RESOURCES = (
    "deployments.apps",
    "statefulsets.apps",
    "daemonsets.apps",
)
AUTO = {rollouts.AUTO_ROLLBACK: "true"}
CANARY = {rollouts.CANARY_STEPS: "true"}
REPLICAS = 4
REQUESTS_PER_S = 100


def manifest(resource: str, annotations: Mapping[str, str], **spec: Any) -> dict[str, Any]:
    base = workload_spec()
    if resource != DAEMON_SETS:
        base["replicas"] = REPLICAS
    metadata = {"name": "web", "namespace": "default", "annotations": dict(annotations)}
    return {"metadata": metadata, "spec": base | spec}


def image_of(pod: Any) -> str:
    return str(pod.spec.containers[0].image)


class Release:
    """The workload "web", which starts with the image "web:1"."""

    def __init__(self, world: World, resource: str) -> None:
        self.world, self.resource = world, resource
        self.error_rates: dict[str, float] = {}
        self.durations_ms: dict[str, int] = {}
        self.total = self.failed = 0
        # The requests must not depend on how many random choices the controllers' steps take.
        self._rng = random.Random(1)

    @classmethod
    async def create(
        cls, resource: str, annotations: Mapping[str, str], seed: int = 1, **spec: Any
    ) -> Release:
        world = await World(seed).boot()
        for number in range(1, REPLICAS + 1):
            await world.node(f"n{number}")
        release = cls(world, resource)
        release.change_leader()
        await world.create(resource, manifest(resource, annotations, **spec))
        await world.settle()
        await world.wait(100)
        return release

    def change_leader(self) -> None:
        self.world.start(
            DeploymentController(),
            ReplicaSetController(),
            StatefulSetController(),
            DaemonSetController(),
        )

    @property
    def workload(self) -> Any:
        return self.world.get(self.resource, "web")

    @property
    def pods(self) -> list[Any]:
        return [pod for pod in self.world.all("pods") if readiness.pod_active(pod)]

    @property
    def images(self) -> dict[str, int]:
        return Counter(map(image_of, self.pods))

    @property
    def revisions(self) -> list[tuple[int, Any]]:
        stored = self.world.all(history.REVISION_RESOURCES[self.resource])
        if self.resource == DEPLOYMENTS:
            return status.replica_set_revisions(self.workload, stored)
        return status.controller_revisions(self.workload, stored)

    @property
    def shares(self) -> dict[str, int]:
        """Return the values of the canary annotation, by image."""
        return {
            history.pod_template(revision)["spec"]["containers"][0]["image"]: int(text)
            for _, revision in self.revisions
            if (text := revision.metadata.annotations.get(rollouts.CANARY_TRAFFIC))
        }

    @property
    def failure(self) -> str:
        condition = rollouts.true_condition(self.workload, rollouts.ROLLED_BACK)
        return str(condition.message) if condition else ""

    @property
    def status(self) -> status.RolloutStatus:
        return STATUS_FUNCTIONS[self.resource](self.workload)

    async def edit(
        self, image: str = "", annotations: Mapping[str, str] | None = None, **spec: Any
    ) -> None:
        def change(workload: Any) -> None:
            if image:
                workload.spec.template.spec.containers[0].image = image
            workload.metadata.annotations.update(annotations or {})
            for name, value in spec.items():
                setattr(workload.spec, name, value)

        await self.world.change(self.resource, "web", change)

    async def update(
        self, image: str = "", annotations: Mapping[str, str] | None = None, **spec: Any
    ) -> None:
        await self.edit(image, annotations, **spec)
        await self.world.settle()

    async def act(self, action: str) -> None:
        await self.update(annotations={rollouts.ACTION: action})

    async def report(self, image: str, restarts: int = 0, waiting: str = "") -> None:
        """Report a container status for one pod of an image."""

        def change(pod: Any) -> None:
            del pod.status.containerStatuses[:]
            container = pod.status.containerStatuses.add(name="main", restartCount=restarts)
            if restarts:
                container.lastState.terminated.exitCode = 1
            if waiting:
                container.state.waiting.reason = waiting

        name = next(pod.metadata.name for pod in self.pods if image_of(pod) == image)
        await self.world.change("pods", name, change, "status")
        await self.world.settle()

    async def serve(self, seconds: int, *, until_withdrawn: str = "") -> int:
        """Serve requests until the time is up or the workload is rolled back. Return the time."""
        for second in range(seconds):
            if self.failure or self.shares.get(until_withdrawn) == 0:
                return second
            self._serve_one_second()
            await self.world.wait(1)
        return seconds

    def _serve_one_second(self) -> None:
        ready, shares, rng = [*filter(readiness.pod_ready, self.pods)], self.shares, self._rng
        counts = Counter(sorted(map(image_of, ready)))
        others = sum(count for image, count in counts.items() if image not in shares)
        rest = 100 - sum(shares.values())
        weights = [
            (shares[image] if image in shares else rest * count / others) if others else count
            for image, count in counts.items()
        ]
        for image, total in Counter(rng.choices([*counts], weights, k=REQUESTS_PER_S)).items():
            pod = next(pod for pod in ready if image_of(pod) == image)
            owner = owners.controller_of(pod.metadata)
            assert owner is not None
            revision = pod.metadata.labels.get("controller-revision-hash", "")
            route = ("default", "Ingress", "web", "default", "web")
            labels = SeriesLabels(*route, f"{owner.kind}/{owner.name}", revision)
            failed = sum(rng.random() < self.error_rates.get(image, 0) for _ in range(total))
            succeeded = {self.durations_ms.get(image, 10): total - failed}
            now = self.world.now
            self.world.deliver_requests(FinishedRequests(labels, now, now + 1, succeeded, failed))
            self.total, self.failed = self.total + total, self.failed + failed
