"""The interface between controllers and the runner, which calls them and performs their effects.

A controller has an event handler for each resource that it watches, which maps an update to the
keys that need reconciling. It reconciles one key at a time. Its handlers receive every update
exactly once, in order, before the next reconcile, so they may also maintain incremental counts. A
controller reads everything else from the view, which already contains its own earlier writes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol, runtime_checkable

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.api.objects.event_correlator import RecordedEvent
    from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.controllers.background import BackgroundCall
    from holdfast.control.registry.intents import Intent
    from holdfast.control.sessions.drivers import CsiDriverError
    from holdfast.control.sessions.metric_subscriptions import MetricSubscription
    from holdfast.control.sessions.request_metrics import FinishedRequests

WRITES_MAX = 500
"""The most writes in one decision or one commit. Preparing more would block the event loop."""


class ReconcileKey(NamedTuple):
    """Identifies the subject of one reconcile, which is usually an object."""

    namespace: str
    name: str
    uid: str = ""
    """Set only where a name is not enough."""
    resource: str = ""
    """Set only by controllers whose keys can refer to different resources."""


class ClusterView(Protocol):
    """Read access to the cluster's objects in the cache. Never modify what it returns."""

    def get(self, resource: str, namespace: str, name: str) -> CacheEntry | None:
        """Return the object, or None if it does not exist."""

    def list(self, resource: str, namespace: str = "") -> Sequence[CacheEntry]:
        """Return the objects of one namespace, or of all, sorted by namespace and name."""

    def by_index(self, resource: str, index: str, value: str) -> Sequence[CacheEntry]:
        """Return the objects with this value in an index, such as a controller's uid in "owner"."""


EventHandler = Callable[[ClusterView, "CacheUpdate"], Iterable[ReconcileKey]]
"""Maps an update of a watched resource to the keys that must be reconciled."""


@dataclass(frozen=True, slots=True)
class WriteAction:
    """One write that a controller requests, and the Events that report its result."""

    intent: Intent
    """The create, update or delete request, which the registry validates and commits."""
    success_event: RecordedEvent | None = None
    """Recorded if the write succeeds. "{name}" in its message becomes the object's name."""
    failure_event: RecordedEvent | None = None
    """Recorded if the write is rejected. "{error}" in its message becomes the error."""
    on_failure: Callable[[str], None] | None = None
    """Called with the error if the write is rejected, so that the next reconcile can report it in a
    status.
    """


@dataclass(frozen=True, slots=True)
class CsiCall:
    """A call to a CSI driver on a node, with the callbacks that decide what happens next.

    Each callback receives the view as it is when the call returns, the response or error, and the
    time.
    """

    node: str
    driver: str
    method: str
    """The name of a method in csi.proto."""
    request: Any
    """That method's request message."""
    on_response: Callable[[ClusterView, Any, float], Decision]
    on_error: Callable[[ClusterView, CsiDriverError, float], Decision]
    """Called if the driver returns an error. The key is then requeued with backoff."""


@dataclass(frozen=True, slots=True)
class Decision:
    """The result of a reconcile: the effects that the runner should perform."""

    actions: Sequence[WriteAction] = ()
    requeue_at: float | None = None
    """When to reconcile the key again, in Unix seconds. None means when something changes.

    A time that is not in the future means at once, regardless of the controller's `interval_s`:
    there is more of the same work to do.
    """
    events: Sequence[RecordedEvent] = ()
    """Events to record, whether or not anything is written."""
    csi_call: CsiCall | None = None
    """A call to a CSI driver. A decision with a call must have no writes."""
    calls: Sequence[BackgroundCall] = ()
    """Calls to start in the background. The key is reconciled again as each one ends."""
    atomic: bool = False
    """Whether all writes succeed or none. Limited to 100 writes, each of a different object."""
    subscription: MetricSubscription | None = None
    """Replaces this key's subscription to pod metrics, or None to leave it unchanged.

    The HPA controller sets it, so that node agents report the metrics of its pods every few
    seconds.
    """
    routing: Sequence[RoutingItem] | None = None
    """Replaces this key's items in the gateway's routing table, or None to leave them unchanged.

    They take effect at once, whether or not the writes succeed.
    """
    caller: Identity | None = None
    """The user for whom an atomic decision or a `deferred` result writes. Admission and the change
    history then see that user instead of the controller, which must have authorized the writes."""
    deferred: Callable[[], Decision] | None = None
    """The rest of the reconcile, if it computes for too long to run on the event loop (I18).

    The runner calls it in a thread, and performs the writes, Events and `requeue_at` of its result
    in place of this decision. It must not read the view, but may read messages that came from it.
    Its key is not reconciled meanwhile.
    """

    @property
    def intents(self) -> list[Intent]:
        """Return the write requests of the actions, in order."""
        return [action.intent for action in self.actions]


NOTHING = Decision()
"""The decision to do nothing until the next change."""


class Controller(Protocol):
    """The interface that every controller implements."""

    @property
    def name(self) -> str:
        """Return the name of the controller, which writes as `system:controller:<name>`."""

    @property
    def interval_s(self) -> float:
        """Return the minimum time between two reconciles of a key, or 0 for no limit.

        Changes that arrive in between are handled together.
        """

    @property
    def event_handlers(self) -> Mapping[str, EventHandler]:
        """Return the event handler for each watched resource."""

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Return the effects that move the key's object towards its desired state."""


@runtime_checkable
class RequestObserver(Protocol):
    """A controller that also counts the requests that applications answer."""

    def observe_requests(
        self, view: ClusterView, finished: FinishedRequests
    ) -> Iterable[ReconcileKey]:
        """Count requests, and return the keys to reconcile. Each request is delivered once."""


@runtime_checkable
class TemplateHandler(Protocol):
    """A controller that also works in template namespaces, which are hidden from all others."""

    handles_templates: bool


def own_key(_view: ClusterView, update: CacheUpdate) -> tuple[ReconcileKey, ...]:
    """Return the key of the updated object. This is the handler for a controller's own resource."""
    entry = update.new or update.old
    return (ReconcileKey(entry.key.namespace, entry.key.name),) if entry else ()


def accepts_new_objects(view: ClusterView, namespace: str) -> bool:
    """Return whether objects can be created in a namespace: it exists and is not terminating."""
    entry = view.get("namespaces", "", namespace)
    return entry is not None and not entry.message.metadata.HasField("deletionTimestamp")
