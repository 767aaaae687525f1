"""A workload "web" that reads the ConfigMap "settings" and one key of the Secret "keys"."""

from __future__ import annotations

from typing import Any

from holdfast.api import codec
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import configuration
from holdfast.api.objects.pods.sources import source_uses
from holdfast.api.rollout.history import REVISION_RESOURCES, pod_template
from holdfast.api.rollout.status import revision_of
from holdfast.control.controllers import create_controllers
from holdfast.control.features.configuration.controllers import QUIET_S
from tests.support.objects import deployment
from tests.support.world import World

DEPLOYMENTS = "deployments.apps"
OPT_IN = {configuration.ROLL_ON_CHANGE: "true"}


def metadata(name: str, annotations: dict[str, str] | None = None) -> dict[str, Any]:
    return {"name": name, "namespace": "default", "annotations": annotations or {}}


def manifest(resource: str, annotations: dict[str, str]) -> dict[str, Any]:
    tree = deployment(2)
    tree["metadata"] = metadata("web", annotations)
    if resource == "daemonsets.apps":
        del tree["spec"]["replicas"]
    spec = tree["spec"]["template"]["spec"]
    password = {"secretKeyRef": {"name": "keys", "key": "password"}}
    spec["containers"][0]["env"] = [{"name": "PASSWORD", "valueFrom": password}]
    spec["volumes"] = [{"name": "settings", "configMap": {"name": "settings"}}]
    return tree


class Scenario:
    def __init__(self, world: World, resource: str = DEPLOYMENTS) -> None:
        self.world = world
        self.resource = resource

    async def start(self, annotations: dict[str, str] = OPT_IN) -> Scenario:
        world = self.world
        if world.get("nodes", "n1") is None:
            await world.node()
        world.start(*create_controllers())
        await world.create("configmaps", {"metadata": metadata("settings"), "data": {"c": "red"}})
        data = {"password": "one", "unused": "one"}
        await world.create("secrets", {"metadata": metadata("keys"), "stringData": data})
        await world.create(self.resource, manifest(self.resource, annotations))
        await self.settle()
        return self

    async def settle(self) -> None:
        await self.world.settle()
        await self.world.wait(QUIET_S)

    @property
    def workload(self) -> Any:
        return self.world.get(self.resource, "web")

    async def set_color(self, color: str) -> None:
        await self.world.change("configmaps", "settings", lambda c: c.data.update({"c": color}))

    async def set_image(self, image: str) -> None:
        def change(workload: Any) -> None:
            workload.spec.template.spec.containers[0].image = image

        await self.world.change(self.resource, "web", change)

    async def set_template(self, tree: dict[str, Any]) -> None:
        template = codec.from_json(core.PodTemplateSpec, tree)[0]
        await self.world.change(self.resource, "web", lambda w: w.spec.template.CopyFrom(template))

    async def undo(self) -> None:
        await self.set_template(pod_template(self.revisions()[-2]))
        await self.settle()

    def revisions(self) -> list[Any]:
        revisions = self.world.all(REVISION_RESOURCES[self.resource])
        return sorted(revisions, key=lambda r: getattr(r, "revision", 0) or revision_of(r))

    def pod_uids(self) -> set[str]:
        return {pod.metadata.uid for pod in self.world.all("pods")}

    def running(self) -> set[tuple[str, str]]:
        """Return the image of each pod, and the color that it would read if it restarted."""
        return {
            (pod.spec.containers[0].image, self.world.get("configmaps", use.name).data.get("c"))
            for pod in self.world.all("pods")
            for use in source_uses(pod.spec)
            if use.resource == "configmaps"
        }

    def copies(self, resource: str = "configmaps") -> list[Any]:
        objects = self.world.all(resource)
        return [item for item in objects if configuration.COPY_OF in item.metadata.annotations]
