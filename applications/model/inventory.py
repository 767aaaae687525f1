"""Decide which of an application's live objects a removal deletes, and in which order.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import graphlib
import re
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import slots
from holdfast.api.objects.application_labels import application_in, holds_variables
from holdfast.applications.model import names
from holdfast.applications.model.names import CLAIM, ObjectName
from holdfast.applications.model.service_workloads import template_of

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import PodTemplateSpec
    from holdfast.api.messages import UnknownObject


class ApplicationObject(NamedTuple):
    """A live object of an application."""

    kind: str
    message: UnknownObject

    @property
    def name(self) -> str:
        """Return metadata.name."""
        return self.message.metadata.name

    @property
    def reference(self) -> str:
        """Return its kind and name, such as "deployment/web"."""
        return f"{self.kind.lower()}/{self.name}"

    @property
    def service(self) -> str:
        """Return the service's label value, or "" if services share the object, as in a site."""
        return self.message.metadata.labels.get(names.SERVICE_LABEL, "")

    @property
    def is_variables(self) -> bool:
        """Return whether the object is the Secret with a service's variables."""
        labels = self.message.metadata.labels
        is_handmade = application_in(labels) is None
        return self.kind == "Secret" and (is_handmade or holds_variables(self.name, labels))

    @property
    def holds_data(self) -> bool:
        """Return whether the object has what no file can bring back."""
        return self.kind == CLAIM or self.is_variables

    @property
    def is_workload(self) -> bool:
        """Return whether the object runs pods."""
        return self.kind in names.WORKLOADS

    @property
    def template(self) -> PodTemplateSpec:
        """Return the pod template of a workload."""
        return template_of(self.message)


def listed(live: Mapping[ObjectName, UnknownObject]) -> list[ApplicationObject]:
    """Return the result of `ApplicationClient.objects` as a list."""
    return [ApplicationObject(kind, message) for (kind, _), message in live.items()]


def stop_order(objects: Sequence[ApplicationObject]) -> list[list[ApplicationObject]]:
    """Return the workloads in groups, each before the groups that it depends on."""
    from holdfast.api.objects.dependencies import DEPENDS_ON

    workloads = {item.reference: item for item in objects if item.is_workload}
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
    live: Sequence[ApplicationObject],
    services: Collection[str],
    *,
    kept: Collection[ObjectName] = (),
    volumes: bool = False,
    whole_project: bool = False,
) -> list[ApplicationObject]:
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


def _is_used(item: ApplicationObject, templates: Sequence[PodTemplateSpec]) -> bool:
    if item.kind == "NetworkPolicy":
        labels = dict(item.message.spec.podSelector.matchLabels).items()
        return any(labels <= dict(template.metadata.labels).items() for template in templates)
    patterns = (slots.claim_patterns(each.metadata.annotations).values() for each in templates)
    further = (slots.further_claims(each, [item.name]) for found in patterns for each in found)
    if item.kind == CLAIM and any(further):
        return True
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
