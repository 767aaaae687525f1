"""Find out, and remember, which nodes have the files of a project's bind mounts.

The record is a ConfigMap without the project's label. It outlives `down`, as the files do.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api import codec
from holdfast.api.core.v1.core_pb2 import NodeSelectorRequirement, Pod
from holdfast.api.errors import Reason, tolerating
from holdfast.applications.commands.projects.project_lookup import POLL_S, pods_of
from holdfast.applications.compose.errors import invalid
from holdfast.applications.model import names, placement
from holdfast.applications.model.placement import ServiceGroup
from holdfast.applications.operations import pod_states
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.applications.operations.client import ApplicationClient

SCHEDULING_S_MAX = 60.0


@dataclass(frozen=True, slots=True)
class BindNodes:
    """Chooses the nodes of the services of a description."""

    cluster: ApplicationClient
    spec: ApplicationSpec
    requested: Sequence[str]
    """The values of `--bind-node`."""
    local: Sequence[str]
    """The nodes that are known to run on this machine."""
    is_one_machine: bool
    """Whether every node has the files, so that no choice is needed."""

    async def choose(self, groups: Sequence[ServiceGroup]) -> dict[str, Sequence[str]]:
        """Record and return the nodes of each service that needs some. Raises ApiError."""
        groups = [group for group in groups if group.paths]
        if not groups:
            return {}
        recorded, running = await self._read_record(), await self._running()
        nodes: dict[str, Sequence[str]] = {}
        for group in groups:
            if self.requested:
                nodes |= dict.fromkeys(group.services, self.requested)
            elif not self.is_one_machine or group.services & recorded.keys():
                assigned = placement.assign_nodes(group, recorded, running)
                nodes |= assigned or dict.fromkeys(group.services, await self._first_nodes(group))
        if nodes:
            await self._write_record(nodes)
        return nodes

    @property
    def _record_name(self) -> str:
        return names.object_name("compose-nodes", names.label_value(self.cluster.name))

    async def _read_record(self) -> dict[str, list[str]]:
        cluster, data = self.cluster, {}
        with tolerating(Reason.NOT_FOUND):
            record = await cluster.client.get("configmaps", self._record_name, cluster.namespace)
            data = dict(record.data)
        return {service: text.split(",") for service, text in data.items()}

    async def _write_record(self, nodes: Mapping[str, Sequence[str]]) -> None:
        client, namespace, name = self.cluster.client, self.cluster.namespace, self._record_name
        tree = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
        with tolerating(Reason.ALREADY_EXISTS):
            await client.create("configmaps", codec.decode_object(tree)[1], namespace)
        patch = {"data": {service: ",".join(chosen) for service, chosen in nodes.items()}}
        await client.patch("configmaps", name, namespace, "merge", json.dumps(patch).encode())

    async def _running(self) -> dict[str, list[str]]:
        """Return the nodes on which each service has used a claim or a path."""
        services = {names.label_value(each.name): each.name for each in self.spec.services}
        nodes: dict[str, set[str]] = {}
        for pod in filter(pod_states.has_started, await pods_of(self.cluster)):
            has_data = any(
                volume.volumeSource.HasField(source)
                for volume in pod.spec.volumes
                for source in ("hostPath", "persistentVolumeClaim")
            )
            if has_data and (name := services.get(pod_states.service_of(pod))):
                nodes.setdefault(name, set()).update(self._machine_of(pod.spec.nodeName))
        return {name: sorted(found) for name, found in nodes.items()}

    def _machine_of(self, node: str) -> Sequence[str]:
        return self.local if node in self.local else [node]

    async def _first_nodes(self, group: ServiceGroup) -> Sequence[str]:
        """Return the nodes of the group's volumes, or this machine's, or the scheduler's choice.

        A short-lived pod asks the scheduler, which needs no right to read nodes or volumes.
        """
        client, namespace = self.cluster.client, self.cluster.namespace
        claims = (await client.list("persistentvolumeclaims", namespace)).objects
        bound = sorted(group.claims & {c.metadata.name for c in claims if c.spec.volumeName})
        if self.local and not (bound or _constraints(self.spec, group)):
            return self.local
        pod = await client.create("pods", _probe_pod(self.spec, group, bound), namespace)
        try:
            async with concurrency.timeout(SCHEDULING_S_MAX):
                while not pod.spec.nodeName:
                    await asyncio.sleep(POLL_S)
                    pod = await client.get("pods", pod.metadata.name, namespace)
        except TimeoutError:
            reasons = "; ".join(condition.message for condition in pod.status.conditions)
            key = f"services.{min(group.binders)}.volumes"
            raise invalid(key, f"no node can take the service: {reasons}") from None
        finally:
            await client.delete("pods", pod.metadata.name, namespace)
        return self._machine_of(pod.spec.nodeName)


def _constraints(spec: ApplicationSpec, group: ServiceGroup) -> list[NodeSelectorRequirement]:
    members = (each for each in spec.services if each.name in group.services)
    return [rule for each in members for rule in each.placement.constraints]


def _probe_pod(spec: ApplicationSpec, group: ServiceGroup, claims: Sequence[str]) -> Pod:
    """Return a pod that does nothing, but needs the claims and the resources of a group."""
    pod = Pod()
    pod.metadata.generateName = names.object_name(min(group.binders), "node") + "-"
    pod.spec.restartPolicy, pod.spec.automountServiceAccountToken = "Never", False
    for service in (each for each in spec.services if each.name in group.services):
        pod.spec.containers.add(
            name=names.object_name(service.name),
            image=names.TOOLS_IMAGE,
            command=["/bin/busybox", "true"],
            resources=service.resources,
        )
        pod.spec.nodeSelector.update(service.pod.nodeSelector)
        if service.build.architecture:
            pod.spec.nodeSelector["kubernetes.io/arch"] = service.build.architecture
    if constraints := _constraints(spec, group):
        required = pod.spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution
        required.nodeSelectorTerms.add(matchExpressions=constraints)
    for name in claims:
        pod.spec.volumes.add(name=name).volumeSource.persistentVolumeClaim.claimName = name
    return pod
