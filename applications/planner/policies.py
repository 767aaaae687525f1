"""The policy of a release: what it may do to the application, and to each of its services.

`request_kinds` makes a policy of a request. The rest of a plan follows from the policy, so a new
option of a request needs a field here, or another value for one.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum, auto
from functools import cached_property
from typing import TYPE_CHECKING

from holdfast.applications.model.merge import AllFields

if TYPE_CHECKING:
    from holdfast.applications.model.names import ObjectName


class CreationPolicy(StrEnum):
    """Which of a service's missing objects a release creates. It does not apply to claims."""

    ALL = auto()
    NEW = auto()
    """Its variables, and the objects that the previous release did not have, except for Jobs. An
    application without workloads gets only the variables. So what was deleted stays away."""
    NONE = auto()


class StartPolicy(StrEnum):
    """What a release does with a workload that does not run."""

    UNLESS_STOPPED = auto()
    """A new one starts, and one that was stopped on purpose stays stopped."""
    ALWAYS = auto()
    """Even one that was stopped on purpose starts."""
    CREATED = auto()
    """It is written but not started, as with `compose create`."""
    DORMANT = auto()
    """Like CREATED, but a new one starts only when a command names it."""


class ReplicaPolicy(StrEnum):
    """When the described number of pods replaces that of a Deployment which was scaled."""

    IF_CHANGED = auto()
    """Only if the description has another number than before."""
    IF_EMPTY = auto()
    """Also if it has no pods, so that a service which has ended starts again, as in Compose."""
    ALWAYS = auto()


class WatchPolicy(StrEnum):
    """When a release waits for its pods, and goes back if they fail."""

    ALWAYS = auto()
    IF_ASKED = auto()
    """Only if it replaces the pods of a service whose update settings ask for a rollback."""
    NEVER = auto()


class HostCheck(StrEnum):
    """When a release is refused because the application would stop serving a host."""

    ALWAYS = auto()
    IF_SERVED = auto()
    """Unless nothing of the application has served yet."""
    NEVER = auto()


@dataclass(frozen=True, kw_only=True)
class ServicePolicy:
    """What a release does to a service's objects. By default it only merges what has changed."""

    is_requested: bool = False
    """Whether the request is for this very service, so that its image's volumes are checked."""
    is_selected: bool = False
    """Whether it is requested, or its pod runs a service that is. Its release command then runs,
    its values are checked, and the author is warned about what keeps them from taking effect."""
    is_restated: bool = False
    """Whether the request brings its description. The described image then replaces an edited one,
    failed replicas return, its Job may run again, and contradicting edits are reported."""
    creation: CreationPolicy = CreationPolicy.NONE
    """Which of its missing objects are created."""
    start: StartPolicy = StartPolicy.UNLESS_STOPPED
    """Whether its workload starts."""
    replicas: ReplicaPolicy = ReplicaPolicy.IF_CHANGED
    """When a scale of its Deployment ends. It applies only if the service `is_restated`."""
    needs_pods: bool = False
    """Whether the author is warned if it `is_restated` and its Deployment stays scaled to 0."""
    is_recreated: bool = False
    """Whether its pods are replaced even if nothing has changed. A CronJob's never are."""
    replaced_variables: Mapping[str, Collection[str]] = field(default_factory=dict)
    """By container, the variables that its workload loses if only an edit has put them there."""


@dataclass(frozen=True, kw_only=True)
class CheckPolicy:
    """The reasons for which a release is refused, besides those that apply to every release."""

    dropped_hosts: HostCheck = HostCheck.NEVER
    """When it must not drop a host."""
    lost_claims: bool = False
    """Whether a workload must not gain a claim that no longer exists."""
    removed_services: bool = False
    """Whether it must not remove a service, once the application has served."""
    unclear_uses: bool = False
    """Whether a volume that may have assets needs a stated use once the image's files change."""
    known_services: Collection[str] | None = None
    """The services in the author's files. No service may begin to write to a volume that another
    one, an orphan, needs for itself. It is None if the request does not come from files."""
    blanked_values: bool = False
    """Whether a value that the author lacks must not replace a deployed one."""
    missing_values: bool = False
    """Whether `blanked_values` also covers references without a value that replace nothing."""


@dataclass(frozen=True, kw_only=True)
class ReleasePolicy:
    """What a release does to an application."""

    services: Mapping[str, ServicePolicy]
    """The policy of each service of the description, by its name."""
    shared: ServicePolicy
    """The policy of the objects that belong to no one service."""

    # The description and its objects.
    gives_variables_to_code: bool = False
    """Whether the application's own code gets the changed stored variables that nothing uses."""
    warns_of_unused_variables: bool = False
    """Whether the author is warned about a changed stored variable that no service has."""
    reports_compiler_warnings: bool = False
    """Whether the author gets the compiler's warnings."""
    auto_rollback: bool | None = None
    """Whether Deployments get automatic rollbacks, or None to do as the previous release did."""
    ignored_scales: Container[str] = ()
    """The Deployments whose present number of pods the compiler disregards."""
    allows_detach: bool = False
    """Whether a service may stop mounting a volume."""

    # The merge into the live objects.
    adopts_objects: bool = False
    """Whether the description is its own base, so that all that differs from it is an edit."""
    forces_conflicts: bool = False
    """Whether a restated service loses all edits that contradict its description."""
    stated_fields: Container[str] = field(default_factory=AllFields)
    """The fields that the author can describe, outside Secrets. Edits of others are no conflict."""
    replaced_keys: Mapping[ObjectName, Sequence[str]] = field(default_factory=dict)
    """By Secret, the variables that become as described, even if they were edited."""
    removed_hosts: frozenset[str] = frozenset()
    """The hosts that leave every Ingress that is not described with them, even an edited one."""
    named_variables: Collection[str] = ()
    """The stored variables that the request itself sets or removes."""
    resumes: bool = False
    """Whether it completes a first release that has failed, and starts what that has stopped."""
    restores_data: bool = False
    """Whether it is part of a restore of data. It then leaves no Deployment or CronJob running,
    and is the only kind of release that is accepted while the restore lasts."""
    recreates_claims: bool = False
    """Whether a claim that was deleted is created again, empty, if a workload mounts it."""
    prunes_unrecorded: bool = False
    """Whether it also deletes the undescribed objects of releases whose records are gone."""
    updates_assets: bool = True
    """Whether a volume of assets gets the files of a new image."""
    repeats_jobs: bool = False
    """Whether the finished Jobs of restated services run again, even if nothing has changed."""

    # The result.
    checks: CheckPolicy = field(default_factory=CheckPolicy)
    """What it is refused for."""
    retries_failure: bool = False
    """Whether it takes place even without changes, if what is in effect has never been good."""
    watch: WatchPolicy = WatchPolicy.ALWAYS
    """When it waits for its pods."""

    def of(self, service: str) -> ServicePolicy:
        """Return the policy for a `RecordedObject.service`, which may be "" or a former name."""
        return self.services.get(service, _UNDESCRIBED) if service else self.shared

    @cached_property
    def requested(self) -> frozenset[str]:
        """The services whose policy says `is_requested`."""
        return frozenset(name for name, policy in self.services.items() if policy.is_requested)

    @cached_property
    def selected(self) -> frozenset[str]:
        """The services whose policy says `is_selected`."""
        return frozenset(name for name, policy in self.services.items() if policy.is_selected)

    @cached_property
    def restated(self) -> frozenset[str]:
        """The services whose policy says `is_restated`."""
        return frozenset(name for name, policy in self.services.items() if policy.is_restated)


_UNDESCRIBED = ServicePolicy()
