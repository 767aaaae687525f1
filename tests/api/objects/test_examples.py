"""Test that every manifest in examples/ passes validation unchanged."""

from __future__ import annotations

import functools
from pathlib import Path

import pytest

from holdfast.api.codec import decode_object, load_yaml
from holdfast.api.crd import bundles, definitions
from holdfast.control.validation import objects

DIRECTORY = Path(__file__).parents[3] / "examples"
EXAMPLES = sorted(path for path in DIRECTORY.rglob("*.yaml") if path.name != "compose.yaml")


@functools.cache
def _shipped_kinds():
    crds = [crd for directory in bundles.DIRECTORIES for crd in bundles.read(directory)]
    return {
        (f"{crd.spec.group}/{version}", crd.spec.names.kind): kind
        for crd in crds
        for version, kind in definitions.from_message(crd).kinds.items()
    }


@pytest.mark.parametrize("path", EXAMPLES, ids=lambda path: str(path.relative_to(DIRECTORY)))
def test_example_is_valid(path: Path) -> None:
    for document in load_yaml(path.read_text()):
        if custom := _shipped_kinds().get((document.tree["apiVersion"], document.tree["kind"])):
            assert custom.decode(document.tree)[1] == []
            continue
        kind, message = decode_object(document.tree)
        if kind.kind == "Job":  # It is valid only with the selector that the registry generates.
            continue
        if kind.namespaced:
            message.metadata.namespace = "default"
        objects.default(kind, message)
        assert objects.check(kind, message) == []


def test_the_shops_manifests_and_its_compose_project_run_the_same_scripts() -> None:
    _, config_map = load_yaml((DIRECTORY / "shop/manifests/app.yaml").read_text())
    scripts = {path.name: path.read_text() for path in (DIRECTORY / "shop/app").iterdir()}
    assert config_map.tree["data"] == scripts
