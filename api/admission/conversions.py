"""What a webhook is asked that converts objects between the versions of a kind, and what it
answers: ConversionReview of apiextensions.k8s.io. Pure module."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import orjson

from holdfast.api.admission.reviews import mismatch

Tree = dict[str, Any]
API_VERSION = "apiextensions.k8s.io/v1"
OLDER = "apiextensions.k8s.io/v1beta1"
"""For webhooks that know no other. Their answers need name no request and no type."""
KIND = "ConversionReview"
_CHANGEABLE = ("annotations", "labels")
"""What of metadata a webhook may change."""
_SAME = ("name", "namespace", "uid")


class ConversionError(Exception):
    """A webhook answered something that is no answer, or that it cannot do it."""


def asked(objects: Sequence[Tree], api_version: str, uid: str, *, older: bool = False) -> bytes:
    """The body of a call."""
    request = {"uid": uid, "desiredAPIVersion": api_version, "objects": objects}
    version = OLDER if older else API_VERSION
    return orjson.dumps({"apiVersion": version, "kind": KIND, "request": request})


def answered(
    body: bytes, objects: Sequence[Tree], api_version: str, uid: str, *, older: bool = False
) -> list[Tree]:
    """The objects in the version that was wanted. Raises ConversionError."""
    try:
        review = orjson.loads(body)
    except orjson.JSONDecodeError as wrong:
        raise ConversionError(f"its answer is not JSON: {wrong}") from None
    response = review.get("response") if isinstance(review, dict) else None
    if not isinstance(response, dict):
        raise ConversionError("no response provided")
    if not older and (wrong_one := mismatch(review, API_VERSION, KIND, uid)):
        raise ConversionError(wrong_one)
    result = response.get("result")
    status = result.get("status") if isinstance(result, dict) else None
    if status != "Success":
        why = result.get("message") if isinstance(result, dict) else ""
        raise ConversionError(str(why or f"response.result.status was '{status}', not 'Success'"))
    found = response.get("convertedObjects") or []
    if not isinstance(found, list) or len(found) != len(objects):
        count = len(found) if isinstance(found, list) else 0
        raise ConversionError(f"returned {count} objects, expected {len(objects)}")
    return [
        _checked(index, tree, before, api_version)
        for index, (tree, before) in enumerate(zip(found, objects, strict=True))
    ]


def _checked(index: int, tree: Any, before: Tree, api_version: str) -> Tree:
    """Everything but labels and annotations of the metadata stays as it was."""
    wrong = f"returned invalid converted object at index {index}: "
    metadata = tree.get("metadata") if isinstance(tree, dict) else None
    if not isinstance(metadata, dict):
        raise ConversionError(f"{wrong}missing metadata in converted object")
    for name, wanted in (("apiVersion", api_version), ("kind", before["kind"])):
        if tree.get(name) != wanted:
            why = f"invalid {name} (expected {wanted}, received {tree.get(name)})"
            raise ConversionError(wrong + why)
    for name in _SAME:
        if (metadata.get(name) or "") != (before["metadata"].get(name) or ""):
            raise ConversionError(f"{wrong}must have the same {name}")
    kept = {key: value for key, value in before["metadata"].items() if key not in _CHANGEABLE}
    changed = {key: metadata[key] for key in _CHANGEABLE if metadata.get(key)}
    return {**tree, "metadata": {**kept, **changed}}
