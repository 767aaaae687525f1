"""Test that CRDs and custom resources are validated and stored as in Kubernetes.

The script `record` in this directory runs Kubernetes' own code on the cases in crds.yaml, and saves
the results in crds.jsonl. In a recorded result, "definition" lists the validation errors of the
CRD. For each custom resource in "objects", "wrong" lists its validation errors, or "stored" holds
the object as it was stored. `tree_of` wraps a schema in a CRD manifest, and `read` decodes that
manifest.
"""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from holdfast.api import codec
from holdfast.api.crd import definitions
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.control.validation import objects
from holdfast.control.validation.crd import crds
from tests.support.crds import Tree, read, tree_of

_HERE = Path(__file__).parent
CASES = list(yaml.safe_load_all((_HERE / "crds.yaml").read_text()))
RECORDED_RESULTS = [json.loads(line) for line in (_HERE / "crds.jsonl").read_text().splitlines()]
_WORDING = (
    (re.compile(r"spec\.(validation|versions\[0\]\.schema)\."), ""),
    (re.compile(r"Invalid value: .*compilation failed: .*", re.DOTALL), "compilation failed"),
    (re.compile(r"but isn't: .*"), "is no expression"),
    (re.compile(r"\S* in body"), "in body"),  # Kubernetes omits the path of a default
    (re.compile(r".*: Checked value"), "checked value"),  # Kubernetes names no field
)
"""Substitutions that remove the known differences in wording."""


def _normalize_errors(errors: list[str]) -> list[str]:
    for pattern, replacement in _WORDING:
        errors = [pattern.sub(replacement, text) for text in errors]
    # Drop the errors marked "(default format)", which are Kubernetes' duplicates of others.
    return sorted(text for text in errors if "(default format)" not in text)


def _write_result(kind: Any, tree: Tree, old: Any) -> tuple[Tree, Any]:
    """Return the result in the recording's format, and the new object if valid, otherwise `old`."""
    type_meta = {"apiVersion": "example.com/v1", "kind": "Widget"}
    manifest = {**type_meta, "metadata": {"name": "one", "namespace": "default"}, **tree}
    message, causes = codec.decode_as(kind, manifest)
    causes = [cause for cause in causes if not codec.is_unknown(cause)]
    if not causes:
        objects.default(kind, message)
        causes = objects.validate(kind, message, old)
    if causes:
        return {"wrong": [f"{cause.field or '<nil>'}: {cause.message}" for cause in causes]}, old
    return {"stored": codec.to_json(message, kind)}, message


@pytest.mark.parametrize(("case", "recorded"), [*zip(CASES, RECORDED_RESULTS, strict=True)])
def test_crd_validation_matches_kubernetes(case: Tree, recorded: Tree) -> None:
    definition, errors = read(tree_of(case["schema"])), FieldErrors()
    crds.validate(definition, errors)
    messages = [f"{cause.field}: {cause.message}" for cause in errors]
    assert _normalize_errors(messages) == _normalize_errors(recorded.get("definition", []))
    if messages:
        return
    kind, old = definitions.from_message(definition).storage, None
    for tree, wanted in zip(case.get("objects", ()), recorded.get("objects", ()), strict=True):
        outcome, old = _write_result(kind, tree, old)
        assert outcome.get("stored") == wanted.get("stored")
        assert _normalize_errors(outcome.get("wrong", [])) == _normalize_errors(
            wanted.get("wrong", [])
        )
