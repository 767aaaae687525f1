"""Derivation of the field sets of managedFields entries that are stored without them.

Comparing an object field by field would be a large part of the cost of every write. As long as one
manager has written the object and one has written its status, nothing needs to be compared: the
status manager owns the whole status, and the other manager owns everything else. The API server
then stores only the managers' names, and `fill` derives the field sets when a client reads the
object or another manager writes it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any, Literal

import orjson

from holdfast.api import codec
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.crd.kind import CustomKind
from holdfast.api.errors import ApiError
from holdfast.api.kinds import Kind
from holdfast.api.managedfields import fieldsets, owners
from holdfast.api.managedfields.comparison import MISSING, is_whole, step_to
from holdfast.api.managedfields.shapes import Granularity, MergeShape, shape_of

UNKNOWN_MANAGER = "before-first-apply"
"""The manager named as the owner if several managers wrote an object before fields were tracked."""
BINDING, STATUS = "binding", "status"
"""The names of the subresources whose entries are treated specially."""
CACHED_MAX = 512
CACHED_BYTES_MAX = 8 << 10
"""The size of the largest object whose field set is cached.

Names and UIDs are not part of the cache key, so the pods of one workload share an entry.
"""

OwnedPart = Literal["main", "main without node", "status"]
"""What one manager owns. The main part is all but the status."""

OWNED_METADATA = ("annotations", "finalizers", "generateName", "labels", "ownerReferences")
_JOB_LABELS = [
    prefix + name
    for prefix in ("", "batch.kubernetes.io/")
    for name in ("controller-uid", "job-name")
]
_SERVER_SET: Mapping[str, Sequence[tuple[str, ...]]] = {
    "ingresses.networking.k8s.io": [("spec", "ingressClassName")],
    "jobs.batch": [
        ("spec", "selector"),
        *(("metadata", "labels", name) for name in _JOB_LABELS),
        *(("spec", "template", "metadata", "labels", name) for name in _JOB_LABELS),
    ],
    "namespaces": [("spec", "finalizers")],
    "nodes": [("spec", "podCIDR"), ("spec", "podCIDRs")],
    "persistentvolumeclaims": [("spec", "storageClassName")],
    "pods": [("spec", "priority"), ("spec", "preemptionPolicy")],
    "services": [
        ("spec", name)
        for name in (
            "clusterIP",
            "clusterIPs",
            "healthCheckNodePort",
            "ipFamilies",
            "ipFamilyPolicy",
        )
    ],
}
"""Fields that the server fills in. They get no owner, because otherwise an apply that omits them
would remove them."""
_SERVER_FINALIZERS = frozenset(
    (
        "customresourcecleanup.apiextensions.k8s.io",
        "foregroundDeletion",
        "kubernetes.io/pv-protection",
        "kubernetes.io/pvc-protection",
        "networking.k8s.io/service-cidr-finalizer",
        "orphan",
    )
)
_EMPTY_VALUES: Mapping[str, str | bytes] = {"configmaps": "", "secrets": b""}
"""The placeholder for the `data` values of ConfigMaps and Secrets."""
WHOLE_POD_LISTS = frozenset(
    ("containerStatuses", "ephemeralContainerStatuses", "hostIPs", "initContainerStatuses")
)
"""The lists in a pod's status that are owned as a whole."""
_ADDRESS = re.compile(r"[0-9a-f.:]+")
"""Matches IP addresses, which need no escaping in JSON."""
_POD_IP = rb'"f:podIPs":{".":{},"k:{\"ip\":\"%s\"}"'
"""The start of the FieldsV1 of `status.podIPs` with one address."""
_EMPTY: dict[str, Any] = {}
NO_FIELDS = b"{}"


def fill(message: Any, kind: Kind) -> bool:
    """Give every managedFields entry of an object its fieldsV1, and return whether any lacked it.

    This changes the message, so it must not be one from the cache. An entry that owns no field is
    removed, as in Kubernetes. If several managers wrote the status, the last one owns it.
    """
    metadata = message.metadata
    entries = metadata.managedFields[:]
    if not entries or owners.is_tracked(metadata):
        return False
    owned = {index: fields_of(message, kind, part) for index, part in assign_parts(entries).items()}
    for index in reversed(range(len(entries))):
        raw = owned.get(index, NO_FIELDS)
        if raw == NO_FIELDS:
            del metadata.managedFields[index]
            continue
        entry = entries[index]
        entry.fieldsType, entry.fieldsV1.Raw = "FieldsV1", raw
        if isinstance(kind, CustomKind) and kind.webhook:  # its versions name fields differently
            entry.apiVersion = kind.api_version
    return True


def assign_parts(entries: Sequence[Any]) -> dict[int, OwnedPart]:
    """Return what the entries own, by their index. This renames an owner that is uncertain."""
    main_indexes, status_indexes, bound = [], [], False
    for index, entry in enumerate(entries):
        if (subresource := entry.subresource) == STATUS:
            status_indexes.append(index)
        elif subresource == BINDING:
            bound = True
        else:
            main_indexes.append(index)
    parts: dict[int, OwnedPart] = {}
    if main_indexes:
        index = _latest(entries, main_indexes)
        parts[index] = "main without node" if bound else "main"
        if len(main_indexes) > 1 or entries[index].subresource:
            entries[index].manager = UNKNOWN_MANAGER
            entries[index].ClearField("subresource")
    if status_indexes:
        parts[_latest(entries, status_indexes)] = "status"
    return parts


def fields_of(message: Any, kind: Kind, part: OwnedPart) -> bytes:
    """Return the FieldsV1 of a part of an object."""
    if part == "status":
        return _status_fields(message, kind)
    return _main_fields(message, kind, bound=part == "main without node")


def with_field_sets(message: Any, kind: Kind) -> Any:
    """Return the object with complete managedFields, copying it only if field sets are missing."""
    if not message.metadata.managedFields or owners.is_tracked(message.metadata):
        return message
    copy = type(message)()
    copy.CopyFrom(message)
    fill(copy, kind)
    return copy


def _latest(entries: Any, indexes: list[int]) -> int:
    """Return the one of `indexes` whose entry was written last."""
    if len(indexes) == 1:
        return indexes[0]
    return max(indexes, key=lambda index: (entries[index].time.seconds, index))


def _main_fields(message: Any, kind: Kind, *, bound: bool) -> bytes:
    """Return the FieldsV1 of everything but the status.

    `bound` means that a Binding set the pod's `spec.nodeName`, which is then left out.
    """
    stripped = type(message)()
    stripped.CopyFrom(message)
    clear = stripped.metadata.ClearField
    for name in ("name", "uid", "resourceVersion", "creationTimestamp", "managedFields"):
        clear(name)
    if _has_status(kind) and not isinstance(kind, CustomKind):
        stripped.ClearField(STATUS)
    if bound:
        stripped.spec.ClearField("nodeName")
    # Only the keys matter. Blanking the values also keeps secrets out of the field set cache.
    if kind.resource in _EMPTY_VALUES:
        values = stripped.data
        for key in list(values):
            values[key] = _EMPTY_VALUES[kind.resource]
    elif kind.resource == CRD_RESOURCE:
        for (
            version
        ) in stripped.spec.versions:  # the list has one owner, and schemas can be very large
            version.ClearField("schema")
    data = stripped.SerializeToString()
    return (
        _derive_fields_cached(kind, data)
        if len(data) <= CACHED_BYTES_MAX
        else _derive_fields(kind, data)
    )


def _derive_fields(kind: Kind, data: bytes) -> bytes:
    """Return the FieldsV1 of a serialized object, without status and server-set fields."""
    tree = codec.to_json(kind.message.FromString(data))
    if _has_status(kind):
        tree.pop(STATUS, None)
    metadata = tree["metadata"]
    metadata["finalizers"] = [
        name for name in metadata.get("finalizers", ()) if name not in _SERVER_FINALIZERS
    ]
    for path in _SERVER_SET.get(kind.resource, ()):
        _remove(tree, path)
    tree["metadata"] = {name: metadata[name] for name in OWNED_METADATA if metadata.get(name)}
    return _serialize(tree, kind)


_derive_fields_cached = lru_cache(maxsize=CACHED_MAX)(_derive_fields)


def _remove(tree: dict[str, Any], path: tuple[str, ...]) -> None:
    """Remove a field, and any enclosing objects that become empty as a result."""
    inner = tree.get(path[0])
    if inner and len(path) > 1:
        _remove(inner, path[1:])
    if len(path) == 1 or not inner:
        tree.pop(path[0], None)


def _status_fields(message: Any, kind: Kind) -> bytes:
    if kind.resource == "pods":
        return _pod_status_fields(message.status, kind)
    if isinstance(kind, CustomKind):
        status = orjson.loads(message.json or b"{}").get(STATUS)
    else:
        status = codec.to_json(message.status)
    return _serialize({STATUS: status}, kind) if status else NO_FIELDS


def _pod_status_fields(status: Any, kind: Kind) -> bytes:
    """Return the FieldsV1 of a pod's status, which pods in the same state share but for their IPs.

    Only the presence of a value matters, unless it is the key of a list element. So the values that
    differ between pods are replaced before the cache is consulted.
    """
    stripped = type(status)()
    stripped.CopyFrom(status)
    for field, value in stripped.ListFields():
        if field.name in WHOLE_POD_LISTS:
            del value[:]
            value.add()
    address = blank_addresses(stripped)
    data = stripped.SerializeToString()
    derive = _derive_status_cached if len(data) <= CACHED_BYTES_MAX else _derive_status
    return with_address(derive(kind, data), address)


def blank_addresses(status: Any) -> bytes:
    """Replace the addresses in a pod's status, and return the one that `with_address` needs."""
    if status.hostIP:
        status.hostIP = "-"
    if status.podIP:
        status.podIP = "-"
    addresses = status.podIPs[:]
    if len(addresses) != 1 or not (match := _ADDRESS.fullmatch(addresses[0].ip)):
        return b""
    addresses[0].ip = "-"
    return match[0].encode()


def with_address(fields: bytes, address: bytes) -> bytes:
    """Put the result of `blank_addresses` back into the FieldsV1 of that status."""
    return fields.replace(_POD_IP % b"-", _POD_IP % address) if address else fields


def _derive_status(kind: Kind, data: bytes) -> bytes:
    """Return the FieldsV1 of a serialized status."""
    blank: Any = kind.message()
    status = codec.to_json(blank.status.FromString(data))
    return _serialize({STATUS: status}, kind) if status else NO_FIELDS


_derive_status_cached = lru_cache(maxsize=CACHED_MAX)(_derive_status)


def _has_status(kind: Kind) -> bool:
    return STATUS in kind.subresources


def _serialize(tree: dict[str, Any], kind: Kind) -> bytes:
    fields = added_fields(_blank(kind), tree, shape_of(kind))
    return bytes(memoryview(orjson.dumps(fields or _EMPTY, option=orjson.OPT_SORT_KEYS)))


@lru_cache(maxsize=CACHED_MAX)
def _blank(kind: Kind) -> dict[str, Any]:
    """Return the JSON of an object in which nothing is set."""
    return {**codec.to_json(kind.message()), "metadata": {}}


def added_fields(blank: Any, value: Any, shape: MergeShape) -> dict[str, Any] | None:
    """Return the FieldsV1 tree of the fields that `value` adds to `blank`, or None if it adds none.

    `blank` is the JSON of the same type with nothing set, and `shape` says how the type is merged.
    The result is that of `compare` followed by `fieldsets.serialize`, built in a single pass.
    """
    if not value or is_whole(shape, value):
        return None if blank else _EMPTY
    fields: dict[str, Any] = {fieldsets.ITSELF: _EMPTY} if blank is MISSING else {}
    if shape.unit is Granularity.FIELDS:
        for name, inner in value.items():
            before = blank.get(name, MISSING) if blank else MISSING
            if before is not MISSING and before == inner:
                continue
            if not isinstance(inner, (dict, list)):
                fields["f:" + name] = _EMPTY
            elif (added := added_fields(before, inner, shape.of(name))) is not None:
                fields["f:" + name] = added
        return fields or None
    try:
        for item in value:
            step = step_to(item, shape)
            fields[step] = _EMPTY if step in fields else added_fields(MISSING, item, shape.element)
    except ApiError:  # elements without a key cannot be told apart, so the list has one owner
        return _EMPTY
    return fields
