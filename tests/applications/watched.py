"""A `Shop` whose pods can crash and stay unready, and whose site gets visitors."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from holdfast.api.objects import first_request, readiness, rollouts
from holdfast.applications.model import records
from holdfast.control.sessions.request_metrics import FinishedRequests, SeriesLabels
from tests.support.releases import Services, Shop

GOOD, ERROR = {"succeeded": {10: 1}, "failed": 0}, {"succeeded": {}, "failed": 1}
SCANNED = GOOD | {"rejected": 1}
MISSING = SCANNED | {"missing": 1}
PROBE = {"healthcheck": {"test": "true"}}
DATA = {"volumes": ["data:/data:nocopy"]}


def service(image: str, monitor_s: int = 60, **more: Any) -> dict[str, Any]:
    watch = {"update_config": {"monitor": f"{monitor_s}s"}}
    return {"image": image, "restart": "always", "deploy": watch, **more}


def site(image: str, monitor_s: int = 60, **more: Any) -> dict[str, Any]:
    served = {"x-holdfast": {"hosts": ["shop.test"], "issuer": "none"}}
    return service(image, monitor_s, **served, **more)


class WatchedShop(Shop):
    @classmethod
    async def running_well(cls, described: Services, seed: int = 1) -> WatchedShop:
        shop = await cls.create(seed)
        await shop.deploy(described)
        assert (await shop.finish()).phase == "Succeeded"
        await shop.world.wait(100)
        return shop

    @property
    def last(self) -> Any:
        return self.releases[-1].status

    def pod(self, name: str) -> Any:
        active = filter(readiness.pod_active, self.pods(name))
        return max(active, key=lambda pod: pod.metadata.creationTimestamp.seconds)

    def images(self, name: str) -> list[str]:
        return [pod.spec.containers[-1].image for pod in self.pods(name)]

    async def report(self, pod: Any, change: Callable[[Any], None]) -> None:
        await self.world.change("pods", pod.metadata.name, lambda p: change(p.status), "status")
        await self.world.settle()

    async def start(self, name: str) -> None:
        """Report the running container of a service's newest pod."""

        def change(status: Any) -> None:
            container = status.containerStatuses.add(name=name, ready=True)
            container.state.running.startedAt.seconds = int(self.world.now)

        await self.report(self.pod(name), change)

    async def crash(self, name: str, code: int = 1, reason: str = "Error", pod: Any = None) -> None:
        """End the container's run, and start the next one at once."""

        def change(status: Any) -> None:
            container = next(iter(status.containerStatuses), None)
            container = container or status.containerStatuses.add(name=name, ready=True)
            ended, running = container.lastState.terminated, container.state.running
            ended.exitCode, ended.reason, ended.message = code, reason, "the password is hunter2"
            ended.startedAt.seconds = running.startedAt.seconds or status.startTime.seconds
            ended.finishedAt.seconds = running.startedAt.seconds = int(self.world.now)
            container.restartCount += 1

        await self.report(pod or self.pod(name), change)

    async def set_ready(self, name: str, is_ready: bool) -> None:
        def change(status: Any) -> None:
            readiness.set_condition(status.conditions, "Ready", str(is_ready), self.world.now)

        await self.report(self.pod(name), change)

    async def answer_first(self, code: int) -> None:
        def change(status: Any) -> None:
            answer = first_request.ANSWERED, "True", self.world.now, f"Status{code}"
            readiness.set_condition(status.conditions, *answer)

        await self.report(self.pod("web"), change)

    async def act(self, name: str, action: str) -> None:
        def change(deployment: Any) -> None:
            deployment.metadata.annotations[rollouts.ACTION] = action

        await self.world.change("deployments.apps", name, change)
        await self.world.settle()

    async def visit(self, seconds: int, *answers: dict[str, Any], each: int = 1) -> None:
        """Let the service "web" give these answers every second, unless a release fails first."""
        was_open = not records.is_finished(self.releases[-1])
        for _ in range(seconds):
            if was_open and self.last.phase in records.FAILING:
                return
            owner = f"ReplicaSet/{self.pod('web').metadata.ownerReferences[0].name}"
            labels = SeriesLabels("default", "Ingress", "web", "default", "web-http", owner)
            for answer in answers * each:
                now = self.world.now
                self.world.deliver_requests(FinishedRequests(labels, now, now + 1, **answer))
            await self.world.wait(1)
