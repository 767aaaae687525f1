"""Tests for the EndpointSlices of the Service "kubernetes", through which pods reach the API.

Each control node runs a REST server, which the test names call a gateway. The `addresses` in these
tests are those of the gRPC listeners. If `rest_port` is None, each REST port is one below the gRPC
port, so 6444 gives 6443. A `rest_port` of 0 gives no endpoints.

`cluster` is the test cluster: a registry (the API server's write path) on a real store and cache.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from holdfast.control.cluster import api_endpoints
from holdfast.control.cluster.api_endpoints import (
    SLICES,
    ApiEndpointsReconciler,
    build_slices,
    rest_servers,
)
from tests.support.registry import RegistryLab, registry_lab

SliceSummary = dict[str, tuple[int, list[str]]]
"""The port and the addresses of each EndpointSlice, by name."""


def _summarize(addresses: tuple[str, ...], rest_port: int | None = None) -> SliceSummary:
    return {
        name: (
            endpoint_slice.ports[0].port,
            [endpoint.addresses[0] for endpoint in endpoint_slice.endpoints],
        )
        for name, endpoint_slice in build_slices(rest_servers(addresses, rest_port, "IPv4")).items()
    }


@pytest.mark.parametrize(
    ("addresses", "rest_port", "wanted"),
    [
        (
            ("10.0.0.1:6444", "10.0.0.2:6444"),
            None,
            {"kubernetes": (6443, ["10.0.0.1", "10.0.0.2"])},
        ),
        (("10.0.0.1:6444", "127.0.0.1:6444"), 443, {"kubernetes": (443, ["10.0.0.1"])}),
        (("127.0.0.1:6444",), None, {"kubernetes": (6443, ["127.0.0.1"])}),
        (
            ("10.0.0.1:6444", "10.0.0.1:7444"),
            None,
            {"kubernetes": (6443, ["10.0.0.1"]), "kubernetes-7443": (7443, ["10.0.0.1"])},
        ),
        (("10.0.0.1:6444",), 0, {}),
        (("[fd00::1]:6444", "host:6444"), None, {}),
    ],
)
def test_endpoint_slices_for_the_gateway_addresses(
    addresses: tuple[str, ...], rest_port: int | None, wanted: SliceSummary
) -> None:
    assert _summarize(addresses, rest_port) == wanted


async def _until(cluster: RegistryLab, expected: dict[str, int]) -> None:
    """Wait until the EndpointSlices have the `expected` numbers of endpoints, by slice name."""
    async with asyncio.timeout(10):
        changed = asyncio.Event()
        cluster.cache.subscribe(SLICES, lambda _: changed.set())
        while {
            entry.key.name: len(entry.message.endpoints) for entry in cluster.cache.list(SLICES)
        } != expected:
            await changed.wait()
            changed.clear()


async def test_leader_keeps_the_slices_up_to_date(tmp_path: Path) -> None:
    async with registry_lab(tmp_path / "data") as cluster:
        reconciler = ApiEndpointsReconciler(cluster.cache, cluster.registry, None)
        reconciler.set_addresses(("10.0.0.1:6444", "10.0.0.1:7444"))
        leading = asyncio.create_task(reconciler.lead(0))
        await _until(cluster, {"kubernetes": 1, "kubernetes-7443": 1})
        reconciler.set_addresses(("10.0.0.1:6444", "10.0.0.2:6444"))
        await _until(cluster, {"kubernetes": 2})
        leading.cancel()
        await asyncio.gather(leading, return_exceptions=True)


async def test_a_gateway_that_does_not_answer_is_dropped_until_it_does(tmp_path: Path) -> None:
    unreachable = {"10.0.0.2"}

    async def is_ready(host: str, _port: int) -> bool:
        return host not in unreachable

    async with registry_lab(tmp_path / "data") as cluster:
        reconciler = ApiEndpointsReconciler(cluster.cache, cluster.registry, None, is_ready)
        reconciler.set_addresses(("10.0.0.1:6444", "10.0.0.2:6444", "10.0.0.3:6444"))
        leading = asyncio.create_task(reconciler.lead(0))
        await _until(cluster, {"kubernetes": 2})
        (entry,) = cluster.cache.list(SLICES)
        assert [endpoint.addresses[0] for endpoint in entry.message.endpoints] == [
            "10.0.0.1",
            "10.0.0.3",
        ]
        unreachable.clear()
        await _until(cluster, {"kubernetes": 3})
        leading.cancel()
        await asyncio.gather(leading, return_exceptions=True)


async def test_deleted_slice_of_a_single_server_is_restored(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(api_endpoints, "RESYNC_S", 0.02)
    async with registry_lab(tmp_path / "data") as cluster:
        reconciler = ApiEndpointsReconciler(cluster.cache, cluster.registry, None)
        reconciler.set_addresses(("10.0.0.1:6444",))
        leading = asyncio.create_task(reconciler.lead(0))
        await _until(cluster, {"kubernetes": 1})
        await cluster.delete(SLICES, "kubernetes", "default")
        await _until(cluster, {"kubernetes": 1})
        leading.cancel()
        await asyncio.gather(leading, return_exceptions=True)
