"""Test CRDs and custom resources through kubectl."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.cli import objects
from tests.clients.conftest import Kubectl


@pytest.fixture(scope="module", autouse=True)
def ferry_crd(kubectl: Kubectl) -> None:
    """Create the Ferry CRD, and wait until it is established."""
    assert "ferries.harbor.example.com created" in kubectl(
        "apply", "-f", "-", stdin=objects.FERRIES
    )
    kubectl("wait", "--for=condition=Established", "crd/ferries.harbor.example.com")


def spec(kubectl: Kubectl, name: str) -> object:
    return json.loads(kubectl("get", "fy", name, "-o", "jsonpath={.spec}"))


def test_discovery_and_explain(kubectl: Kubectl) -> None:
    words = kubectl("api-resources", "--api-group=harbor.example.com", "--no-headers").split()
    assert words == ["ferries", "fy", "harbor.example.com/v1", "true", "Ferry"]
    page = kubectl("explain", "ferry.spec.crossing.pier")
    assert "Where passengers board." in page
    assert "<string>" in page


def test_apply_get_patch_and_scale(kubectl: Kubectl) -> None:
    kubectl("apply", "-f", "-", stdin=objects.ferry("one", "east"))
    head, row = kubectl("get", "ferries", "one").splitlines()
    assert head.split() == ["NAME", "PIER", "CARGO"]
    assert row.split() == ["one", "east", "bicycles"]
    assert "ferry.harbor.example.com/one" in kubectl("get", "all", "-o", "name")
    kubectl("apply", "-f", "-", stdin=objects.ferry("one", "west"))
    kubectl("patch", "fy", "one", "--type=merge", "-p", '{"spec":{"cargo":"cars"}}')
    kubectl("scale", "fy/one", "--replicas=3")
    assert spec(kubectl, "one") == {"crossing": {"pier": "west"}, "cargo": "cars", "boats": 3}
    assert "one" in kubectl("get", "fy", "--field-selector=spec.crossing.pier=west", "-o", "name")
    assert not kubectl("get", "fy", "--field-selector=spec.crossing.pier=east", "-o", "name")


def test_invalid_objects_and_strategic_patches_are_rejected(kubectl: Kubectl) -> None:
    invalid = objects.ferry("wrong", cargo="trains")
    stderr = kubectl.refused("apply", "-f", "-", stdin=invalid)
    assert 'spec.cargo: Unsupported value: "trains"' in stderr
    stderr = kubectl.refused("apply", "-f", "-", stdin=objects.ferry("wrong", colour="red"))
    assert 'unknown field "spec.colour"' in stderr
    kubectl("apply", "-f", "-", stdin=objects.ferry("plain"))
    stderr = kubectl.refused("patch", "fy", "plain", "--type=strategic", "-p", '{"spec":{}}')
    assert "application/merge-patch+json" in stderr


def test_server_side_apply_tracks_fields_and_list_items(kubectl: Kubectl, manifest: Path) -> None:
    manifest.write_text(objects.ferry("side", fares="[{ticket: day, cents: 450}]"))
    kubectl("apply", "--server-side", "-f", str(manifest))
    manifest.write_text(objects.ferry("side", fares="[{ticket: week, cents: 1900}]"))
    apply_as_other = ("apply", "--server-side", "--field-manager=other", "-f", str(manifest))
    kubectl(*apply_as_other)
    names = kubectl("get", "fy", "side", "-o", "jsonpath={.spec.fares[*].ticket}")
    assert names.split() == ["day", "week"]
    manifest.write_text(objects.ferry("side", fares="[{ticket: day, cents: 500}]"))
    stderr = kubectl.refused(*apply_as_other)
    assert 'conflict with "kubectl": .spec.fares[ticket="day"].cents' in stderr
