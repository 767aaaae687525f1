"""Simulates all node agents: scheduled pods become ready at once, and deleted pods disappear.

Pods that are already running or whose containers cannot start stay as they are, so a crashing pod
keeps crashing. Job pods never finish, because their duration is unknown. An unreachable node stays
unreachable, and its pods disappear only if the real cluster would force-delete them.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from holdfast.api import identity
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import readiness, taints
from holdfast.control.cache.indexes import NODE_AT
from holdfast.control.controllers import tainteviction
from holdfast.control.controllers.failover import NodeFailover
from holdfast.control.informer import Informer
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.control.cache import Cache, CacheEntry, CacheUpdate
    from holdfast.control.registry import Registry

WRITES_MAX = 50
"""The most writes prepared in one time slice (about 200 µs each)."""
PODS = "pods"
STARTING_REASONS = ("", "ContainerCreating", "PodInitializing")
CONDITIONS = ("PodReadyToStartContainers", "Initialized", "ContainersReady", "Ready")


class SimulatedAgents:
    """Acts as the agent (kubelet) of every node in the simulation behind `holdfast plan`.

    It writes under the controller name `rehearsal`. `clock` returns the simulation's time in Unix
    seconds.
    """

    def __init__(self, cache: Cache, registry: Registry, clock: Callable[[], float]) -> None:
        self._cache = cache
        self._registry = registry
        self._clock = clock
        self._identity = identity.for_controller("rehearsal")
        self._informer = Informer(cache, (PODS,), self._handle_updates)
        # The (namespace, name) of each pod to start or delete. The dict serves as an ordered set.
        self._waiting: dict[tuple[str, str], None] = {}

    async def run(self) -> None:
        """React to pod updates until cancelled."""
        await self._informer.run(self._step)

    async def _step(self) -> bool:
        """Start or delete every queued pod. Always return False, which means no work is left."""
        while self._waiting:
            keys = [*self._waiting][:WRITES_MAX]
            intents = [self._next_write(key) for key in keys]
            for key in keys:
                del self._waiting[key]
            await self._registry.commit([intent for intent in intents if intent], self._identity)
        return False

    def _handle_updates(self, _resource: str, updates: Sequence[CacheUpdate]) -> None:
        for update in updates:
            if update.new is not None and self._needs_action(update.new):
                self._waiting[update.new.key.namespace, update.new.key.name] = None

    def _needs_action(self, entry: CacheEntry) -> bool:
        """Return whether a real agent would act on the pod now."""
        pod: core.Pod = entry.message
        node = self._cache.get("nodes", "", pod.spec.nodeName)
        if node is not None and taints.is_dead(node.message):
            fate = tainteviction.unreachable_fate(self._cache, pod, node.message)
            forced = tainteviction.forced_at(pod, node.message, fate) is not None
            if not forced and fate is tainteviction.UnreachableFate.FAILED_OVER:
                failover = NodeFailover(self._cache, node.message)
                user = failover.users.get(pod.metadata.uid)
                forced = user is not None and failover.last_to_leave(user).keeps_until < math.inf
            return (
                forced
                and pod.metadata.HasField("deletionTimestamp")
                and not pod.metadata.finalizers
            )
        if pod.metadata.HasField("deletionTimestamp"):
            return not pod.metadata.finalizers
        if pod.status.phase not in ("", "Pending") or not entry.indexed[NODE_AT]:
            return False
        return all(
            container.state.waiting.reason in STARTING_REASONS
            for container in pod.status.containerStatuses
        )

    def _next_write(self, key: tuple[str, str]) -> Intent | None:
        entry = self._cache.get(PODS, *key)
        if entry is None or not self._needs_action(entry):
            return None
        if entry.message.metadata.HasField("deletionTimestamp"):
            return Intent(IntentVerb.DELETE, *entry.key, grace_period_s=0)
        message = core.Pod(status=entry.message.status)
        message.status.phase = "Running"
        message.status.ClearField("containerStatuses")
        for condition in CONDITIONS:
            readiness.set_condition(message.status.conditions, condition, "True", self._clock())
        for container in entry.message.spec.containers:
            status = message.status.containerStatuses.add(name=container.name, ready=True)
            status.image, status.started = container.image, True
            status.state.running.startedAt.seconds = int(self._clock())
        return Intent(IntentVerb.UPDATE, *entry.key, message, "status")
