"""The workloads that a release has written, their new pods, and which of them need each other.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import configuration, listening_ports, readiness, rollouts
from holdfast.api.objects.templates import HASH_LABEL
from holdfast.applications.model import descriptions
from holdfast.applications.model.descriptions import is_served
from holdfast.applications.model.roles import ServiceRole
from holdfast.control.controllers.deployment.revisions import find_new_set
from holdfast.control.controllers.supervision import effective_workload
from holdfast.control.planning import workloads

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService, ApplicationSpec
    from holdfast.api.apps.v1.apps_pb2 import ReplicaSet
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView


class ReleasedWorkload(NamedTuple):
    """A Deployment or a Job of a release."""

    entry: CacheEntry
    services: list[ApplicationService]
    """Those that it runs. A release command has none."""
    revision: ReplicaSet | None
    """That of a Deployment's present template, once it exists."""
    stable: ReplicaSet | None
    """A Deployment's last good revision, if one is recorded."""
    pods: list[CacheEntry[Pod]]
    """The pods of that template, or of the Job."""
    is_current: bool = True
    """Whether a Deployment's recorded configuration is the present one."""

    @property
    def is_job(self) -> bool:
        """Whether it ends by itself."""
        return self.entry.key.resource == workloads.JOBS

    @property
    def subject(self) -> str:
        """Its name in a message."""
        return f"{'job' if self.is_job else 'deployment'}/{self.entry.key.name}"

    @property
    def selector(self) -> str:
        """The label selector of its `pods`, or ""."""
        if self.is_job:
            return f"batch.kubernetes.io/controller-uid={self.entry.message.metadata.uid}"
        revision = self.revision
        return f"{HASH_LABEL}={revision.metadata.labels.get(HASH_LABEL, '')}" if revision else ""

    @property
    def is_probed(self) -> bool:
        """Whether readiness shows that its programs work, and not only that they have started."""
        containers = self.entry.message.spec.template.spec.containers
        return all(container.HasField("readinessProbe") for container in containers)

    @property
    def is_code(self) -> bool:
        """Whether all of its services have the role Code."""
        return all(each.resolvedRole == ServiceRole.CODE for each in self.services)

    @property
    def may_warm_up(self) -> bool:
        """Whether it may be ready before it works. Code is ready only when it listens, if it does.

        A database may listen while it still recovers.
        """
        message = self.entry.message
        is_awaited = listening_ports.is_observed(message.spec.template) and (
            message.metadata.annotations.get(listening_ports.DECLARED) != listening_ports.NO_WAIT
        )
        return not (self.is_probed or (self.is_code and is_awaited))

    def ready_at(self) -> float | None:
        """Return since when one of its pods has been ready, or None if none is."""
        active = (pod.message for pod in self.pods if readiness.pod_active(pod.message))
        found = (readiness.condition(pod.status.conditions, "Ready") for pod in active)
        ready = (each for each in found if each is not None and each.status == "True")
        return min((each.lastTransitionTime.seconds for each in ready), default=None)


def load(
    view: ClusterView, entry: CacheEntry, services: list[ApplicationService]
) -> ReleasedWorkload:
    """Return a workload with its revisions and pods."""
    uid = entry.message.metadata.uid
    if entry.key.resource == workloads.JOBS:
        return ReleasedWorkload(entry, services, None, None, [*view.by_index("pods", "owner", uid)])
    owned = view.by_index(workloads.SETS, "owner", uid)
    # Until a changed Secret is recorded, the template still resolves to the old revision.
    lookup = partial(workloads.message_of, view, entry.key.namespace)
    is_current = configuration.is_current(entry.message, lookup)
    effective = effective_workload(entry.message) if is_current else None
    new = find_new_set(effective, owned) if effective else None
    pods = [*view.by_index("pods", "owner", new.message.metadata.uid)] if new else []
    stable = next((each.message for each in owned if _is_stable(each.message)), None)
    return ReleasedWorkload(entry, services, new.message if new else None, stable, pods, is_current)


def _is_stable(revision: ReplicaSet) -> bool:
    record = rollouts.record_of(revision)
    return record is not None and record.phase is rollouts.RevisionPhase.STABLE


class ServiceNeed(IntEnum):
    """How likely one service is to fail while another is down. Many files do not declare that."""

    NONE = 0
    POSSIBLE = 1
    LIKELY = 2
    """The other one looks like a database, or is a Job, which may set one up."""
    DECLARED = 3


def need_of(
    spec: ApplicationSpec,
    users: Iterable[ApplicationService],
    providers: list[ApplicationService],
) -> ServiceNeed:
    """Return the strongest need that one of some services has for one of some others."""
    needs = (_need(spec, user, provider) for user in users for provider in providers)
    return max(needs, default=ServiceNeed.NONE)


def _need(
    spec: ApplicationSpec, user: ApplicationService, other: ApplicationService
) -> ServiceNeed:
    if user.name == other.name or user.name in _dependencies(spec, other):
        return ServiceNeed.NONE
    if other.name in _dependencies(spec, user):
        return ServiceNeed.DECLARED
    if not descriptions.is_lasting(other):
        return ServiceNeed.LIKELY
    if descriptions.code_of(spec, user) != descriptions.code_of(spec, other):
        return ServiceNeed.POSSIBLE if is_served(other) else ServiceNeed.LIKELY
    is_worker = other.resolvedRole == ServiceRole.CODE and not (is_served(other) or other.ports)
    return ServiceNeed.NONE if is_worker else ServiceNeed.POSSIBLE


def _dependencies(spec: ApplicationSpec, service: ApplicationService) -> set[str]:
    """Return the names of the services that one depends on, directly or not."""
    found = {each.name for each in service.dependsOn}
    by_name = {each.name: each for each in spec.services} if found else {}
    unvisited = [*found]
    while unvisited:
        other = by_name.get(unvisited.pop())
        more = {each.name for each in other.dependsOn} - found if other else set()
        found |= more
        unvisited += more
    return found
