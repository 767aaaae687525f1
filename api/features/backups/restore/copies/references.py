"""Replaces the references to a namespace in an object by references to its copy.

The bare name is replaced only where it is known to mean a namespace, because a database, a user or
a label often has the same name.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Mapping
from typing import Any

from holdfast.api.bulk.batching import BulkKey
from holdfast.api.features.backups.restore.objects import (
    JsonObject,
    annotation,
    group_kind,
    label,
    value_at,
)
from holdfast.api.features.backups.restore.rewriting import discard
from holdfast.api.features.federation import placements
from holdfast.api.objects import applysets, dns_service, labels

_NAME_LABEL = "kubernetes.io/metadata.name"
_CLUSTER_SERVICES = (("default", "kubernetes"), dns_service.KEY)
"""The Services that belong to the cluster, and have no counterpart in a copy."""
_NAMESPACE_FIELD = re.compile(rf"(?i)(namespace(s|_?name|override)?|^matchNames|^{_NAME_LABEL})$")
_NAMESPACE_PREFIX = re.compile(
    r"""(?i)(system:serviceaccounts?:|/namespaces/|-namespace +|namespaces?["']? *[:=] *["']?)\Z"""
)
_DNS_SUFFIX = re.compile(r"\.svc(?![\w-])")
_HOST_PREFIX = re.compile(r"(/{0,2})(?<![\w.-])([\w.-]+)\.\Z")
_FURTHER_LABEL = re.compile(r"\.\w")
_CONTEXT_CHARACTERS = 256
"""How much of the text before a name decides what it means. A DNS name fits into it."""
_IDENTIFIERS = frozenset(
    ("name", "key", "image", "path", "subPath", "secretName", "claimName", "serviceAccountName")
)
"""The fields whose values can look like SERVICE.NAMESPACE, but name something else."""
_LABEL_SETS = ("labels", "matchLabels", "selector", "nodeSelector")


class NamespaceRenamer:
    """Rewrites the objects of one namespace, which are `objects` in the backup."""

    def __init__(self, original: str, copy: str, objects: Mapping[BulkKey, JsonObject]) -> None:
        self.original = original
        self.copy = copy
        self._word = re.compile(rf"(?<![\w-]){re.escape(original)}(?![\w-])")
        self._services = {
            name.strip().rpartition(".")[2]
            for key, tree in objects.items()
            if key.resource == "services"
            for name in (key.name, *annotation(tree, dns_service.ALIASES_ANNOTATION).split(","))
        } - {""}
        self._applyset_ids = {
            old_id: applysets.id_of(key.name, copy, *reversed(group_kind(tree)))
            for key, tree in objects.items()
            if (old_id := label(tree, applysets.ID))
        }

    def rewrite(self, resource: str, tree: JsonObject) -> list[str]:
        """Change an object in place, and return the paths of the changed fields."""
        annotations = value_at(tree, "metadata", "annotations") or {}
        applied = annotations.pop(labels.LAST_APPLIED, None)
        paths = self._rewrite_fields(resource, tree)
        try:
            manifest = json.loads(applied)
            if self._rewrite_fields(resource, manifest):
                applied = json.dumps(manifest, separators=(",", ":")) + "\n"
                paths.append("the last applied configuration")
        except (ValueError, TypeError, AttributeError, LookupError, RecursionError):
            return paths  # It is missing or no manifest, and the next apply writes a new one.
        annotations[labels.LAST_APPLIED] = applied
        return paths

    def rewrite_values(self, node: Any, field: str = "", path: str = "") -> list[str]:
        """Change any JSON value in place, and return the paths of the changed strings."""
        children: list[tuple[Any, str, str]] = []
        if isinstance(node, dict):
            children = [(name, _meaning(node, name, field), f"{path}.{name}") for name in node]
        elif isinstance(node, list):
            children = [
                (index, _item_meaning(node, index, field), f"{path}[{index}]")
                for index in range(len(node))
            ]
        paths = []
        for key, meaning, child_path in children:
            value = node[key]
            if not isinstance(value, str):
                paths += self.rewrite_values(value, meaning, child_path)
            elif field not in _LABEL_SETS or meaning == _NAME_LABEL:
                node[key] = self._text(value, meaning)
                if node[key] != value:
                    paths.append(child_path.removeprefix("."))
        return paths

    def _rewrite_fields(self, resource: str, tree: JsonObject) -> list[str]:
        paths = [*self.rewrite_values(tree), *self._rewrite_membership(tree["metadata"])]
        for name, text in secret_texts(resource, tree).items():
            if (changed := self._text(text, f"data.{name}")) != text:
                tree["data"][name] = base64.b64encode(changed.encode()).decode()
                paths.append(f"data.{name}")
        if resource == "ingresses.networking.k8s.io":  # Its annotations say NAMESPACE/SECRET.
            annotations = tree["metadata"].get("annotations") or {}
            for name, text in annotations.items():
                if name.endswith("secret") and text.startswith(f"{self.original}/"):
                    annotations[name] = self.copy + text.removeprefix(self.original)
                    paths.append(f"metadata.annotations.{name}")
        return paths

    def _rewrite_membership(self, metadata: JsonObject) -> list[str]:
        """Move an object to the copy of its ApplySet, and release it from owners elsewhere."""
        current = metadata.get("labels") or {}
        before = dict(current)
        discard(current, placements.PLACED_FROM, placements.REVISION)
        for name in (applysets.ID, applysets.PART_OF):
            if new_id := self._applyset_ids.get(current.pop(name, "")):
                current[name] = new_id
        discard(metadata.get("annotations"), applysets.NAMESPACES)
        return [f"metadata.labels.{name}" for name in before if before[name] != current.get(name)]

    def _text(self, text: str, field: str) -> str:
        if self.original not in text:
            return text
        if _NAMESPACE_FIELD.search(field):
            text = ",".join(
                item.replace(self.original, self.copy) if item.strip() == self.original else item
                for item in text.split(",")
            )
        if field in _IDENTIFIERS:
            return text
        return self._word.sub(lambda word: self.copy if self._is_reference(word) else word[0], text)

    def _is_reference(self, word: re.Match[str]) -> bool:
        """Return whether an occurrence of the original's name in a text means the namespace."""
        before = word.string[max(0, word.start() - _CONTEXT_CHARACTERS) : word.start()]
        host = _HOST_PREFIX.search(before)
        service = host[2].rpartition(".")[2] if host else ""
        if (self.original, service) in _CLUSTER_SERVICES:
            return False
        if _DNS_SUFFIX.match(word.string, word.end()):
            return True
        if _FURTHER_LABEL.match(word.string, word.end()):
            return False
        if host:  # One slash precedes a file's name, and two precede a URL's host.
            return host[1] != "/" and service.lstrip("-") in self._services
        return bool(_NAMESPACE_PREFIX.search(before))


def secret_texts(resource: str, tree: JsonObject) -> dict[str, str]:
    """Return the values of a Secret that are text, by key. Other objects have none."""
    if resource != "secrets":
        return {}
    texts = {}
    for name, value in (tree.get("data") or {}).items():
        try:
            text = base64.b64decode(value or "").decode()
        except ValueError:
            continue
        if "\0" not in text:
            texts[name] = text
    return texts


def _meaning(node: JsonObject, field: str, parent: str) -> str:
    """Return the name that says what a field holds, such as that of its environment variable."""
    if parent in ("data", "stringData", "subjects"):
        return f"{parent}.{field}"
    if field == "value":
        return f"env.{node.get('name')}"
    return _NAME_LABEL if field == "values" and node.get("key") == _NAME_LABEL else field


def _item_meaning(items: list[Any], index: int, field: str) -> str:
    """Return the name that says what a list's item holds, which for an argument is its flag."""
    previous = items[index - 1] if index else None
    return previous if isinstance(previous, str) and previous.startswith("--") else field
