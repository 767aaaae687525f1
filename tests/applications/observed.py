"""An application whose pods report the ports on which they listen."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.objects import listening_ports, readiness
from holdfast.control.controllers.port_waits import ObservedPortController
from holdfast.control.controllers.reconcile import Controller
from tests.support.releases import Shop, describe


class ObservedShop(Shop):
    def controllers(self) -> list[Controller]:
        return [*super().controllers(), ObservedPortController()]

    @property
    def pod(self) -> Pod:
        (pod,) = filter(readiness.pod_active, self.world.all("pods"))
        assert isinstance(pod, Pod)
        return pod

    @property
    def mark(self) -> str | None:
        return self.pod.metadata.annotations.get(listening_ports.AWAITED)

    async def release(
        self, image: str, settings: Mapping[str, object], *, rolls_back: bool = True
    ) -> str | None:
        """Release the service, and return the mark of its pod."""
        description = describe({"app": {"image": image, "restart": "always", **settings}})
        await self.deploy(description, unwatched=not rolls_back)
        assert (await self.finish()).phase == "Succeeded"
        return self.mark

    async def listen(self, ports: str) -> None:
        def report(pod: Pod) -> None:
            set_condition = partial(readiness.set_condition, pod.status.conditions)
            set_condition(listening_ports.LISTENING, str(bool(ports)), self.world.now, "", ports)

        await self.world.change("pods", self.pod.metadata.name, report, "status")
        await self.world.settle()
