"""Provide fixtures that build manifests as JSON trees and run them through validation."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from holdfast.api import codec, kinds
from holdfast.api.errors import Cause
from holdfast.api.kinds import Kind
from holdfast.control.validation import objects
from tests.support.objects import decoded, workload_spec

Tree = dict[str, Any]


class Validator:
    """Decodes, normalizes, defaults and validates a manifest, in the API server's order."""

    def read(self, resource: str, tree: Tree) -> tuple[Kind, Any]:
        """Return the manifest's kind and its message, decoded and defaulted but not validated."""
        kind = kinds.by_resource(resource)
        message = decoded(kind.message, tree)
        codec.normalize(message)
        objects.default(kind, message)
        return kind, message

    def defaulted(self, resource: str, tree: Tree) -> Tree:
        """Return the manifest with its defaults applied."""
        return codec.to_json(self.read(resource, tree)[1])

    def causes(self, resource: str, tree: Tree) -> list[str]:
        """Return the field errors that validation reports for a new object."""
        return _texts(objects.validate(*self.read(resource, tree)))

    def unsupported(self, resource: str, tree: Tree) -> list[str]:
        """Return an error for each field that is set but that Holdfast does not support."""
        return _texts(objects.unsupported_fields(*self.read(resource, tree)))

    def update(self, resource: str, old: Tree, new: Tree) -> list[str]:
        """Return the field errors that validation reports for an update from `old` to `new`."""
        kind, before = self.read(resource, old)
        _, after = self.read(resource, new)
        snapshot = before.SerializeToString(deterministic=True)
        errors = _texts(objects.validate_update(kind, before, after))
        assert before.SerializeToString(deterministic=True) == snapshot, (
            "validation modified the old object"
        )
        return errors


def _texts(causes: list[Cause]) -> list[str]:
    return [str(cause) for cause in causes]


@pytest.fixture
def validator() -> Validator:
    """Return a validator for manifests."""
    return Validator()


def _meta(name: str = "web", **fields: Any) -> Tree:
    return {"name": name, "namespace": "default", **fields}


@pytest.fixture
def pod() -> Callable[..., Tree]:
    """Return a builder of one-container pods. Its arguments replace fields of the pod spec."""

    def build(**spec: Any) -> Tree:
        return {"metadata": _meta(), "spec": {"containers": [{"name": "c", "image": "i"}], **spec}}

    return build


@pytest.fixture
def container(pod: Callable[..., Tree]) -> Callable[..., Tree]:
    """Return a builder of one-container pods. Its arguments replace fields of the container.

    The pods have an emptyDir volume named "data" for the container to mount.
    """

    def build(**fields: Any) -> Tree:
        volumes = [{"name": "data", "emptyDir": {}}]
        return pod(containers=[{"name": "c", "image": "i", **fields}], volumes=volumes)

    return build


@pytest.fixture
def deployment() -> Callable[..., Tree]:
    """Return a builder of one-container Deployments. Its arguments replace fields of the spec."""

    def build(**spec: Any) -> Tree:
        pod = {"containers": [{"name": "c", "image": "i"}]}
        return {"metadata": _meta(), "spec": workload_spec("web", pod, **spec)}

    return build


@pytest.fixture
def service() -> Callable[..., Tree]:
    """Return a builder of Services on port 80. Its arguments replace fields of the spec."""

    def build(**spec: Any) -> Tree:
        return {"metadata": _meta(), "spec": {"ports": [{"port": 80}], **spec}}

    return build
