"""Tests for limits on what a team can name (promise I15) that belong to no single feature."""

from __future__ import annotations

from urllib.parse import urlsplit

import pytest

from holdfast.api import kinds
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.objects import scrape_annotations
from holdfast.control.access.rbac.defaults import cluster_roles
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.support.registry import pod
from tests.support.world import World


def test_a_namespace_admin_writes_nothing_that_can_name_any_address() -> None:
    admin = next(role for role in cluster_roles() if role.metadata.name == "admin")
    writable = {
        resource
        for rule in admin.rules
        if not {"*", "create", "update", "patch"}.isdisjoint(rule.verbs)
        for resource in rule.resources
    }
    assert "ingresses" in writable
    assert not writable & {"*", "endpoints", "endpointslices", "exportedservices", "serviceimports"}
    assert not writable & {kind.plural for kind in kinds.all_kinds() if not kind.namespaced}
    assert not [resource for resource in writable if resource.endswith("/status")]


@pytest.mark.parametrize("path", ["@other.example/", "//other.example/", "http://other.example/"])
def test_a_metrics_path_cannot_change_the_host(path: str) -> None:
    scraped = core.Pod(metadata={"annotations": {scrape_annotations.PATH: path}})
    assert urlsplit(scrape_annotations.url(scraped, "10.244.0.9")).netloc == "10.244.0.9:80"


@pytest.mark.parametrize(
    "annotations",
    [{scrape_annotations.PORT: "80@other.example"}, {scrape_annotations.SCHEME: "http://other/"}],
)
def test_a_metrics_port_or_scheme_cannot_change_the_host(annotations: dict[str, str]) -> None:
    with pytest.raises(ValueError, match="the annotation"):
        scrape_annotations.url(core.Pod(metadata={"annotations": annotations}), "10.244.0.9")


@pytest.mark.parametrize("target", ["service/other/db", "other/service/db", "http://db.other/"])
async def test_a_dependency_cannot_name_a_namespace_or_an_address(target: str) -> None:
    world, web = await World().boot(), pod("web")
    web.metadata.annotations["holdfast.dev/depends-on"] = target
    with pytest.raises(ApiError, match="depends-on"):
        await world.do(Intent(IntentVerb.CREATE, "pods", "default", "web", web))
