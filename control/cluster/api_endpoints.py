"""Maintain the endpoints of the `kubernetes` Service, through which pods reach the REST API.

If there are several control nodes, the leader checks the REST server of each once a second and
lists those that are ready. It assumes that all of them listen on the port `rest_port` or, if that
is None, each on the port below its gRPC port.

An `Intent` is a create, update or delete request to the registry, which validates and commits it.
"""

from __future__ import annotations

import asyncio
import ipaddress
import itertools
from collections.abc import Awaitable, Callable, Iterable

import structlog

from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.errors import ApiError
from holdfast.api.identity import for_controller
from holdfast.api.values import names
from holdfast.control.cache import Cache
from holdfast.control.config import REST_PORT_OFFSET
from holdfast.control.registry import Intent, IntentVerb, Registry
from holdfast.system.network import ip_families
from holdfast.system.process.concurrency import wait_for_event

SLICES = "endpointslices.discovery.k8s.io"
SERVICE = "kubernetes"
RESYNC_S = 10.0
"""How often deleted or edited slices are restored if there is only one REST server."""
CHECK_INTERVAL_S = 1.0
CHECK_TIMEOUT_S = 1.0
CHECK_ATTEMPTS = 2
"""A server is dropped after this many failed checks in a row."""
_IDENTITY = for_controller("gateways")
"""The identity under which the slices are written. "gateways" refers to the REST servers."""

log = structlog.get_logger()


def rest_servers(
    addresses: Iterable[str], rest_port: int | None, family: str
) -> list[tuple[int, str]]:
    """Return the sorted (port, host) pairs of the REST servers that the Service can use.

    `addresses` are the host:port addresses of the gRPC listeners, and `rest_port` is as in
    ControlConfig. Loopback addresses are used only if there are no others, which means that the
    cluster is on one machine. `family` is the IP family of the Service.
    """
    servers: set[tuple[int, str]] = set()
    for address in addresses:
        host, _, api_port = address.rpartition(":")
        port = int(api_port) - REST_PORT_OFFSET if rest_port is None else rest_port
        host = host.strip("[]")
        if port and not names.ip(host) and ip_families.family_of(host) == family:
            servers.add((port, ip_families.canonical(host)))
    non_loopback = {server for server in servers if not ipaddress.ip_address(server[1]).is_loopback}
    return sorted(non_loopback or servers)


def build_slices(servers: Iterable[tuple[int, str]]) -> dict[str, discovery.EndpointSlice]:
    """Return the desired EndpointSlices by name, one for each port."""
    wanted: dict[str, discovery.EndpointSlice] = {}
    slices_by_port: dict[int, discovery.EndpointSlice] = {}
    for port, host in servers:
        endpoint_slice = slices_by_port.get(port)
        if endpoint_slice is None:
            name = f"{SERVICE}-{port}" if slices_by_port else SERVICE
            endpoint_slice = discovery.EndpointSlice(addressType=ip_families.family_of(host))
            slices_by_port[port] = wanted[name] = endpoint_slice
            endpoint_slice.metadata.name, endpoint_slice.metadata.namespace = name, "default"
            endpoint_slice.metadata.labels["kubernetes.io/service-name"] = SERVICE
            endpoint_slice.ports.add(name="https", protocol="TCP", port=port)
        endpoint_slice.endpoints.add(addresses=[host]).conditions.ready = True
    return wanted


class ApiEndpointsReconciler:
    """Reconciles the EndpointSlices of the `kubernetes` Service.

    `rest_port` is as in ControlConfig. `is_ready` checks the REST server at a host and port; if it
    is None, all servers are listed.
    """

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        rest_port: int | None,
        is_ready: Callable[[str, int], Awaitable[bool]] | None = None,
    ) -> None:
        self._is_ready = is_ready
        self._cache = cache
        self._registry = registry
        self._rest_port = rest_port
        self._addresses: tuple[str, ...] = ()
        self._changed = asyncio.Event()

    def set_addresses(self, addresses: tuple[str, ...]) -> None:
        """Set the gRPC addresses of all control nodes."""
        self._addresses = addresses
        self._changed.set()

    async def lead(self, term: int) -> None:
        """Reconcile until cancelled. Only the leader runs this."""
        while True:
            self._changed.clear()
            family = self._registry.ranges.families[0]
            servers = rest_servers(self._addresses, self._rest_port, family)
            recheck = len(servers) > 1
            if recheck:
                ready = await asyncio.gather(*(self._check(*server) for server in servers))
                # If every check fails, suspect the checks and keep all servers.
                servers = list(itertools.compress(servers, ready)) or servers
            intents = self._intents(build_slices(servers))
            for result in await self._registry.commit(intents, _IDENTITY, term=term):
                if isinstance(result, ApiError):
                    log.info(
                        "cannot update the endpoints of the kubernetes Service", why=result.message
                    )
                    recheck = True
            await wait_for_event(self._changed, CHECK_INTERVAL_S if recheck else RESYNC_S)

    async def _check(self, port: int, host: str) -> bool:
        for _ in range(CHECK_ATTEMPTS):
            if self._is_ready is None or await self._is_ready(host, port):
                return True
        return False

    def _intents(self, desired: dict[str, discovery.EndpointSlice]) -> list[Intent]:
        existing = self._cache.by_index(SLICES, "service", f"default/{SERVICE}")
        intents: list[Intent] = []
        for entry in existing:
            name, old = entry.key.name, entry.message
            new = desired.pop(name, None)
            if new is None:
                intents.append(Intent(IntentVerb.DELETE, SLICES, "default", name))
            elif (list(old.endpoints), list(old.ports)) != (list(new.endpoints), list(new.ports)):
                intents.append(Intent(IntentVerb.UPDATE, SLICES, "default", name, new))
        for name, new in desired.items():
            intents.append(Intent(IntentVerb.CREATE, SLICES, "default", name, new))
        return intents
