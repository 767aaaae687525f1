"""Fetch on demand the objects that pods need: ConfigMaps, Secrets, Services, volumes and tokens.

Results stay in a bounded cache, so a container that crashes while the control plane is unreachable
still restarts with its environment.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable
from typing import Any

from holdfast.api.authentication.v1 import authentication_pb2
from holdfast.api.client import Client
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.node.v1 import node_pb2
from holdfast.api.objects.storage import claims, csi
from holdfast.api.storage.v1 import storage_pb2 as storage

CACHED_MAX = 500
FRESH_S = 1.0
"""How long a cached object is used before it is fetched again."""
UNREACHABLE_REASONS = frozenset({Reason.UNAVAILABLE, Reason.TIMEOUT, Reason.NOT_LEADER})


class NodeObjectCache:
    """A cache of API objects.

    Entries are at most FRESH_S old while the control plane is reachable.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self.client: Client | None = None  # Replaced whenever the agent reconnects.
        self.ca_pem = b""  # The cluster's CA certificate.
        self.old_token_key: str | None = None  # The ID of a signing key that is being retired.
        self._clock = clock
        self._cache: OrderedDict[tuple[str, str, str], tuple[float, Any]] = OrderedDict()

    def connect(self, client: Client, ca_pem: bytes) -> None:
        """Use this client from now on. `ca_pem` is the cluster's CA certificate."""
        self.client, self.ca_pem = client, ca_pem

    async def config_maps(
        self, namespace: str, names: Iterable[str]
    ) -> dict[str, core.ConfigMap | None]:
        """Return ConfigMaps by name, with None for missing ones. Raises ApiError."""
        return {name: await self._get("configmaps", namespace, name) for name in sorted(names)}

    async def secrets(self, namespace: str, names: Iterable[str]) -> dict[str, core.Secret | None]:
        """Return Secrets by name, with None for missing ones. Raises ApiError."""
        return {name: await self._get("secrets", namespace, name) for name in sorted(names)}

    async def runtime_class(self, name: str) -> node_pb2.RuntimeClass | None:
        """Return the RuntimeClass, or None if it does not exist. Raises ApiError."""
        runtime_class: node_pb2.RuntimeClass | None = await self._get(
            "runtimeclasses.node.k8s.io", "", name
        )
        return runtime_class

    async def claim(self, namespace: str, name: str) -> core.PersistentVolumeClaim | None:
        """Return the PersistentVolumeClaim, or None if it does not exist. Raises ApiError."""
        claim: core.PersistentVolumeClaim | None = await self._get(claims.CLAIMS, namespace, name)
        return claim

    async def volume(self, name: str) -> core.PersistentVolume | None:
        """Return the PersistentVolume, or None if it does not exist. Raises ApiError."""
        volume: core.PersistentVolume | None = await self._get(claims.VOLUMES, "", name)
        return volume

    async def storage_driver(self, name: str) -> storage.CSIDriver | None:
        """Return the CSIDriver, or None if it does not exist. Raises ApiError."""
        driver: storage.CSIDriver | None = await self._get(csi.DRIVERS, "", name)
        return driver

    async def node(self, name: str) -> core.Node:
        """Return the Node, or an empty one if it does not exist. Raises ApiError."""
        return await self._get("nodes", "", name) or core.Node()

    async def should_run(self, pod: core.Pod) -> bool:
        """Return whether the pod exists and is not being deleted, bypassing the cache.

        Raises ApiError.
        """
        meta = pod.metadata
        try:
            current = await self._fetch("pods", meta.namespace, meta.name)
        except ApiError as error:
            # A node gets Forbidden for pods that are gone or bound elsewhere.
            if error.reason is not Reason.FORBIDDEN:
                raise
            return False
        if current is None or current.metadata.uid != meta.uid:
            return False
        return not current.metadata.HasField("deletionTimestamp")

    async def services(self, namespace: str) -> tuple[core.Service, ...]:
        """Return the namespace's Services and default/kubernetes. Raises ApiError."""
        services = await self._cached_or_fetch(
            "services", namespace, "", self._list_services(namespace)
        )
        api = await self._get("services", "default", "kubernetes")
        return (*services, api) if api is not None and namespace != "default" else tuple(services)

    async def token(
        self, account: str, namespace: str, spec: authentication_pb2.TokenRequestSpec
    ) -> bytes:
        """Request a new service account token. Tokens are not cached. Raises ApiError."""
        return (await self.require_client().account_token(account, namespace, spec)).token.encode()

    async def _list_services(self, namespace: str) -> list[core.Service]:
        return (await self.require_client().list("services", namespace)).objects

    async def _get(self, resource: str, namespace: str, name: str) -> Any:
        return await self._cached_or_fetch(
            resource, namespace, name, self._fetch(resource, namespace, name)
        )

    async def _fetch(self, resource: str, namespace: str, name: str) -> Any:
        with tolerating(Reason.NOT_FOUND):
            return await self.require_client().get(resource, name, namespace)
        return None

    def forget(self, resource: str, namespace: str, name: str) -> None:
        """Drop an object, so that it is not used again before it has been fetched."""
        self._cache.pop((resource, namespace, name), None)

    def require_client(self) -> Client:
        """Return the client, for uncached calls. Raises ApiError before the first connection."""
        if self.client is None:
            raise ApiError(Reason.UNAVAILABLE, "not connected to a control node yet")
        return self.client

    async def _cached_or_fetch(
        self, resource: str, namespace: str, name: str, fetching: Any
    ) -> Any:
        """Return the cached object if it is fresh, or else await the coroutine `fetching`.

        A stale object is returned if the control plane is unreachable.
        """
        key = (resource, namespace, name)
        cached = self._cache.get(key)
        if cached is not None and self._clock() - cached[0] < FRESH_S:
            fetching.close()
            return cached[1]
        try:
            fetched = await fetching
        except ApiError as error:
            if cached is None or error.reason not in UNREACHABLE_REASONS:
                raise
            return cached[1]
        self._cache[key] = (self._clock(), fetched)
        self._cache.move_to_end(key)
        if len(self._cache) > CACHED_MAX:
            self._cache.popitem(last=False)
        return fetched
