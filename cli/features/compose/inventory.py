"""Decide which of a project's live objects have started, which to delete, and in which order.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import graphlib
import re
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.compose import names, shared_pods
from holdfast.api.features.compose.context import Tree
from holdfast.api.features.compose.errors import invalid
from holdfast.api.features.compose.projects import ComposeProject
from holdfast.api.features.gateway.gateway import COMPRESSION_ANNOTATION
from holdfast.api.features.releases import records
from holdfast.api.objects import completion
from holdfast.api.objects.application_labels import holds_variables
from holdfast.api.objects.dependencies import DEPENDS_ON
from holdfast.cli.features.compose import status

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import ReplicaSet
    from holdfast.api.core.v1.core_pb2 import Pod, PodTemplateSpec
    from holdfast.api.messages import ApiObject, UnknownObject

RESOURCES = {kind: records.resource_of(kind) for kind in records.API_VERSIONS}
CLAIM = "PersistentVolumeClaim"
_REVISION = "deployment.kubernetes.io/revision"


class ProjectObject(NamedTuple):
    """A live object that a project created."""

    kind: str
    message: UnknownObject

    @property
    def name(self) -> str:
        """Return metadata.name."""
        return self.message.metadata.name

    @property
    def service(self) -> str:
        """Return the service's label value, or "" if services share the object."""
        return status.service_of(self.message)

    @property
    def is_variables(self) -> bool:
        """Return whether the object is the Secret with a service's variables."""
        return self.kind == "Secret" and holds_variables(self.name, self.message.metadata.labels)

    @property
    def holds_data(self) -> bool:
        """Return whether the object has what no file can bring back."""
        return self.kind == CLAIM or self.is_variables

    @property
    def is_workload(self) -> bool:
        """Return whether the object runs pods."""
        return self.kind in records.WORKLOADS

    @property
    def template(self) -> PodTemplateSpec:
        """Return the pod template of a workload."""
        spec = self.message.spec
        template: PodTemplateSpec = (
            spec.jobTemplate.spec if self.kind == "CronJob" else spec
        ).template
        return template


def claim_sizes(objects: Sequence[ProjectObject]) -> dict[str, str]:
    """Return the requested storage of each claim, by name."""
    claims = (item for item in objects if item.kind == CLAIM)
    requests = {item.name: item.message.spec.resources.requests for item in claims}
    return {name: amounts.get("storage").string for name, amounts in requests.items()}


def shared_claims(objects: Sequence[ProjectObject]) -> dict[str, str]:
    """Return the value of `ConvertOptions.shared_claims`."""
    return {
        item.name: item.message.spec.storageClassName
        for item in objects
        if item.kind == CLAIM and "ReadWriteMany" in item.message.spec.accessModes
    }


def compression(objects: Sequence[ProjectObject]) -> dict[str, dict[str, str]]:
    """Return the value of `ConvertOptions.compression`."""
    by_service: dict[str, dict[str, str]] = {}
    for item in objects:
        if item.kind == "Ingress":
            value = item.message.metadata.annotations.get(COMPRESSION_ANNOTATION, "")
            by_service.setdefault(item.service, {})[item.name] = value
    return by_service


def servers(objects: Sequence[ProjectObject], pods: Sequence[Pod]) -> dict[str, list[str]]:
    """Return the value of `ConvertOptions.servers`."""
    repeating = {
        status.service_of(pod)
        for pod in pods
        for container in pod.status.containerStatuses
        if container.lastState.terminated.reason == "Completed"
        and (container.restartCount > 1 or not container.state.HasField("running"))
    }
    serving = set(map(status.service_of, pods)) - repeating
    return {
        item.name: [container.image, *container.command, *container.args]
        for item in objects
        if item.kind == "Deployment" and item.service in serving
        if not completion.may_complete(item.message.spec.template)
        for container in item.message.spec.template.spec.containers[:1]
    }


def stop_order(objects: Sequence[ProjectObject]) -> list[list[ProjectObject]]:
    """Return the workloads in groups, each before the groups that it depends on."""
    workloads = {f"{item.kind.lower()}/{item.name}": item for item in objects if item.is_workload}
    sorter: graphlib.TopologicalSorter[str] = graphlib.TopologicalSorter()
    for key, workload in workloads.items():
        sorter.add(key)
        text = workload.message.metadata.annotations.get(DEPENDS_ON, "")
        for dependency in workloads.keys() & re.findall(r"\w+/[\w.-]+", text):
            sorter.add(dependency, key)
    try:
        sorter.prepare()
    except graphlib.CycleError:
        return [[*workloads.values()]]
    groups = []
    while ready := sorted(sorter.get_ready()):
        groups.append([workloads[key] for key in ready])
        sorter.done(*ready)
    return groups


def removable(
    live: Sequence[ProjectObject],
    services: Collection[str],
    *,
    kept: Collection[tuple[str, str]] = (),
    volumes: bool = False,
    whole_project: bool = False,
) -> list[ProjectObject]:
    """Return the objects of `services`, and the shared ones that no other workload needs.

    Those whose kind and name are in `kept` stay, and so do claims, unless `volumes` is set. Even
    then, a named volume goes only with the `whole_project`, or with a workload that mounts it.
    Variables go only once no claim is left, whose data could be unreadable without them.
    """
    candidates = [item for item in live if (item.kind, item.name) not in kept]
    templates = [
        item.template
        for item in live
        if item.is_workload and (item.service not in services or (item.kind, item.name) in kept)
    ]
    leaving = [
        item.template for item in candidates if item.is_workload and item.service in services
    ]
    doomed = [
        item
        for item in candidates
        if (
            not item.holds_data
            or (volumes and (whole_project or item.service or _is_used(item, leaving)))
        )
        and (item.service in services if item.service else not _is_used(item, templates))
    ]
    keeps_claims = any(item.kind == CLAIM and item not in doomed for item in live)
    return [item for item in doomed if not (keeps_claims and item.is_variables)]


def spared(
    live: Sequence[ProjectObject], project: ComposeProject, selected: Sequence[str]
) -> set[tuple[str, str]]:
    """Return the kinds and names that `down -v` must keep, even with the project's label.

    As in Docker, these are what the files declare as external, the volumes that no `selected`
    service mounts, and the data of bind mounts.
    """
    external = {
        (kind, names.object_name(declared["name"]))
        for section, kind in (("volumes", CLAIM), ("secrets", "Secret"), ("configs", "ConfigMap"))
        for declared in project.model.get(section, {}).values()
        if declared.get("external")
    }
    volumes = project.subset(selected).get("volumes", {}).values()
    mounted = {names.object_name(volume["name"]) for volume in volumes}
    return external | {
        (CLAIM, item.name)
        for item in live
        if item.kind == CLAIM and not item.service and item.name not in mounted
    }


def replaced(live: Sequence[ProjectObject], objects: Sequence[Tree]) -> list[ProjectObject]:
    """Return the workloads that must go before `objects` are applied.

    A Job is immutable. A finished service runs again, as Compose starts an exited container again.
    A service can also change between a Job and a Deployment, or move into another's pod.
    """
    wanted = {
        tree["metadata"]["name"]: tree for tree in objects if tree["kind"] in ("Job", "Deployment")
    }

    def is_outdated(item: ProjectObject, tree: Tree) -> bool:
        if "Job" not in (item.kind, tree["kind"]):
            return completion.has_completed(item.message)
        digest = tree["metadata"].get("annotations", {}).get(names.DIGEST_ANNOTATION)
        return digest != item.message.metadata.annotations.get(names.DIGEST_ANNOTATION) or any(
            condition.type in ("Complete", "Failed") and condition.status == "True"
            for condition in item.message.status.conditions
        )

    labels = {
        key for tree in wanted.values() for key in tree["spec"]["template"]["metadata"]["labels"]
    }
    return [
        item
        for item in live
        if item.kind in ("Job", "Deployment")
        if (
            is_outdated(item, wanted[item.name])
            if item.name in wanted
            else shared_pods.GUEST_PREFIX + item.name in labels
        )
    ]


def has_started(
    workload: ProjectObject, replica_sets: Sequence[ReplicaSet], pods: Sequence[Pod]
) -> bool:
    """Return whether the current revision of a workload has started a container, or needs none.

    Raises ApiError if a pod of that revision cannot start, or if a Job has failed.
    """
    message, key = workload.message, f"services.{workload.service}"
    if workload.kind == "Job":
        for condition in message.status.conditions:
            if condition.type == "Failed" and condition.status == "True":
                raise invalid(key, f"it failed; see `holdfast compose logs {workload.service}`")
        owners, wanted = {message.metadata.uid}, message.spec.parallelism
    else:
        wanted = message.spec.replicas
        is_observed = message.status.observedGeneration >= message.metadata.generation
        revision = message.metadata.annotations.get(_REVISION) if is_observed else None
        owners = {
            replica_set.metadata.uid
            for replica_set in replica_sets
            if _is_owned(replica_set, {message.metadata.uid})
            and revision == replica_set.metadata.annotations.get(_REVISION, "")
        }
    own_pods = [
        pod
        for pod in pods
        if _is_owned(pod, owners) and not pod.metadata.HasField("deletionTimestamp")
    ]
    for pod in filter(status.start_failure, own_pods):
        raise invalid(key, f"it cannot start: {status.start_failure(pod)}")
    waiting = {pod.metadata.name for pod in own_pods if not status.has_started(pod)}
    return not wanted or any(pod.metadata.name not in waiting for pod in own_pods)


def _is_owned(message: ApiObject, owner_uids: Collection[str]) -> bool:
    return any(owner.uid in owner_uids for owner in message.metadata.ownerReferences)


def _is_used(item: ProjectObject, templates: Sequence[PodTemplateSpec]) -> bool:
    if item.kind == "NetworkPolicy":
        labels = dict(item.message.spec.podSelector.matchLabels).items()
        return any(labels <= dict(template.metadata.labels).items() for template in templates)
    sources = [volume.volumeSource for template in templates for volume in template.spec.volumes]
    return any(
        item.name
        == {
            CLAIM: source.persistentVolumeClaim.claimName,
            "Secret": source.secret.secretName,
            "ConfigMap": source.configMap.localObjectReference.name,
        }.get(item.kind)
        for source in sources
    )
