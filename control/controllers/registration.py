"""How a controller declares itself, so that it runs without being listed anywhere.

A module under `control.controllers` assigns a `ControllerRegistration` to a top-level name. The
package finds all of them. A feature adds its own to the `ControllerRegistry`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Container, Iterable, Mapping
from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING, NamedTuple, Protocol

from holdfast.api.feature_table import register_features

if TYPE_CHECKING:
    from holdfast.api.certificates.v1.certificates_pb2 import CertificateSigningRequestSpec
    from holdfast.api.core.v1.core_pb2 import PersistentVolumeClaim, Pod, ServiceAccount
    from holdfast.api.objects.events import EventSource
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.pod_tally import PodTally
    from holdfast.control.controllers.reconcile import ClusterView, Controller
    from holdfast.control.controllers.supervision import WorkloadSupervisor
    from holdfast.control.controllers.tainteviction import DefaultTolerations
    from holdfast.control.sessions.pod_metrics import PodMetricsLookup
    from holdfast.control.sessions.request_metrics import RequestMetrics


@dataclass(frozen=True, slots=True, kw_only=True)
class ControllerCredentials:
    """Access to the cluster's keys, for the controllers that sign or publish credentials."""

    ca_pem: bytes
    """The certificate of the cluster's CA."""
    certify: Callable[[CertificateSigningRequestSpec], bytes]
    """Returns the certificate for a request, or raises ValueError."""
    issue_token: Callable[[ServiceAccount, str], str]
    """Returns a ServiceAccount's token for the Secret with the given name."""
    authentication_data: Callable[[Mapping[str, str]], dict[str, str]]
    """Computes the data of `extension-apiserver-authentication` from its current data."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ControllerContext:
    """The dependencies that controllers are created with.

    There is one for each leader term, and one for each plan (a what-if simulation by `holdfast
    plan`).
    """

    tally: PodTally
    """The pod counts that the workload controllers share."""
    pod_metrics: PodMetricsLookup
    """Looks up the latest metrics of a pod."""
    tolerations: DefaultTolerations
    """How long pods tolerate a failed node if their spec does not say."""
    credentials: ControllerCredentials | None
    """None in a plan, which has no access to the cluster's keys."""
    dns_ip: str = ""
    """The address of the cluster DNS, or "" if there is none, as in a plan."""
    requests: RequestMetrics | None = None
    """The gateway's measurements, or None in a plan."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ControllerRegistration:
    """The declaration of one controller."""

    create: Callable[[ControllerContext], Controller | None]
    """Returns a new instance, or None if the context lacks something that the controller needs.

    It is called for every leader term, and for every plan if `runs_in_plan` is set.
    """
    runs_in_plan: bool
    """Whether the controller also runs in the simulation behind `holdfast plan`.

    It must be False if the controller waits for nodes, calls CSI drivers or acts on the time of
    day, because the simulation has no nodes or drivers and its clock jumps ahead. A controller
    that has no effect on pods does not need to run there either.
    """
    order: int = sys.maxsize
    """The controller's position in each round of the runner; lower numbers run first.

    Among those with the same number, the core's run first, by module name, and then the features'.
    A controller without a number runs last. Set it only if the controller must react sooner.
    """


class DisruptionSource(NamedTuple):
    """A kind whose objects use up disruption budgets without evicting the pods."""

    pods: Callable[[ClusterView, str], Iterable[Pod]]
    """Returns the pods of a namespace that are being disrupted, each once."""
    disrupts: Callable[[CacheEntry], bool]
    """Says whether an object may be disrupting pods, so that its next change concerns budgets."""


class VolumeUser(NamedTuple):
    """A kind whose objects read or fill volumes, which must not move meanwhile."""

    obstacle: Callable[[ClusterView, str, Container[str], Iterable[Pod]], str]
    """Given a namespace, the names of claims and their pods, returns what a move awaits, or ""."""
    is_restoring: Callable[[PersistentVolumeClaim], bool]
    """Says whether a claim still needs data from such an object."""


class SnapshotLookup(Protocol):
    """Finds the snapshots from which the volume controllers fill new volumes."""

    def snapshot_handle(self, view: ClusterView, claim: PersistentVolumeClaim, driver: str) -> str:
        """Return the driver's ID of a claim's source. Raises DataSourceError."""

    def node_of(self, handle: str) -> str:
        """Return the node that has a built-in snapshot. Raises DataSourceError."""

    def snapshot_of(self, entry: CacheEntry) -> tuple[str, str] | None:
        """Return the namespace and name of the snapshot that an object describes, if any."""


class ControllerRegistry:
    """The argument of `register` in a feature's module `controllers`."""

    create_supervisor: Callable[[EventSource], WorkloadSupervisor]
    """Returns a workload controller's supervisor. One feature must set it."""
    snapshots: SnapshotLookup
    """The snapshots that claims can name as their data source. One feature must set it."""

    def __init__(self) -> None:
        self.registrations: list[ControllerRegistration] = []
        self.disruptions: dict[str, DisruptionSource] = {}  # by resource
        self.volume_users: dict[str, VolumeUser] = {}  # by resource
        self.reboots: list[Callable[[ClusterView, str], bool]] = []
        """Each returns whether the named machine is in a reboot, from its drain to its recovery."""

    def add(self, *registrations: ControllerRegistration) -> None:
        """Run these controllers beside the core's."""
        self.registrations += registrations


@cache
def registered() -> ControllerRegistry:
    """Return what the features have registered."""
    return register_features("control", "controllers", ControllerRegistry())
