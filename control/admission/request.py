"""An API request as admission policies and webhooks see it, in the version that they match.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from holdfast.api import codec
from holdfast.api.crd.kind import CustomKind
from holdfast.api.identity import Identity
from holdfast.api.kinds import Kind
from holdfast.api.kinds.kind import split_version
from holdfast.api.kinds.table import conversion

Tree = dict[str, Any]
Operation = Literal["CREATE", "UPDATE", "DELETE", "CONNECT"]
SUBRESOURCE_KINDS = {
    "attach": ("", "v1", "PodAttachOptions"),
    "binding": ("", "v1", "Binding"),
    "eviction": ("policy", "v1", "Eviction"),
    "exec": ("", "v1", "PodExecOptions"),
    "portforward": ("", "v1", "PodPortForwardOptions"),
    "scale": ("autoscaling", "v1", "Scale"),
}
"""The group, version and kind of each subresource whose body is a different kind."""


@dataclass(frozen=True, slots=True)
class AdmissionAttributes:
    """The attributes of a request under admission. Objects are JSON trees."""

    operation: Operation
    kind: Kind
    subresource: str
    namespace: str
    name: str
    new: Tree | None
    """The object after the write, or None if there is none."""
    old: Tree | None
    """The object before the write, or None if there is none."""
    caller: Identity
    dry_run: bool = False
    namespace_object: Tree | None = None
    """The object's Namespace, or None if it is cluster-scoped.

    As in Kubernetes, a Namespace counts as being in itself.
    """
    version: str = ""
    """The API version of `new` and `old`, or "" for the kind's own."""
    options: Tree = field(default_factory=dict)
    """The request's options, such as those of CreateOptions."""

    @property
    def display_name(self) -> str:
        """The object as error messages name it, such as `deployments.apps "web"`."""
        return f'{self.kind.resource} "{self.name}"'

    @property
    def label_sets(self) -> list[Mapping[str, str]]:
        """The labels of the new and the old object, for those that exist."""
        trees = [tree for tree in (self.new, self.old) if tree is not None]
        return [(tree.get("metadata") or {}).get("labels") or {} for tree in trees]

    @property
    def namespace_labels(self) -> Mapping[str, str] | None:
        """The labels for namespace selectors, or None if such selectors do not apply."""
        if self.kind.resource == "namespaces":
            return self.label_sets[0]
        if self.namespace_object is None:
            return None
        return (self.namespace_object.get("metadata") or {}).get("labels") or {}

    def in_version(self, version: str) -> AdmissionAttributes:
        """Return the request with its objects converted to another API version."""
        if version in (self.version or self.kind.version, "") or self.subresource == "scale":
            return self
        new, old = (
            None if tree is None else to_version(tree, self.kind, version)
            for tree in (self.new, self.old)
        )
        return replace(self, new=new, old=old, version=version)

    def to_admission_request(self) -> Tree:
        """Return the JSON of an AdmissionRequest, without the objects."""
        options = {
            "apiVersion": "meta.k8s.io/v1",
            "kind": f"{self.operation.capitalize()}Options",
            **self.options,
        }
        tree: Tree = {
            "kind": self._kind(self.version),
            "resource": self._resource(self.version),
            "requestKind": self._kind(""),
            "requestResource": self._resource(""),
            "operation": str(self.operation),
            "userInfo": self.caller.to_user_info(),
            "dryRun": self.dry_run,
            "options": None if self.operation == "CONNECT" else options,
        }
        if self.subresource:
            tree["subResource"] = tree["requestSubResource"] = self.subresource
        if self.name:
            tree["name"] = self.name
        if self.namespace:
            tree["namespace"] = self.namespace
        return tree

    def _kind(self, version: str) -> Tree:
        """Return the request's group, version and kind, which some subresources override."""
        if self.subresource in SUBRESOURCE_KINDS:
            group, version, kind = SUBRESOURCE_KINDS[self.subresource]
            return {"group": group, "version": version, "kind": kind}
        version = version or self.kind.version
        return {"group": self.kind.group, "version": version, "kind": self.kind.kind}

    def _resource(self, version: str) -> Tree:
        version = version or self.kind.version
        return {"group": self.kind.group, "version": version, "resource": self.kind.plural}


def other_versions(kind: Kind) -> Iterable[str]:
    """Return the kind's other served versions."""
    if isinstance(kind, CustomKind):
        return (version for version in kind.served_versions if version != kind.version)
    return kind.older


def to_version(tree: Tree, kind: Kind, version: str) -> Tree:
    """Convert an object from the kind's own version to `version`.

    A custom resource that needs a conversion webhook is returned unconverted.
    """
    if isinstance(kind, CustomKind) and kind.webhook:
        return tree
    if isinstance(kind, CustomKind):
        return {**tree, "apiVersion": f"{kind.group}/{version}"}
    return conversion(kind, *split_version(version, kind.group)).from_stored(tree)


def from_version(tree: Tree, kind: Kind, version: str) -> Tree:
    """Convert an object from `version` back to the kind's own version."""
    if isinstance(kind, CustomKind):
        return {**tree, "apiVersion": kind.api_version}
    message, _ = conversion(kind, *split_version(version, kind.group)).to_stored(tree)
    return codec.to_json(message, kind)
