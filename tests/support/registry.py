"""A registry on a real store engine and cache for tests, with builders for common objects.

The registry is the API server's write path: defaulting, admission, validation and commit. An
`Intent` is one create, update or delete request to it.
"""

from __future__ import annotations

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from ipaddress import ip_network
from pathlib import Path
from secrets import randbelow
from typing import Any

from holdfast.api import codec, kinds
from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import ADMINS, Identity
from holdfast.control.cache import Cache, CacheEntry
from holdfast.control.registry import (
    AddressRanges,
    IdGenerator,
    Intent,
    IntentVerb,
    Registry,
    WriteResult,
    bootstrap,
)
from holdfast.control.registry.ids import DerivedRandomness
from holdfast.control.store.raft_engine import RaftEngine
from holdfast.control.webhooks.client import WebhookClient

ADMIN = Identity("admin", (ADMINS,))
START = 1_800_000_000.0
"""The initial value of the test clock, in Unix seconds."""
DUAL = AddressRanges(
    secondary_services=ip_network("fd00:96::/64"), secondary_pods=ip_network("fd00:244::/56")
)


class NoNodes:
    """A stand-in for the tunnels to node agents, in which no node is connected."""

    async def open(self, node: str, ticket: Any) -> Any:
        raise ApiError(Reason.UNAVAILABLE, f'node "{node}" is not connected')


@dataclass
class RegistryLab:
    """A registry with its engine and cache. Change `now` to advance its clock."""

    engine: RaftEngine
    cache: Cache
    registry: Registry = field(init=False)
    now: float = START
    seed: int = 7
    ranges: AddressRanges = field(default_factory=AddressRanges)
    """The address ranges from which the registry allocates."""
    calls_webhooks: bool = False
    """Whether the registry gets a webhook client. If so, call `close` when you are done."""

    def __post_init__(self) -> None:
        ids = IdGenerator(random.Random(self.seed), DerivedRandomness)
        self._webhooks = webhooks = (
            WebhookClient(self.cache, NoNodes(), random.Random(1)) if self.calls_webhooks else None
        )
        self.registry = Registry(
            self.engine, self.cache, lambda: self.now, ids, self.ranges, webhooks
        )

    def close(self) -> None:
        """Close the idle connections to webhooks."""
        if self._webhooks is not None:
            self._webhooks.close()

    async def commit(self, *intents: Intent, **options: Any) -> list[WriteResult | ApiError]:
        """Commit the intents as an administrator, and return a result or an error for each."""
        return await self.registry.commit(intents, ADMIN, **options)

    async def one(self, intent: Intent, **options: Any) -> CacheEntry | None:
        """Commit one intent and return its cache entry, or raise the error that rejected it."""
        result = (await self.commit(intent, **options))[0]
        if isinstance(result, ApiError):
            raise result
        return result.entry

    async def create(self, resource: str, message: Any, **options: Any) -> CacheEntry:
        entry = await self.one(Intent(IntentVerb.CREATE, resource, "", "", message), **options)
        assert entry is not None
        return entry

    async def update(
        self, resource: str, message: Any, subresource: str = "", **options: Any
    ) -> CacheEntry:
        meta = message.metadata
        intent = Intent(
            IntentVerb.UPDATE, resource, meta.namespace, meta.name, message, subresource
        )
        entry = await self.one(intent, **options)
        assert entry is not None
        return entry

    async def delete(
        self, resource: str, name: str, namespace: str = "default", **options: Any
    ) -> Any:
        """Delete an object. `options` holds the delete options, as fields of `Intent`."""
        return await self.one(Intent(IntentVerb.DELETE, resource, namespace, name, **options))

    def get(self, resource: str, name: str, namespace: str = "default") -> Any:
        entry = self.cache.get(resource, namespace, name)
        return None if entry is None else entry.message

    def copy(self, resource: str, name: str, namespace: str = "default") -> Any:
        """Return a copy of the cached object that the caller may modify."""
        message = self.get(resource, name, namespace)
        copy = type(message)()
        copy.CopyFrom(message)
        return copy


@asynccontextmanager
async def registry_lab(
    path: Path, *, booted: bool = True, **options: Any
) -> AsyncIterator[RegistryLab]:
    """Yield a `RegistryLab` with its store at `path`.

    If `booted` is true, first create the objects that every cluster starts with.
    """
    engine = RaftEngine(path, randbelow, cluster_id="test")
    cache = Cache(engine, verify=True)
    await engine.start()
    try:
        cluster = RegistryLab(engine, cache, **options)
        if booted:
            await bootstrap(cluster.registry)
        yield cluster
        cache.verify()
    finally:
        await engine.stop()


def config_map(name: str = "settings", **data: str) -> core.ConfigMap:
    message = core.ConfigMap(data=data or {"key": "value"})
    message.metadata.name, message.metadata.namespace = name, "default"
    return message


def pod(name: str = "", node: str = "", generate: str = "") -> core.Pod:
    """Return a pod in the default namespace. `generate` is its `generateName`."""
    message = core.Pod()
    meta = message.metadata
    meta.namespace = "default"
    if name:
        meta.name = name
    if generate:
        meta.generateName = generate
    message.spec.containers.add(name="main", image="busybox:1")
    if node:
        message.spec.nodeName = node
    return message


def node(name: str = "n1") -> core.Node:
    message = core.Node()
    message.metadata.name = name
    return message


def service(name: str = "web", port: int = 80, **spec: Any) -> core.Service:
    message = core.Service()
    message.metadata.name, message.metadata.namespace = name, "default"
    message.spec.ports.add(port=port, protocol="TCP")
    message.spec.MergeFrom(core.ServiceSpec(**spec))
    return message


def deployment(name: str = "web", replicas: int = 3) -> apps.Deployment:
    message = apps.Deployment()
    message.metadata.name, message.metadata.namespace = name, "default"
    message.spec.replicas = replicas
    message.spec.selector.matchLabels["app"] = name
    message.spec.template.metadata.labels["app"] = name
    message.spec.template.spec.containers.add(name="main", image="busybox:1")
    return message


def namespace(name: str = "team") -> core.Namespace:
    message = core.Namespace()
    message.metadata.name = name
    return message


def creation(resource: str, tree: dict[str, Any]) -> Intent:
    message, _ = codec.from_json(kinds.by_resource(resource).message, tree)
    return Intent(IntentVerb.CREATE, resource, "", "", message)
