"""An in-memory cluster for controller tests.

It uses the real object cache, registry (the API server's write path) and store state machine,
without a disk or background tasks. An `Intent` is one create, update or delete request to the
registry. A controller's reconcile returns a `Decision`, which holds the intents to commit.

`World.settle` runs the controllers until they are idle, in an order drawn from a seed, and
simulates the scheduler and the node agents. Time advances only when a test advances it.
"""

from __future__ import annotations

import random
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from ipaddress import ip_network
from typing import Any

from holdfast.api import kinds
from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import ADMINS, Identity
from holdfast.api.objects import machine_ports, readiness, run_states
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.api.objects.pods import volume_fills
from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
from holdfast.api.rpc.v1.image_pulls_pb2 import ImagePullRequest, PulledImage
from holdfast.control.cache import Cache, CacheEntry, CacheEventType, CacheUpdate
from holdfast.control.controllers import background
from holdfast.control.controllers.reconcile import (
    Controller,
    CsiCall,
    Decision,
    ReconcileKey,
    RequestObserver,
)
from holdfast.control.registry import IdGenerator, Intent, IntentVerb, Registry, bootstrap
from holdfast.control.registry.admission.transport import WebhookTransport
from holdfast.control.scheduler import filters
from holdfast.control.sessions.drivers import CsiCaller, CsiDriverError
from holdfast.control.sessions.request_metrics import FinishedRequests
from holdfast.control.store.commands import Commit, CommitResult
from holdfast.control.store.engine import Listener
from holdfast.control.store.state import StoreState
from tests.support.objects import decoded

ADMIN = Identity("admin", (ADMINS,))
START = 1_800_000_000.0
"""The initial value of the test clock, in Unix seconds."""
STEPS_MAX = 5000
"""The number of steps after which `World.settle` fails."""


class MemoryEngine:
    """A store engine that applies commits directly to the state machine, without a log."""

    def __init__(self) -> None:
        self.state = StoreState()
        self._listeners: list[Listener] = []

    @property
    def revision(self) -> int:
        return self.state.position.revision

    def listen(self, listener: Listener) -> None:
        self._listeners.append(listener)

    def on_reset(self, _reset: object) -> None:
        """Do nothing, because this engine never receives a snapshot."""

    async def commit(self, commit: Commit) -> CommitResult:
        applied = self.state.apply(1, commit)
        if applied.changes:
            for listener in self._listeners:
                listener(applied.changes)
        assert applied.result is not None
        return applied.result


class SimulatedImages:
    """The nodes' pulls. Every image exists and declares nothing, unless `known` says otherwise."""

    def __init__(self) -> None:
        self.known: dict[str, PulledImage | ApiError] = {}
        """The result by "NODE IMAGE", or else by the image's name as it is requested."""
        self.unreachable: set[str] = set()
        self.requests: list[tuple[str, ImagePullRequest]] = []

    async def pull(self, node: str, request: ImagePullRequest) -> PulledImage:
        if node in self.unreachable:
            raise ApiError(Reason.UNAVAILABLE, f'node "{node}" is not connected')
        self.requests.append((node, request))
        result = self.known.get(f"{node} {request.image}", self.known.get(request.image))
        if isinstance(result, ApiError):
            raise result
        return PulledImage(user="1000:1000" if request.user else "") if result is None else result


class World:
    """An in-memory cluster whose controllers run one reconcile at a time.

    `events` holds the Events that the controllers recorded, as (reason, message), and `rejections`
    the errors of their rejected writes. `requeue_at` holds the times of delayed reconciles, by
    controller index and key. If `before_commit` is set, it is called between each decision and its
    commit, to simulate concurrent writes. `drivers` serves the controllers' CSI calls, and
    `images` their pulls. With `verifies`, each step checks that no cached message was modified.
    The many objects that are still as `boot` has written them are checked at the end of `settle`.
    """

    def __init__(
        self, seed: int = 1, webhooks: WebhookTransport | None = None, *, verifies: bool = True
    ) -> None:
        self.now = START
        self.rng = random.Random(seed)
        self.engine: Any = MemoryEngine()
        self.cache, self._verifies = Cache(self.engine, verify=verifies), verifies
        ids = IdGenerator(random.Random(seed))
        self.registry = Registry(self.engine, self.cache, lambda: self.now, ids, webhooks=webhooks)
        self.events: list[tuple[str, str]] = []
        self.rejections: list[ApiError] = []
        self.requeue_at: dict[tuple[int, ReconcileKey], float] = {}
        self.routing: dict[tuple[int, ReconcileKey], Sequence[RoutingItem]] = {}
        self.drivers: CsiCaller | None = None
        self.images = SimulatedImages()
        self.slow_pods: set[str] = set()  # the names of those that do not end when they are deleted
        self.writer = ADMIN  # the identity of the controllers' writes
        self.field_manager = ""  # of the controllers' writes; "" means the administrator
        self.before_commit: Callable[[], Awaitable[None]] | None = None
        self._boot_revision = 0
        self._has_unverified_steps = False
        self._controllers: list[Controller] = []
        self._keys: list[dict[ReconcileKey, None]] = []
        for resource in (
            *(kind.resource for kind in kinds.all_kinds() if kind.built),
            kinds.CUSTOM,
        ):
            self.cache.subscribe(resource, self._on_updates)

    @property
    def routing_items(self) -> dict[str, RoutingItem]:
        """Return the items that the controllers have put in the routing table, by key."""
        return {item.key: item for items in self.routing.values() for item in items}

    async def boot(self) -> World:
        """Create the objects that every cluster starts with, and return this cluster."""
        await bootstrap(self.registry)
        self._boot_revision = self.cache.revision
        return self

    def start(self, *controllers: Controller) -> None:
        """Replace the running controllers with `controllers`, as a leader change would."""
        self._controllers = list(controllers)
        self._keys = [{} for _ in controllers]
        self.requeue_at.clear()
        self.routing.clear()
        for controller in controllers:
            for resource in controller.event_handlers:
                for entry in self.cache.list(resource):
                    update = CacheUpdate(CacheEventType.ADDED, None, entry, entry.revision)
                    self._enqueue(resource, update, only=controller)

    def _on_updates(self, updates: Sequence[CacheUpdate]) -> None:
        for update in updates:
            entry = update.new or update.old
            assert entry is not None
            resource = entry.key.resource
            self._enqueue(kinds.CUSTOM if kinds.is_custom(resource) else resource, update)

    def _enqueue(self, resource: str, update: CacheUpdate, only: Controller | None = None) -> None:
        for controller, keys in zip(self._controllers, self._keys, strict=True):
            handler = controller.event_handlers.get(resource)
            if handler is not None and only in (None, controller):
                keys.update(dict.fromkeys(handler(self.cache, update)))

    def deliver_requests(self, finished: FinishedRequests) -> None:
        """Pass finished requests to the controllers that count them, as the runner does."""
        for controller, keys in zip(self._controllers, self._keys, strict=True):
            if isinstance(controller, RequestObserver):
                keys.update(dict.fromkeys(controller.observe_requests(self.cache, finished)))

    async def step(self) -> bool:
        """Reconcile one random key. Return False if none is queued."""
        ready = [i for i, keys in enumerate(self._keys) if keys]
        if not ready:
            return False
        index = self.rng.choice(ready)
        key = self.rng.choice(list(self._keys[index]))
        del self._keys[index][key]
        decision = self._controllers[index].reconcile(self.cache, key, self.now)
        if decision.deferred is not None:
            decision = decision.deferred()
        if decision.csi_call is not None:
            decision = await self._call_driver(decision.csi_call)
        await self._apply_decision(index, key, decision)
        for call in decision.calls:
            await background.perform(call, self.registry, self.images)
            self._keys[index][key] = None
        if self._verifies:
            self.cache.verify(self._boot_revision)
            self._has_unverified_steps = True
        return True

    async def _call_driver(self, csi_call: CsiCall) -> Decision:
        assert self.drivers is not None
        try:
            reply = await self.drivers.call(
                csi_call.node, csi_call.driver, csi_call.method, csi_call.request
            )
        except CsiDriverError as error:
            decision = csi_call.on_error(self.cache, error, self.now)
            return replace(decision, requeue_at=self.now + 1)
        return csi_call.on_response(self.cache, reply, self.now)

    async def _apply_decision(self, index: int, key: ReconcileKey, decision: Decision) -> None:
        self.requeue_at.pop((index, key), None)
        self.events += [(event.info.reason, event.info.message) for event in decision.events]
        if decision.routing is not None:
            self.routing[index, key] = decision.routing
        if decision.requeue_at is not None:
            if decision.requeue_at <= self.now:
                self._keys[index][key] = None
            else:
                self.requeue_at[index, key] = decision.requeue_at
        if self.before_commit is not None and decision.actions:
            await self.before_commit()
        results = await self.registry.commit(
            decision.intents,
            decision.caller or self.writer,
            atomic=decision.atomic,
            field_manager=self.field_manager,
        )
        for action, result in zip(decision.actions, results, strict=True):
            event: RecordedEvent | None = action.success_event
            if isinstance(result, ApiError):
                self.rejections.append(result)
                if action.on_failure is not None:
                    action.on_failure(result.message)
                self._keys[index][key] = None
            elif event is not None:
                name = result.entry.key.name if result.entry else action.intent.name
                self.events.append((event.info.reason, event.info.message.replace("{name}", name)))

    async def settle(self, *, agents: bool = True, check: Callable[[], None] | None = None) -> None:
        """Run the controllers until they are idle, calling `check` after each step.

        If `agents` is true, pods are also bound, started and terminated.
        """
        for _ in range(STEPS_MAX):
            worked = await self.step()
            if agents and (not worked or self.rng.random() < 0.3):
                worked = await self.agents() or worked
            if check is not None:
                check()
            if not worked:
                if self._has_unverified_steps:
                    self.cache.verify()
                    self._has_unverified_steps = False
                return
        raise AssertionError("the controllers did not become idle")

    async def wait(self, seconds: float, *, agents: bool = True) -> None:
        """Advance the clock, requeue the keys that are due, and settle."""
        self.now += seconds
        for (index, key), when in list(self.requeue_at.items()):
            if when <= self.now:
                del self.requeue_at[index, key]
                self._keys[index][key] = None
        await self.settle(agents=agents)

    async def agents(self) -> bool:
        """Simulate the scheduler and the node agents: bind, start or terminate up to seven pods.

        A pod whose image is "broken" never starts. Return whether there was anything to do.
        """
        intents = []
        for entry in self.cache.list("pods"):
            pod: core.Pod = entry.message
            node = pod.spec.nodeName or (filters.named_nodes(pod.spec) or ["n1"])[0]
            if not self._accepts_pods(node):
                continue
            if pod.metadata.HasField("deletionTimestamp"):
                if entry.key.name not in self.slow_pods:
                    intents.append(Intent(IntentVerb.DELETE, *entry.key, grace_period_s=0))
            elif pod.spec.schedulingGates:
                continue
            elif not pod.spec.nodeName:
                bound = core.Pod(spec=core.PodSpec(nodeName=node))
                intents.append(Intent(IntentVerb.UPDATE, *entry.key, bound, "binding"))
            elif run_states.is_halted(pod) and not readiness.pod_finished(pod):
                intents.append(self.finished(entry))
            elif pod.status.phase == "Pending" and pod.spec.containers[0].image != "broken":
                intents.append(self.running(entry))
        if intents:
            await self.registry.commit(self.rng.sample(intents, min(7, len(intents))), ADMIN)
        return bool(intents)

    def _accepts_pods(self, name: str) -> bool:
        """Return whether the node exists and has no taints."""
        node = self.get("nodes", name)
        return node is not None and not node.spec.taints

    def running(self, entry: CacheEntry, ready: str = "True") -> Intent:
        """Return, without committing it, the status write that reports the pod as running."""
        message = core.Pod(status=entry.message.status)
        message.status.phase = "Running"
        message.status.startTime.seconds = int(self.now)
        node = self.get("nodes", entry.message.spec.nodeName)
        network = ip_network(node.spec.podCIDR)
        message.status.podIP = str(network[entry.created % 250 + 1])
        del message.status.conditions[:]
        condition = message.status.conditions.add(type="Ready", status=ready)
        condition.lastTransitionTime.seconds = int(self.now)
        return Intent(IntentVerb.UPDATE, *entry.key, message, "status")

    def finished(self, entry: CacheEntry) -> Intent:
        """Return, without committing it, the status write that reports the pod as succeeded."""
        pod, message = entry.message, core.Pod()
        message.status.phase = "Succeeded"
        for container in pod.spec.containers if pod.status.phase == "Running" else ():
            status = message.status.containerStatuses.add(name=container.name)
            status.containerID, status.state.terminated.reason = "fake://1", "Completed"
        return Intent(IntentVerb.UPDATE, *entry.key, message, "status")

    async def do(self, *intents: Intent) -> None:
        """Commit the intents as an administrator, and raise if any is rejected."""
        for result in await self.registry.commit(intents, ADMIN):
            if isinstance(result, ApiError):
                raise result

    async def create(self, resource: str, tree: dict[str, Any]) -> Any:
        """Create an object from its JSON form, and return the stored object."""
        message = decoded(kinds.by_resource(resource).message, tree)
        result = (
            await self.registry.commit(
                [Intent(IntentVerb.CREATE, resource, "", "", message)], ADMIN
            )
        )[0]
        if isinstance(result, ApiError):
            raise result
        assert result.entry is not None
        return result.entry.message

    async def change(
        self, resource: str, name: str, change: Callable[[Any], None], subresource: str = ""
    ) -> None:
        """Apply `change` to a copy of the object, and write the copy as a user would."""
        namespace = "default" if kinds.by_resource(resource).namespaced else ""
        copy = self.copy(resource, name)
        change(copy)
        await self.do(Intent(IntentVerb.UPDATE, resource, namespace, name, copy, subresource))

    async def delete(self, resource: str, name: str, **options: Any) -> None:
        """Delete an object. `options` holds the delete options, as fields of `Intent`."""
        namespace = "default" if kinds.by_resource(resource).namespaced else ""
        await self.do(Intent(IntentVerb.DELETE, resource, namespace, name, **options))

    def get(self, resource: str, name: str) -> Any:
        """Return the cached object, or None. Namespaced objects are looked up in "default"."""
        namespace = "default" if kinds.by_resource(resource).namespaced else ""
        entry = self.cache.get(resource, namespace, name)
        return entry.message if entry else None

    def copy(self, resource: str, name: str) -> Any:
        """Return a copy of the cached object that the caller may modify."""
        message = self.get(resource, name)
        copy = type(message)()
        copy.CopyFrom(message)
        return copy

    def all(self, resource: str, namespace: str = "default") -> list[Any]:
        """Return the cached objects in `namespace`. Pass "" for a cluster-scoped resource."""
        return [entry.message for entry in self.cache.list(resource, namespace)]

    async def node(self, name: str = "n1", ready: str = "True") -> None:
        """Create a node with the given status in its Ready condition."""
        await self.create("nodes", {"metadata": {"name": name}})
        features = volume_fills.FEATURE, run_states.FEATURE, machine_ports.FEATURE
        await self.ready(name, ready, features)

    async def ready(self, name: str, status: str, features: Sequence[str] = ()) -> None:
        """Set the status of the node's Ready condition, and declare further features."""

        def set_condition(node: core.Node) -> None:
            node.status.declaredFeatures.extend(features)
            del node.status.conditions[:]
            condition = node.status.conditions.add(type="Ready", status=status)
            condition.lastTransitionTime.seconds = int(self.now)

        await self.change("nodes", name, set_condition, "status")


def sizes(world: World) -> dict[str, int]:
    """Return `spec.replicas` by ReplicaSet name, omitting those scaled to zero."""
    sets: list[apps.ReplicaSet] = world.all("replicasets.apps")
    return {rs.metadata.name: rs.spec.replicas for rs in sets if rs.spec.replicas}
