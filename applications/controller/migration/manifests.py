"""One state of an old application: its objects, and what its last deploy described of them.

The difference between the two is what users and `holdfast app` have changed since.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator
from functools import cached_property
from typing import TYPE_CHECKING, TypeVar

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.objects import applysets, rollouts, stable_addresses
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.applications.compiler import CompileFacts, compile_application
from holdfast.applications.controller.migration.stored_plans import DAMAGE
from holdfast.applications.model import names, objects
from holdfast.applications.model.records import RecordedObject

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.applications.model.changes import LiveTrees
    from holdfast.applications.model.descriptions import Description
    from holdfast.applications.model.merge import Tree

DESCRIBED = "holdfast.dev/described"
"""On an object of a project: its manifest, without the edits that `LAST_APPLIED` has."""
FAILURE = "holdfast.dev/release-failure"
BUILT_AS = "compose.holdfast.dev/built-as"
"""On a workload: SERVICE=IMAGE for each built image and the name that it stands for."""
PROCFILE = "compose.holdfast.dev/procfile"
"""On the web Deployment of a site: the command of each process type, as JSON."""
BACKUP = "compose.holdfast.dev/backup"

_Message = TypeVar("_Message", bound="Message")


class ReleasedObjects:
    """The objects of an application after one of its releases."""

    def __init__(self, namespace: str, name: str, live: LiveTrees) -> None:
        self.namespace = namespace
        self.name = name
        self.live = live

    @cached_property
    def manifests(self) -> dict[names.ObjectName, Tree]:
        """The objects as they were described. One without a record of that is taken as it is."""
        return {key: _manifest_of(tree) for key, tree in self.live.items()}

    @cached_property
    def copied_from(self) -> str:
        """The namespace of the original if the application is a copy, or else ""."""
        marks = (objects.annotations_of(each).get(names.COPIED_FROM) for each in self.live.values())
        return next(filter(None, marks), "")

    def described(self, kind: type[_Message], name: str) -> _Message | None:
        """Return the manifest of an object, or None."""
        tree = self.manifests.get((kind.DESCRIPTOR.name, name))
        return None if tree is None else codec.from_json(kind, tree)[0]

    def all_described(self, kind: type[_Message]) -> Iterator[_Message]:
        """Yield the manifests of a kind, by name."""
        for key in sorted(self.manifests):
            if key[0] == kind.DESCRIPTOR.name:
                yield codec.from_json(kind, self.manifests[key])[0]

    def edited(self, kind: type[_Message], name: str) -> _Message | None:
        """Return an object with its edits, or None."""
        tree = self.live.get((kind.DESCRIPTOR.name, name))
        return None if tree is None else codec.from_json(kind, tree)[0]

    def described_data(self, secret: str) -> dict[str, bytes]:
        """Return the data that a deploy has given to a Secret, which has none if a user made it."""
        tree = self.live.get(("Secret", secret))
        return data_of(tree and _recorded(tree, LAST_APPLIED))

    def compile(self, description: Description) -> dict[names.ObjectName, RecordedObject]:
        """Return the objects that a release would make of a description. Raises ValueError."""
        annotations = map(objects.annotations_of, self.live.values())
        ingresses = (tree for key, tree in self.manifests.items() if key[0] == "Ingress")
        facts = CompileFacts(
            self.namespace,
            ingress_class=next((t["spec"].get("ingressClassName", "") for t in ingresses), ""),
            copied_from=self.copied_from,
            has_machine_ports=False,
            rolls_back=any(rollouts.PROGRESS_DEADLINE in each for each in annotations),
        ).with_live({key: objects.message_of(tree) for key, tree in self.live.items()})
        compiled = compile_application(description, facts)
        if compiled.errors:
            raise ValueError(compiled.errors[0])
        return {
            key: RecordedObject(objects.tree_of(message), compiled.services.get(key, ""))
            for key, message in compiled.objects.items()
        }


def data_of(source: Tree | None) -> dict[str, bytes]:
    """Return the contents of a Secret or a ConfigMap."""
    if not source:
        return {}
    is_secret = source["kind"] == "Secret"
    texts = {} if is_secret else source.get("data", {})
    encoded = source.get("data" if is_secret else "binaryData", {})
    return {key: text.encode() for key, text in texts.items()} | {
        key: base64.b64decode(text) for key, text in encoded.items()
    }


def is_described(tree: Tree) -> bool:
    """Return whether a deploy of 0.4.0 has recorded an object's manifest."""
    return DESCRIBED in objects.annotations_of(tree)


def modernized(tree: Tree) -> Tree:
    """Return an object without the marks that nothing reads any more, and with a stable address.

    None of this concerns a pod template.
    """
    tree = objects.annotated(tree, dict.fromkeys((DESCRIBED, FAILURE)))
    labels = tree["metadata"].get("labels", {})
    if names.PROJECT_LABEL not in labels:
        return tree
    if labels.get(applysets.PART_OF):
        labels = {key: value for key, value in labels.items() if key != applysets.PART_OF}
        tree = tree | {"metadata": tree["metadata"] | {"labels": labels}}
    if _is_name(tree) and stable_addresses.ANNOTATION not in objects.annotations_of(tree):
        tree = objects.annotated(tree, {stable_addresses.ANNOTATION: "true"})
    return tree


def _is_name(tree: Tree) -> bool:
    """Return whether an object is the Service of a name, and no edit keeps it from an address."""
    spec = tree["spec"] if tree["kind"] == "Service" else {}
    is_plain = spec.get("sessionAffinity") != "ClientIP"
    is_plain = is_plain and spec.get("internalTrafficPolicy") != "Local"
    return bool(spec.get("clusterIP") == "None" and spec.get("selector") and is_plain)


def _manifest_of(tree: Tree) -> Tree:
    manifest = _recorded(tree, DESCRIBED) or _recorded(tree, LAST_APPLIED) or tree
    return modernized(objects.without_bookkeeping(manifest))


def _recorded(tree: Tree, annotation: str) -> Tree | None:
    try:
        manifest = objects.normalized(json.loads(objects.annotations_of(tree)[annotation]))
        is_own = (manifest["kind"], manifest["metadata"]["name"]) == (
            tree["kind"],
            tree["metadata"]["name"],
        )
    except (*DAMAGE, ApiError):
        return None
    return manifest if is_own else None
