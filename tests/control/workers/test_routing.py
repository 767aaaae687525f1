"""Test which requests an API worker serves, and which writes it prepares."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from holdfast.api import kinds
from holdfast.api.apiregistration.v1.apiregistration_pb2 import APIService
from holdfast.api.core.v1.core_pb2 import ResourceQuota
from holdfast.api.objects.rules import apiservices
from holdfast.control.cache import Cache
from holdfast.control.registry import strategies
from holdfast.control.verbs.request_stats import STREAM_SUBRESOURCES
from holdfast.control.workers import routing
from tests.control.cache.fakes import open_store, put

POD = "/api/v1/namespaces/default/pods/web"


@pytest.fixture
async def cache(tmp_path: Path) -> AsyncIterator[Cache]:
    """Yield a cache with a quota in "limited", in which another server has taken over batch/v1."""
    quota, service = ResourceQuota(), APIService()
    quota.metadata.name, service.metadata.name, service.spec.service.name = "q", "v1.batch", "other"
    async with open_store(tmp_path) as store:
        await store.commit(
            put(quota, "limited", "resourcequotas"), put(service, "", apiservices.RESOURCE)
        )
        yield store.cache


@pytest.mark.parametrize(
    ("target", "is_served"),
    [
        ("/api/v1/pods?watch=1&labelSelector=wait", True),
        (POD, True),
        (f"{POD}/status", True),
        (f"{POD}/eviction", True),
        ("/apis/apps/v1/namespaces/default/deployments/web/scale", True),
        ("/apis/events.k8s.io/v1/events", True),
        ("/apis/authorization.k8s.io/v1/subjectaccessreviews", True),
        (f"{POD}?wait=1m", False),
        (f"{POD}?a=b&%77ait", False),
        (f"{POD}/log", False),
        (f"{POD}%2Flog", False),
        (f"{POD}/proxy/status", False),
        (f"{POD}/unknown", False),
        ("/api/v1/nodes/a/proxy/metrics", False),
        ("/api/v1/componentstatuses", False),
        ("/apis/metrics.k8s.io/v1beta1/nodes", False),
        ("/apis/batch/v1/jobs", False),
        ("/apis/example.com/v1/widgets", False),
        (f"https://host{POD}", False),
        *((path, False) for path in ("/", "/api/v1", "/apis", "/readyz", "/metrics", "/dashboard")),
    ],
)
def test_only_stored_objects_are_served(cache: Cache, target: str, is_served: bool) -> None:
    assert routing.is_for_stored_objects(target, (), cache, lambda *_: None) is is_served
    assert not routing.is_for_stored_objects(target, ("Upgrade",), cache, lambda *_: None)


def test_every_subresource_is_either_served_or_a_stream() -> None:
    assert set(kinds.SUBRESOURCES) - STREAM_SUBRESOURCES == routing.OBJECT_SUBRESOURCES - {""}


@pytest.mark.parametrize(
    ("resource", "subresource", "namespace", "is_prepared"),
    [
        ("configmaps", "", "default", True),
        ("pods", "status", "default", True),
        ("widgets.example.com", "", "", True),
        ("configmaps", "", "limited", False),
        ("pods", "binding", "default", False),
        ("serviceaccounts", "token", "default", False),
        ("services", "", "default", False),
        ("resourcequotas", "", "default", False),
        ("namespaces", "", "", False),
        ("customresourcedefinitions.apiextensions.k8s.io", "", "", False),
        ("~revocations", "", "", False),
    ],
)
def test_only_listed_writes_are_prepared(
    cache: Cache, resource: str, subresource: str, namespace: str, is_prepared: bool
) -> None:
    assert routing.may_prepare(resource, subresource, namespace, cache) is is_prepared


@pytest.mark.parametrize("resource", sorted(routing.PREPARED_RESOURCES))
def test_no_prepared_resource_depends_on_writes_in_flight(resource: str) -> None:
    strategy = strategies.strategy_of(kinds.by_resource(resource))
    assert not strategy.has_addresses
    assert type(strategy).check_removal is strategies.Strategy.check_removal
