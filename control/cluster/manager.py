"""What a control node offers to the features, like controller-runtime's `Manager`.

`control.main` builds one `ControlManager` once the store has loaded, and passes it to the function
`register` in each feature's module `setup`. The feature builds its objects from those of the core,
and adds its components, services, metrics and CRDs. None of them starts before all have registered.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar, cast

from holdfast.control.registry.shipped_crds import CrdAddition, CrdBundle

if TYPE_CHECKING:
    from random import Random

    import numpy as np
    from prometheus_client.metrics_core import Metric

    from holdfast.api.client import Endpoint
    from holdfast.api.tls.certificates import Certificate
    from holdfast.api.transport.handlers import ServiceHandler
    from holdfast.control.access.ca import CertificateAuthority, SecureRandom
    from holdfast.control.access.join_tokens import JoinTokens
    from holdfast.control.access.service_accounts import ServiceAccountTokens
    from holdfast.control.aggregation.catalog import DiscoveryCatalog
    from holdfast.control.audit.auditor import Auditor
    from holdfast.control.cache import Cache
    from holdfast.control.cluster.etcd_backend import EtcdBackend
    from holdfast.control.cluster.format_upgrade import FormatUpgrader
    from holdfast.control.cluster.member_list import MemberList
    from holdfast.control.config import ControlConfig
    from holdfast.control.controllers.reconcile import Controller
    from holdfast.control.controllers.registration import ControllerRegistration
    from holdfast.control.controllers.runner import ControllerRunner, RoutingSink
    from holdfast.control.controllers.tainteviction import DefaultTolerations
    from holdfast.control.event_budget import EventBudget
    from holdfast.control.manager import Component, Hook
    from holdfast.control.migrations.objects import ObjectMigration
    from holdfast.control.planning.planner import Planner
    from holdfast.control.planning.readiness.waiter import RouteProgrammer
    from holdfast.control.recorder import EventRecorder
    from holdfast.control.registry import Registry
    from holdfast.control.rest.handler import MountHandler
    from holdfast.control.rpc.interceptors import Authenticate
    from holdfast.control.rpc.leader_gate import LeaderGate
    from holdfast.control.scheduler.table import NodeTable
    from holdfast.control.sessions.drivers import CsiCaller
    from holdfast.control.sessions.image_pulls import SessionNodeImages
    from holdfast.control.sessions.request_metrics import RequestMetrics
    from holdfast.control.sessions.session import PolicyChecker
    from holdfast.control.sessions.sessions import NodeSessions
    from holdfast.control.sessions.streams import StreamBroker
    from holdfast.control.sessions.volume_tasks import VolumeTaskCaller
    from holdfast.control.store.encryption.rotation import DataKeyManager
    from holdfast.control.store.engine import Engine
    from holdfast.control.store.raft_engine import RaftEngine
    from holdfast.control.verbs.flowcontrol.controller import FlowController
    from holdfast.control.verbs.verbs import RequireLeader
    from holdfast.control.webhooks.client import WebhookClient

_T = TypeVar("_T")
Running = Coroutine[Any, Any, None]
"""The work of a component, which runs until it is cancelled. If it ends, the control node exits."""


@dataclass
class ControllerInputs:
    """What the controllers of one term get from outside the cache. Features may change it."""

    drivers: CsiCaller
    """Performs their CSI calls."""
    extra: list[ControllerRegistration]
    """Controllers that belong to an object of this control node, and so do not run elsewhere."""
    requests: RequestMetrics | None = None
    """The measurements of requests to Services."""
    routing: RoutingSink | None = None
    """Receives their items for the routing table."""


@dataclass(frozen=True)
class LeaderTerm:
    """What the core builds anew for each term that this control node leads."""

    number: int
    """Pass it to every commit, so that a former leader's writes are rejected."""
    recorder: EventRecorder
    controllers: Sequence[Controller]
    runner: ControllerRunner
    node_table: NodeTable
    """The scheduler's table, to read only."""

    def controller(self, controller_type: type[_T]) -> _T:
        """Return this term's instance of a registered controller."""
        return next(item for item in self.controllers if isinstance(item, controller_type))


class RpcGuards(NamedTuple):
    """The checks that a gRPC service applies to its calls. It must authorize them itself."""

    authenticate: Authenticate
    require: RequireLeader
    """Raises ApiError unless this control node is the leader."""
    flow_control: FlowController


class ControlHooks:
    """What the features have added to a control node. Each collection is used in order."""

    def __init__(self) -> None:
        self.components: list[Component] = []
        """They start before the leader election, or before the core's components in a term."""
        self.before_controllers: dict[str, Callable[[int, EventRecorder], Running]] = {}
        """By name, the leader's components that must run before any controller does."""
        self.controller_inputs: list[Callable[[ControllerInputs], None]] = []
        """Called when controllers are built, which a follower does ahead of its term.

        They are called again in the term, after `before_controllers`, for `routing` alone.
        """
        self.leader_components: dict[str, Callable[[LeaderTerm], Running]] = {}
        """By name, the leader's components that start after the controllers and the scheduler."""
        self.before_handover: list[Hook] = []
        """Called at shutdown, while this control node can still write."""
        self.services: list[Callable[[RpcGuards], Iterable[ServiceHandler]]] = []
        self.http_mounts: dict[str, MountHandler] = {}
        """By path prefix, the protocols that share the REST port."""
        self.metrics: list[Callable[[], Iterable[Metric]]] = []
        """Called for each scrape of /metrics, in another thread."""
        self.start_checks: list[PolicyChecker] = []
        """They answer the node agents that ask whether a pod may start. Each can make it wait."""
        self.routing: RouteProgrammer | None = None
        """Tells those who wait for a route when it is served."""
        self.outdated_peers: list[Callable[[], list[str]]] = []
        """Each names other clusters that have yet to learn of the latest change of the CAs."""
        self.crds: list[CrdBundle | CrdAddition] = []
        self.bootstrap: list[Callable[[], Coroutine[Any, Any, None]]] = []
        """They create built-in objects, at the start of each term and when the format has risen."""
        self.migrations: dict[int, ObjectMigration] = {}
        """By data format, what rewrites the objects once that format has begun."""
        self.format_holds: list[Callable[[], bool]] = []
        """While one of them returns true, the data format does not rise by itself."""


@dataclass(kw_only=True)
class ControlManager:
    """The objects of a control node that outlive a term, and the hooks that extend it."""

    config: ControlConfig
    clock: Callable[[], float]
    """Returns Unix seconds."""
    rng: Random
    """Fast, but unfit for secrets."""
    secure_rng: SecureRandom
    random_bytes: Callable[[int], bytes]
    """A secure source."""
    new_rng: Callable[[], np.random.Generator]
    engine: Engine
    encryption: DataKeyManager
    cache: Cache
    registry: Registry
    """The write path. Its `observers` see every commit."""
    webhooks: WebhookClient
    event_budget: EventBudget
    """The rate limit on writing Events."""
    new_recorder: Callable[[], EventRecorder]
    group: RaftEngine | EtcdBackend
    peers: bool
    """Whether control nodes replicate the state to each other, rather than using etcd."""
    member_list: MemberList
    """The control nodes and their addresses."""
    leadership: LeaderGate
    ca: CertificateAuthority
    """It changes in place during a rotation, so keep nothing that you have read from it."""
    user_certificates: Callable[[], list[Certificate]] = list
    """Returns the certificates with which users have called this control node since its start."""
    join_tokens: JoinTokens
    account_tokens: ServiceAccountTokens
    admin_endpoint: Callable[[], Endpoint]
    """Returns the way to this cluster's API, with new administrator credentials."""
    auditor: Auditor | None
    """None if auditing is disabled."""
    sessions: NodeSessions
    """The long-lived connections of the node agents."""
    streams: StreamBroker
    """Opens streams to node agents, such as for exec and logs."""
    drivers: CsiCaller
    node_images: SessionNodeImages
    volume_agents: VolumeTaskCaller
    """Has the nodes save, restore and copy the data of volumes."""
    catalog: DiscoveryCatalog
    """The discovery documents of aggregated APIs."""
    planner: Planner
    tolerations: DefaultTolerations
    hooks: ControlHooks = field(default_factory=ControlHooks, init=False)
    term: LeaderTerm | None = field(default=None, init=False)
    """Set while this control node's controllers run."""
    format_upgrader: FormatUpgrader = field(init=False, repr=False, compare=False)
    """Set once all features have registered."""
    _shared: dict[object, object] = field(default_factory=dict, init=False)

    def add_crds(self, group: str, directory: Path) -> None:
        """Ship an API group's CustomResourceDefinitions: the YAML and JSON files in a directory.

        The leader installs them once in a cluster's life, unless it has any CRD of that group.
        """
        self.hooks.crds.append(CrdBundle(group, directory.absolute()))

    def shared(self, create: Callable[[ControlManager], _T]) -> _T:
        """Return an object that several features use. `create` is called only the first time."""
        if create not in self._shared:
            self._shared[create] = create(self)
        return cast("_T", self._shared[create])
