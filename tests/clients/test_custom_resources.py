"""Test CRDs and custom resources through kubectl."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.cli import objects
from tests.clients.conftest import Kubectl


@pytest.fixture(scope="module", autouse=True)
def crawler_crd(kubectl: Kubectl) -> None:
    """Create the Crawler CRD, and wait until it is established."""
    assert "crawlers.search.example.com created" in kubectl(
        "apply", "-f", "-", stdin=objects.CRAWLERS
    )
    kubectl("wait", "--for=condition=Established", "crd/crawlers.search.example.com")


def spec(kubectl: Kubectl, name: str) -> object:
    return json.loads(kubectl("get", "cw", name, "-o", "jsonpath={.spec}"))


def test_discovery_and_explain(kubectl: Kubectl) -> None:
    words = kubectl("api-resources", "--api-group=search.example.com", "--no-headers").split()
    assert words == ["crawlers", "cw", "search.example.com/v1", "true", "Crawler"]
    page = kubectl("explain", "crawler.spec.schedule")
    assert "When it runs." in page
    assert "<string>" in page


def test_apply_get_patch_and_scale(kubectl: Kubectl) -> None:
    kubectl("apply", "-f", "-", stdin=objects.crawler("one", "first"))
    head, row = kubectl("get", "crawlers", "one").splitlines()
    assert head.split() == ["NAME", "SPEC", "REPLICAS"]
    assert row.split() == ["one", *"*****", "1"]
    assert "crawler.search.example.com/one" in kubectl("get", "all", "-o", "name")
    kubectl("apply", "-f", "-", stdin=objects.crawler("one", "two"))
    kubectl("patch", "cw", "one", "--type=merge", "-p", '{"spec":{"replicas":2}}')
    kubectl("scale", "cw/one", "--replicas=3")
    assert spec(kubectl, "one") == {"schedule": "* * * * *", "image": "two", "replicas": 3}
    assert "one" in kubectl("get", "cw", "--field-selector=spec.image=two", "-o", "name")
    assert not kubectl("get", "cw", "--field-selector=spec.image=first", "-o", "name")


def test_invalid_objects_and_strategic_patches_are_rejected(kubectl: Kubectl) -> None:
    invalid = objects.crawler("wrong", replicas="11")
    stderr = kubectl.refused("apply", "-f", "-", stdin=invalid)
    assert "spec.replicas in body should be less than or equal to 10" in stderr
    stderr = kubectl.refused("apply", "-f", "-", stdin=objects.crawler("wrong", colour="red"))
    assert 'unknown field "spec.colour"' in stderr
    kubectl("apply", "-f", "-", stdin=objects.crawler("plain"))
    stderr = kubectl.refused("patch", "cw", "plain", "--type=strategic", "-p", '{"spec":{}}')
    assert "application/merge-patch+json" in stderr


def test_server_side_apply_tracks_fields_and_list_items(kubectl: Kubectl, manifest: Path) -> None:
    manifest.write_text(objects.crawler("side", env="[{name: a, value: one}]"))
    kubectl("apply", "--server-side", "-f", str(manifest))
    manifest.write_text(objects.crawler("side", env="[{name: b, value: two}]"))
    apply_as_other = ("apply", "--server-side", "--field-manager=other", "-f", str(manifest))
    kubectl(*apply_as_other)
    names = kubectl("get", "cw", "side", "-o", "jsonpath={.spec.env[*].name}")
    assert names.split() == ["a", "b"]
    manifest.write_text(objects.crawler("side", env="[{name: a, value: mine}]"))
    assert 'conflict with "kubectl": .spec.env[name="a"].value' in kubectl.refused(*apply_as_other)
