"""Admission policies and their bindings as messages."""

from __future__ import annotations

from typing import Any

from holdfast.api import codec, kinds
from holdfast.api.identity import Identity

JANE = Identity("jane", ("team-a",))


def message_of(kind: str, name: str, spec: dict[str, Any]) -> tuple[str, Any]:
    """Return the resource name and the object for a policy or binding of this kind."""
    declaration = kinds.by_kind("admissionregistration.k8s.io/v1", kind)
    message, causes = codec.from_json(
        declaration.message, {"metadata": {"name": name}, "spec": spec}
    )
    assert not causes
    return declaration.resource, message
