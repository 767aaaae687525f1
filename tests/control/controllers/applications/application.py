"""A workload that uses canary steps, followed configuration and a dependency at once.

It reads the ConfigMap "settings", and depends on the pod "db".
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Any

from holdfast.api.objects import configuration, dependencies, readiness, rollouts
from holdfast.api.objects.pods.sources import source_uses
from holdfast.control.controllers import create_controllers
from tests.features.rollouts.releases import REPLICAS, Release, manifest
from tests.support.objects import pod
from tests.support.plans import state
from tests.support.world import World

SUPERVISED = {
    rollouts.CANARY_STEPS: "25%:20s, 50%:20s",
    rollouts.PROGRESS_DEADLINE: "40s",
    rollouts.ROLLBACK_WINDOW: "10s",
}
FOLLOWING = {configuration.ROLL_ON_CHANGE: "true"}
DEPENDENT = {dependencies.DEPENDS_ON: "pod/db"}
EVERYTHING = SUPERVISED | FOLLOWING | DEPENDENT


class Application(Release):
    """The workload "web", which starts with the image "web:1" and the color "red"."""

    @classmethod
    async def start(
        cls, resource: str, annotations: Mapping[str, str] = EVERYTHING, seed: int = 1, **spec: Any
    ) -> Application:
        world = await World(seed).boot()
        for number in range(1, REPLICAS + 1):
            await world.node(f"n{number}")
        application = cls(world, resource)
        application.change_leader()
        metadata = {"name": "settings", "namespace": "default"}
        await world.create("configmaps", {"metadata": metadata, "data": {"color": "red"}})
        await application.restore_database()
        tree = manifest(resource, annotations, **spec)
        volume = {"name": "settings", "configMap": {"name": "settings"}}
        tree["spec"]["template"]["spec"]["volumes"] = [volume]
        await world.create(resource, tree)
        await application.run()
        return application

    def change_leader(self) -> None:
        self.world.start(*create_controllers())

    @property
    def pods(self) -> list[Any]:
        return [pod for pod in super().pods if pod.metadata.labels.get("app") == "web"]

    @property
    def uids(self) -> set[str]:
        return {pod.metadata.uid for pod in self.pods}

    @property
    def colors(self) -> dict[str, int]:
        """Count the ready pods by the color that they would read if they restarted."""
        return Counter(map(self._color_of, filter(readiness.pod_ready, self.pods)))

    def _color_of(self, reader: Any) -> str:
        (name,) = (use.name for use in source_uses(reader.spec) if use.name.startswith("settings"))
        return str(self.world.get("configmaps", name).data.get("color"))

    def state(self, resource: str = "", name: str = "web") -> str:
        """Return what `apply --wait` sees."""
        return state(self.world, resource or self.resource, name)

    async def run(self, rounds: int = 3, seconds: int = 3) -> None:
        """Let time pass. The defaults cover the delays before a revision starts."""
        await self.world.settle()
        for _ in range(rounds):
            await self.world.wait(seconds)

    async def finish(self) -> None:
        """Let all delays, canary steps and deadlines pass."""
        await self.run(9, 21)

    async def set_color(self, color: str) -> None:
        await self.world.change("configmaps", "settings", lambda c: c.data.update(color=color))

    async def fail_database(self) -> None:
        await self.world.change(
            "pods", "db", lambda db: setattr(db.status, "phase", "Failed"), "status"
        )

    async def restore_database(self) -> None:
        if self.world.get("pods", "db") is not None:
            await self.world.delete("pods", "db", grace_period_s=0)
        await self.world.create("pods", pod("db", {"app": "db"}))

    async def lose_pod(self) -> None:
        await self.world.delete("pods", self.pods[0].metadata.name)
        await self.world.settle()

    async def crash(self, color: str) -> None:
        """Report that a pod which reads the color keeps crashing."""

        def change(crashed: Any) -> None:
            container = crashed.status.containerStatuses.add(name="main", restartCount=9)
            container.lastState.terminated.exitCode = 1

        name = next(pod.metadata.name for pod in self.pods if self._color_of(pod) == color)
        await self.world.change("pods", name, change, "status")
