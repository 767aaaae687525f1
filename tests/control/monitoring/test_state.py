"""Test the state metrics of each kind, and who serves them."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from typing import Any

import pytest
from prometheus_client.parser import text_string_to_metric_families

from holdfast.api import kinds
from holdfast.api.codec import decode_object
from holdfast.api.errors import ApiError
from holdfast.control.access.request_credentials import RequestCredentials
from holdfast.control.cache import Cache
from holdfast.control.monitoring.state import cluster, pods, workloads
from holdfast.control.monitoring.state.endpoint import SCRAPES_MAX, StateEndpoint
from holdfast.control.monitoring.state.samples import StateKind
from holdfast.control.rest.messages import RestRequest, RestResponse
from tests.support.state_metrics import render
from tests.support.world import World

KINDS = (*cluster.KINDS, *workloads.KINDS, pods.PODS, cluster.TLS_SECRETS)


@pytest.fixture
async def world() -> World:
    """Return a bootstrapped in-memory cluster."""
    return await World().boot()


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.prefix)
def test_every_family_reads_fields_that_exist(kind: StateKind) -> None:
    message: Any = kinds.message_of(kind.resource)()
    message.metadata.name = "empty"
    families = list(text_string_to_metric_families(render(kind, message)))
    assert len(families) == len(kind.families)


def test_a_pod_that_keeps_crashing() -> None:
    resources = {"requests": {"cpu": "250m", "memory": "1Mi"}, "limits": {"example.com/gpu": "1"}}
    status = {
        "name": "main",
        "restartCount": 3,
        "state": {"waiting": {"reason": 'Back"Off\n\\'}},
        "lastState": {"terminated": {"reason": "OOMKilled", "exitCode": 137}},
    }
    _, pod = decode_object(
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"namespace": "shop", "name": "web", "uid": "u"},
            "spec": {
                "nodeName": "n",
                "containers": [{"name": "main", "resources": resources}],
                "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}],
            },
            "status": {
                "phase": "Running",
                "conditions": [{"type": "Ready", "status": "False"}],
                "containerStatuses": [status],
            },
        }
    )
    text = render(pods.PODS, pod).replace('namespace="shop",pod="web",uid="u",', "")
    assert {
        'kube_pod_status_phase{phase="Running"} 1',
        'kube_pod_status_phase{phase="Pending"} 0',
        'kube_pod_status_ready{condition="false"} 1',
        'kube_pod_container_status_restarts_total{container="main"} 3',
        'kube_pod_container_status_running{container="main"} 0',
        'kube_pod_container_status_last_terminated_exitcode{container="main"} 137',
        r'kube_pod_container_status_waiting_reason{container="main",reason="Back\"Off\n\\"} 1',
    } <= set(text.splitlines())
    assert 'requests{container="main",node="n",resource="cpu",unit="core"} 0.25\n' in text
    assert 'claims_info{volume="v",persistentvolumeclaim="data"} 1\n' in text
    assert 'resource="memory",unit="byte"} 1048576\n' in text
    assert 'resource="example_com_gpu",unit="integer"} 1\n' in text


def respond(endpoint: StateEndpoint, **query: list[str]) -> RestResponse:
    return endpoint.respond(RestRequest("GET", "", query, {}, RequestCredentials(None)))


async def scrape(cache: Cache, *, leads: bool, **query: list[str]) -> str:
    response = respond(StateEndpoint(cache, lambda: leads), **query)
    assert isinstance(response.body, AsyncGenerator)
    assert response.close is not None
    text = b"".join([chunk async for chunk in response.body]).decode()
    response.close()
    return text


async def test_a_follower_serves_the_series_only_if_asked_to(world: World) -> None:
    await world.create("configmaps", {"metadata": {"name": "settings", "namespace": "default"}})
    line = 'kube_configmap_info{namespace="default",configmap="settings"} 1\n'
    assert line in await scrape(world.cache, leads=True)
    assert line in await scrape(world.cache, leads=False, stale=["true"])
    assert (await scrape(world.cache, leads=False)).endswith("_served 0\n")


async def test_concurrent_scrapes_are_limited(world: World) -> None:
    endpoint = StateEndpoint(world.cache, lambda: True)
    responses = [respond(endpoint) for _ in range(SCRAPES_MAX)]
    with pytest.raises(ApiError, match="in progress"):
        respond(endpoint)
    for response in responses:
        assert response.close is not None
        response.close()
    close = respond(endpoint).close
    assert close is not None
    close()
