"""Test which dependencies a pod waits for when its node starts again."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.dependencies import DEPENDS_ON
from holdfast.control.features.dependencies.restarts import awaited
from tests.support.overview import HEALTHY, add_service, with_web

STOPPED = {"phase": "Running"}
UNREADY = {"phase": "Running", "containerStatuses": [{"name": "main", "state": {"running": {}}}]}


@pytest.mark.parametrize(
    ("needs", "status", "replicas", "has_reported", "waits"),
    [
        ("deployment/web", HEALTHY, 1, True, False),
        ("deployment/web", HEALTHY, 1, False, True),
        ("deployment/web", UNREADY, 1, True, True),
        ("deployment/web", STOPPED, 0, True, False),
        ("deployment/web:started", STOPPED, 1, True, True),
        ("deployment/web:started", UNREADY, 1, True, False),
        ("service/web", STOPPED, 1, True, True),
        ("service/gone", STOPPED, 1, True, False),
        ("job/migrate", STOPPED, 1, True, False),
    ],
)
async def test_only_what_is_coming_back_is_awaited(needs, status, replicas, has_reported, waits):
    world = await with_web(status, replicas)
    await add_service(world, "web", "web")
    pod = core.Pod(metadata={"namespace": "default", "annotations": {DEPENDS_ON: needs}})
    assert [*map(str, awaited(world.cache, pod, lambda _: has_reported))] == [needs] * waits
