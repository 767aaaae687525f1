"""Parse the YAML of Compose files, and merge the documents for override files and `extends`.

Compose reads YAML differently from Kubernetes: `yes` and `no` are text, a merge key may come last,
and the tags `!reset` and `!override` remove a value of an earlier file. The limits on size, depth
and alias expansion are those of manifests.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import copy
import json
import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

import yaml

from holdfast.api.values import text_input, yaml_limits, yaml_scalars
from holdfast.applications.compose import anchors
from holdfast.applications.compose.errors import invalid, located
from holdfast.system.network.ip_families import ALL_ADDRESSES
from holdfast.system.structures.sized_caches import sized_cache

DEPTH_MAX = 64
"""The limit on nesting with aliases expanded, which also ends an alias that contains itself."""
VALUES_MAX = 200_000

KeyPath = tuple[str, ...]

_REPLACED = {("command",), ("entrypoint",), ("healthcheck", "test")}
_IDENTITIES: dict[KeyPath, Callable[[Any], Any]] = {
    ("volumes",): lambda mount: mount["target"],
    ("devices",): lambda device: device.get("target"),
    ("env_file",): lambda entry: entry["path"],
    ("secrets",): lambda mount: mount.get("target", f"/run/secrets/{mount['source']}"),
    ("configs",): lambda mount: mount.get("target", f"/{mount['source']}"),
    ("ports",): lambda port: (
        port.get("host_ip") or ALL_ADDRESSES,
        port.get("published", ""),
        port["target"],
        port["protocol"],
    ),
}


@dataclass(slots=True)
class ComposeDocument:
    """One YAML document of a Compose file."""

    tree: dict[str, Any] = field(default_factory=dict)
    resets: list[KeyPath] = field(default_factory=list)
    """The keys whose earlier values are discarded before this document is merged."""


class _NodeLoader(yaml.CSafeLoader):
    """Gives text without a tag one of its own, so that an explicit `!!str` can be recognized."""

    DEFAULT_SCALAR_TAG = "tag:yaml.org,2002:plain"  # type: ignore[misc]  # final only in stubs


@sized_cache(4)  # A command reads a file for the project's name, and again for its services.
def parse(data: bytes) -> list[ComposeDocument]:
    """Return a file's documents, which you must not modify. Raises ApiError for invalid YAML."""
    text = anchors.simplify(text_input.decode_text(data))
    yaml_limits.check_yaml_limits(text.encode())
    try:
        nodes = list(yaml.compose_all(text, Loader=_NodeLoader))
    except yaml.MarkedYAMLError as error:
        line = error.problem_mark.line if error.problem_mark else 0
        source_line = "".join(text.split("\n")[line : line + 1])
        reason = " ".join(filter(None, (error.problem, error.context)))
        if source_line.lstrip(" ").startswith("\t"):
            reason = "YAML does not allow tabs in the indentation: use spaces"
        elif "\u00a0" in "".join(text.split("\n")[max(0, line - 1) : line + 1]):
            reason = "this line or the one before has a no-break space: use ordinary spaces"
        raise invalid(f"line {line + 1}", reason) from None
    except yaml.reader.ReaderError as error:
        raise invalid("", str(error.reason)) from None
    documents = []
    for node in nodes:
        builder = _TreeBuilder()
        tree = builder.value(node, ())
        if isinstance(tree, dict):
            documents.append(ComposeDocument(tree, builder.resets))
        elif tree is not None:
            raise invalid(_line(node), "the top level must be a mapping with the key services")
    if not documents:
        raise invalid("", "the file is empty")
    return documents


class _TreeBuilder:
    """Builds plain values from YAML nodes, with a copy for each alias."""

    def __init__(self) -> None:
        self.resets: list[KeyPath] = []
        self._count = 0

    def value(self, node: yaml.Node, path: KeyPath) -> Any:
        self._count += 1
        if len(path) > DEPTH_MAX or self._count > VALUES_MAX:
            raise invalid(_line(node), "this value contains itself, or is too deep or too large")
        if not node.tag.startswith("tag:yaml.org,2002:") and node.tag != "!override":
            raise invalid(_line(node), f"the tag {node.tag} is not supported here")
        if isinstance(node, yaml.SequenceNode):
            return [self.value(item, (*path, "[]")) for item in node.value if item.tag != "!reset"]
        if isinstance(node, yaml.ScalarNode):
            return _scalar(node)
        mapping = {}
        for key, child in self._entries(node, 0).items():
            if child.tag in ("!reset", "!override"):
                self.resets.append((*path, key))
            if child.tag != "!reset":
                mapping[key] = self.value(child, (*path, key))
        return mapping

    def _entries(self, node: yaml.Node, depth: int) -> dict[str, yaml.Node]:
        """Return the entries of a mapping, including those of its merge keys."""
        self._count += 1
        if not isinstance(node, yaml.MappingNode):
            raise invalid(_line(node), "<< merges only mappings")
        if depth > DEPTH_MAX or self._count > VALUES_MAX:
            raise invalid(_line(node), "this mapping merges itself")
        entries: dict[str, yaml.Node] = {}
        inherited: dict[str, yaml.Node] = {}
        for key, child in node.value:
            if not isinstance(key, yaml.ScalarNode):
                raise invalid(_line(key), "a key must be text: quote it")
            if key.tag.endswith(":merge"):
                for source in child.value if isinstance(child, yaml.SequenceNode) else [child]:
                    inherited = self._entries(source, depth + 1) | inherited
            elif key.value in entries:
                raise invalid(_line(key), f'the key "{key.value}" is set twice')
            else:
                entries[key.value] = child
        return inherited | entries


def _scalar(node: yaml.ScalarNode) -> Any:
    text: str = node.value
    if node.tag.endswith(":binary"):
        with located(_line(node)):
            return base64.b64decode(text).decode()
    value = text if node.style or node.tag.endswith(":str") else yaml_scalars.resolve(text)
    if isinstance(value, bool) and text.lower() not in ("true", "false"):
        return text
    return text if isinstance(value, float) and not math.isfinite(value) else value


def _line(node: yaml.Node) -> str:
    return f"line {node.start_mark.line + 1}"


def merge(base: Any, override: Any, path: KeyPath = ()) -> Any:
    """Return `override` merged into `base`. `path` is where both are in their documents.

    Both are in long form. Mappings are merged by key, and lists are appended to, except that an
    entry replaces an earlier one with the same identity, as in compose-go's package `override`.
    Neither is changed, but the result shares values with `base`.
    """
    in_service = path[2:] if path[:1] == ("services",) else ()
    is_variable = path[-2:-1] in (("environment",), ("args",)) and len(in_service) > 1
    if in_service in _REPLACED or is_variable:
        return copy.deepcopy(override)
    if isinstance(override, dict):
        merged = dict(base) if isinstance(base, dict) else {}
        if in_service == ("logging",) and _changes_driver(merged, override):
            merged = {}
        for key, value in override.items():
            merged[key] = merge(merged.get(key), value, (*path, key))
        return merged
    if isinstance(override, list):
        identity = _IDENTITIES.get(in_service, _as_text)
        entries = [*base, *override] if isinstance(base, list) else override
        if in_service in (("post_start",), ("pre_stop",)):
            return copy.deepcopy(entries)
        return copy.deepcopy(list({identity(entry): entry for entry in entries}.values()))
    return base if override is None else override


def without(tree: dict[str, Any], paths: Iterable[KeyPath]) -> dict[str, Any]:
    """Return a copy of a tree without the values at `paths`."""
    tree = copy.deepcopy(tree)
    for path in paths:
        parent: Any = tree
        for key in path[:-1]:
            parent = parent.get(key) if isinstance(parent, dict) else None
        if isinstance(parent, dict) and path:
            parent.pop(path[-1], None)
    return tree


def _as_text(entry: Any) -> Any:
    return json.dumps(entry, sort_keys=True)


def _changes_driver(base: dict[str, Any], override: dict[str, Any]) -> bool:
    return "driver" in base and "driver" in override and base["driver"] != override["driver"]
