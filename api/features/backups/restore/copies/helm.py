"""Reads and writes Helm's release records, and the manifests in them.

A record is a Secret or ConfigMap whose key "release" holds JSON, compressed with gzip and encoded
in base64. `helm uninstall`, `upgrade` and `rollback` act on whatever its manifests name.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import json
import re
import zlib
from collections.abc import Callable, Iterator

import yaml

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.features.backups.restore.objects import JsonObject, label, value_at

RELEASE_BYTES_MAX = 64 << 20
"""The largest release that is decompressed."""
MALFORMED = (
    *(ValueError, TypeError, LookupError, AttributeError, RecursionError),
    *(ApiError, zlib.error, yaml.YAMLError),
)
"""What working on a record can raise. No server has validated the manifests of a failed release."""
_GZIP_MAGIC = b"\x1f\x8b"
_GZIP_WBITS = 31
_SEPARATOR = re.compile(r"^---", re.MULTILINE)
_SOURCE = re.compile(r"^# Source: .*\n", re.MULTILINE)


def is_record(resource: str, tree: JsonObject) -> bool:
    """Return whether an object is one revision of a Helm release."""
    return (
        resource in ("secrets", "configmaps")
        and label(tree, "owner") == "helm"
        and value_at(tree, "data", "release") is not None
    )


def read_release(resource: str, record: JsonObject) -> JsonObject:
    """Return the release in a record."""
    data = base64.b64decode(record["data"]["release"])
    if resource == "secrets":
        data = base64.b64decode(data)
    if data.startswith(_GZIP_MAGIC):  # A larger release is cut off, and is then not JSON.
        data = zlib.decompressobj(_GZIP_WBITS).decompress(data, RELEASE_BYTES_MAX)
    release: JsonObject = json.loads(data)
    return release


def write_release(resource: str, record: JsonObject, release: JsonObject) -> None:
    """Replace the release in a record."""
    text = json.dumps(release, separators=(",", ":"))
    data = base64.b64encode(zlib.compress(text.encode(), zlib.Z_BEST_COMPRESSION, _GZIP_WBITS))
    record["data"]["release"] = (base64.b64encode(data) if resource == "secrets" else data).decode()


def filter_manifest(manifest: str, adopt: Callable[[JsonObject], bool]) -> str:
    """Return a manifest of the objects that `adopt` accepts. It may change them in place."""
    return "".join(
        f"---\n{''.join(_SOURCE.findall(document)[:1])}{codec.dump_yaml(tree)}"
        for document in _SEPARATOR.split(manifest)
        for parsed in _parse(document)
        for tree in _flatten(parsed.tree)
        if adopt(tree)
    )


def _parse(document: str) -> list[codec.Document]:
    try:
        return codec.load_yaml(document)
    except ApiError:  # Many charts repeat a key, and Helm takes its last value.
        codec.check_yaml_limits(document.encode())
        root = yaml.compose(document, yaml.CSafeLoader)
        if root is None:
            raise
        _drop_repeated_keys(root)
        return codec.load_yaml(yaml.serialize(root))


def _drop_repeated_keys(node: yaml.Node) -> None:
    if isinstance(node, yaml.MappingNode):
        node.value = list({key.value: (key, value) for key, value in node.value}.values())
        for _, value in node.value:
            _drop_repeated_keys(value)
    elif isinstance(node, yaml.SequenceNode):
        for item in node.value:
            _drop_repeated_keys(item)


def _flatten(tree: JsonObject) -> Iterator[JsonObject]:
    if "items" in tree and tree["kind"].endswith("List"):
        for item in tree["items"] or ():
            yield from _flatten(item)
    elif tree:
        yield tree
