"""Keeps the connected proxies in sync with the cache, for one leader term.

Each step takes the objects that have changed, applies them to the index, and sends an update to
each affected node whose stream is idle. An update therefore reflects exactly one store revision,
and a proxy that acknowledges a revision has applied everything up to it. While the cluster has no
NetworkPolicy there is no index, and pods are not watched.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple
from weakref import WeakKeyDictionary

from holdfast.api.objects.network_policy import RESOURCE
from holdfast.api.rpc.v1 import policies_pb2 as wire
from holdfast.control.features.networkpolicy.feeds import PolicyFeeds
from holdfast.control.features.networkpolicy.index import RESOURCES, IndexedPod, PolicyIndex
from holdfast.control.features.networkpolicy.proxies import NodeProxy, ProxyStream
from holdfast.control.sessions.liveness import GRACE_S
from holdfast.control.timeslice import Slices, collect
from holdfast.system.network.ip_families import IpRange, canonical_address

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.sessions_pb2 import PolicyCheck
    from holdfast.control.cache import Cache, CacheEntry, CacheUpdate
    from holdfast.control.store.commands import Key

PAGE_OBJECTS = 1000
"""How many objects are listed at a time when the first policy appears."""

_Objects = dict[str, dict["Key", "CacheEntry | None"]]
"""The latest state of changed objects, by resource. None means that an object was deleted."""


def _no_objects() -> _Objects:
    return {resource: {} for resource in RESOURCES}


class PodWaitTarget(NamedTuple):
    """What a starting pod waits for.

    Its first check fixes this for all later ones. Otherwise, in a cluster that keeps changing, a
    slow proxy would be behind at every check.
    """

    revision: int
    """A revision whose updates include the pod. Later changes do not delay the pod."""
    started_at: float
    """The time of the first check that found the pod's address, on the event loop's clock."""


_Lookup = asyncio.Future[tuple[IndexedPod, PodWaitTarget] | None]


class PolicySync:
    """Computes and sends the nodes' rules. Start `run` as a task."""

    def __init__(self, cache: Cache, pod_ranges: Sequence[IpRange]) -> None:
        self.proxies: dict[str, NodeProxy] = {}
        """The proxies by node."""
        self.active = asyncio.Event()
        """Set while policies exist and the index has loaded."""
        self.started = asyncio.Event()
        """Set after the first step."""
        self._cache = cache
        self._pod_ranges = pod_ranges
        self._now = asyncio.get_running_loop().time
        self._wake = asyncio.Event()
        self._feeds: PolicyFeeds | None = None  # None while no policy exists
        self._unsubscribes: list[Callable[[], None]] = []  # end the subscriptions to RESOURCES
        self._changed = _no_objects()
        self._reconnected: set[str] = set()  # nodes whose feed must start over or end
        self._unsent: set[str] = set()  # nodes that need an update
        # Every node that is behind and not overdue, and possibly others.
        self._behind: set[str] = set()
        self._lookups: dict[_Lookup, tuple[str, PolicyCheck]] = {}
        # An entry disappears when its pod leaves the index.
        self._waits: WeakKeyDictionary[IndexedPod, PodWaitTarget] = WeakKeyDictionary()
        # The proxies have yet to find this leader, and may have missed the last one's updates.
        for entry in cache.list("nodes"):
            self.proxies[entry.key.name] = NodeProxy(self._now() + GRACE_S)
            self._behind.add(entry.key.name)

    @property
    def index(self) -> PolicyIndex | None:
        """The index, or None while no policy exists. It may be in the middle of a step."""
        return self._feeds.index if self._feeds else None

    def isolates_pods_on(self, node: str) -> bool:
        """Return whether any policy selects a pod of the node."""
        return self._feeds is not None and self._feeds.index.isolates_pods_on(node)

    def proxy(self, node: str) -> NodeProxy:
        """Return a node's proxy, which need not have connected."""
        if node not in self.proxies:
            self.proxies[node] = NodeProxy(self._now())
        return self.proxies[node]

    def set_stream(self, node: str, stream: ProxyStream | None) -> None:
        """Send a node's updates to another stream, or to none."""
        self.proxy(node).set_stream(stream, self._now())
        self._behind.add(node)
        self._reconnected.add(node)
        self._wake.set()
        self._forget_if_deleted(node)

    def on_stream_idle(self, node: str) -> None:
        """Send the changes that have accumulated while a node's stream was busy."""
        if node in self._unsent:
            self._wake.set()

    def record_report(self, node: str, report: wire.PolicyReport) -> None:
        """Record the progress that a node's proxy reports on its open stream."""
        proxy = self.proxies[node]
        proxy.record_report(report, self._now())
        if proxy.is_behind:
            self._behind.add(node)
        else:
            self._behind.discard(node)

    async def wait_indexed(
        self, node: str, check: PolicyCheck
    ) -> tuple[IndexedPod, PodWaitTarget] | None:
        """Wait until the nodes' updates include the pod's address. Return the pod and its wait.

        Return None if no policy exists. The caller must set a timeout.
        """
        lookup: _Lookup = asyncio.get_running_loop().create_future()
        self._lookups[lookup] = (node, check)
        self._wake.set()
        try:
            return await lookup
        finally:
            del self._lookups[lookup]

    async def wait_for_peers(
        self, node: str, wait: PodWaitTarget, deadline: float, is_alive: Callable[[str], bool]
    ) -> str:
        """Wait until other nodes have applied a pod's revision or are overdue, and return "".

        At `deadline`, return the name of a node that the pod must still wait for.

        This covers more than the addition of a pod's address. If the address is reused, a peer must
        also have removed it from the groups of its previous pod.
        """
        slices = Slices()
        for peer in self._behind - {node}:
            await slices.pause()
            proxy, now = self.proxies.get(peer), self._now()
            if proxy is None or proxy.peer_deadline(now, node_is_alive=True) <= now:
                self._behind.discard(peer)
                continue
            if proxy.stream is None and not self.isolates_pods_on(peer):
                continue
            revision = min(wait.revision, proxy.required_revision)
            limit = proxy.peer_deadline(wait.started_at, node_is_alive=is_alive(peer))
            if await proxy.wait_applied(revision, min(deadline, limit)) or proxy.problem:
                continue
            # The proxy or its node may have failed during the wait.
            if self._now() < proxy.peer_deadline(wait.started_at, node_is_alive=is_alive(peer)):
                return peer
        return ""

    async def run(self) -> None:
        """Send updates until cancelled."""
        unsubscribes = (
            self._cache.subscribe(RESOURCE, lambda _: self._wake.set()),
            self._cache.subscribe("nodes", self._nodes_changed),
        )
        try:
            while True:
                self._wake.clear()
                await self._step(Slices())
                self.started.set()
                await asyncio.sleep(0)
                await self._wake.wait()
        finally:
            for unsubscribe in (*unsubscribes, *self._unsubscribes):
                unsubscribe()

    async def _step(self, slices: Slices) -> None:
        while bool(self._cache.count(RESOURCE)) != (self._feeds is not None):
            await self._toggle_index(slices)
        revision, changed, self._changed = self._cache.revision, self._changed, _no_objects()
        feeds = self._feeds
        affected: set[str] = set()
        if feeds is not None:
            for objects in changed.values():
                for key, entry in objects.items():
                    await collect(feeds.index.apply(key, entry), slices)
            await collect(feeds.distribute(affected), slices)
            self.active.set()
        reconnected, self._reconnected = self._reconnected, set()
        for node in affected | reconnected:
            self._require_update(node, revision, restart=node in reconnected)
            await slices.pause()
        self._answer_lookups(revision)
        for node in list(self._unsent):
            await self._send_update(node, revision, slices)
            await slices.pause()

    async def _toggle_index(self, slices: Slices) -> None:
        """Start watching pods after the first policy is created, or stop after the last is gone."""
        self._reconnected.update(node for node, proxy in self.proxies.items() if proxy.stream)
        if self._feeds is not None:
            self.active.clear()
            while self._unsubscribes:
                self._unsubscribes.pop()()
            self._feeds, self._changed = None, _no_objects()
            return
        self._feeds = PolicyFeeds(PolicyIndex(self._pod_ranges))
        self._unsubscribes = [self._cache.subscribe(name, self._enqueue) for name in RESOURCES]
        # Changes during the listing overwrite what was listed, so the result is a snapshot.
        for resource, objects in self._changed.items():
            after = None
            while page := self._cache.list(resource, after=after, limit=PAGE_OBJECTS):
                objects.update((entry.key, entry) for entry in page)
                after = page[-1].key
                await slices.pause()

    def _enqueue(self, updates: Sequence[CacheUpdate]) -> None:
        for update in updates:
            self._changed[update.entry.key.resource][update.entry.key] = update.new
        self._wake.set()

    def _require_update(self, node: str, revision: int, *, restart: bool) -> None:
        proxy = self.proxies.get(node)
        if proxy is None or proxy.stream is None:
            if self._feeds is not None:
                self._feeds.close(node)
            return
        if restart and self._feeds is not None:
            self._feeds.open(node)
        proxy.require(revision, self._now())
        self._behind.add(node)
        self._unsent.add(node)

    async def _send_update(self, node: str, revision: int, slices: Slices) -> None:
        proxy = self.proxies.get(node)
        stream = proxy.stream if proxy and node not in self._reconnected else None
        if stream is not None and stream.is_busy:
            return
        self._unsent.remove(node)
        if stream is None:
            return
        if self._feeds is None:
            stream.send([wire.PolicyUpdate(revision=revision, complete=True)])
        else:
            stream.send(await collect(self._feeds.update(node, revision), slices))

    def _answer_lookups(self, revision: int) -> None:
        for lookup, (node, check) in self._lookups.items():
            if lookup.done() or revision < check.revision:
                continue
            if self._feeds is None:
                lookup.set_result(None)
                continue
            indexed = self._feeds.index.pod(check.namespace, check.pod)
            on_node = indexed is not None and indexed.pod.node == node
            if indexed and on_node and canonical_address(check.address) in indexed.addresses:
                wait = self._waits.setdefault(indexed, PodWaitTarget(revision, self._now()))
                lookup.set_result((indexed, wait))

    def _nodes_changed(self, updates: Sequence[CacheUpdate]) -> None:
        for update in updates:
            if update.new is None and update.old is not None:
                self._forget_if_deleted(update.old.key.name)

    def _forget_if_deleted(self, node: str) -> None:
        proxy = self.proxies.get(node)
        if proxy and proxy.stream is None and self._cache.get("nodes", "", node) is None:
            del self.proxies[node]
            self._behind.discard(node)
