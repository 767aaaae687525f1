"""Encoding of protobuf messages as JSON, with a function compiled for each message type.

The function's source is generated from the descriptor and its field rules as straight-line code. It
is compiled on first use, because compiling takes about a millisecond and a program uses few of the
types. The output matches Kubernetes', and a tree shares no data with its message. When only the
text is needed, the JSON of parts that many objects share is cached by their serialized bytes.

Reading a field of a message is slow even if it is unset, so the functions of types with many fields
list the set ones in one call, and then look each field up in that list.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import keyword
from collections.abc import Callable
from functools import cache, lru_cache, partial
from typing import TYPE_CHECKING, Any, NamedTuple

import orjson
from google.protobuf.descriptor import Descriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from holdfast.api.codec.fields import ALTERNATIVES, Cardinality, FieldRules, JsonForm, fields_of
from holdfast.api.codec.special_types import FORMS, number

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind

CACHED_TYPES = frozenset(
    (
        "Container",
        "ContainerState",
        "ManagedFieldsEntry",
        "OwnerReference",
        "PodCondition",
        "PodSpec",
        "Toleration",
        "Volume",
    )
)
"""Types whose JSON is cached, because they repeat across a workload's pods and a pod's versions.

None may be the type of a field that is omitted when empty, because cached text is not compared.
"""
CACHED_MAX = 256
"""The number of cached texts per type."""
CACHED_BYTES_MAX = 4 << 10
"""The size of the largest message whose text is cached."""
LISTED_FIELDS_MIN = 9
"""From this number of fields, listing the set ones is typically faster than reading each."""


def to_json(message: Message, kind: Kind | None = None) -> dict[str, Any]:
    """Return a message as a JSON tree of plain dicts, lists and scalars.

    If `kind` is given, the tree starts with apiVersion and kind. Fields follow the schema's order,
    and map keys are sorted.
    """
    return _tree(message, kind, _TREES)


def to_json_bytes(message: Message, kind: Kind | None = None) -> bytes:
    """Return a message as compact UTF-8 JSON, with the same content as `to_json`."""
    return dump_json(_tree(message, kind, _TEXTS))


def dump_json(tree: Any) -> bytes:
    """Return a tree as JSON that is cheap to keep. orjson's own buffer takes at least 4 KiB."""
    return bytes(memoryview(orjson.dumps(tree)))


def _tree(message: Message, kind: Kind | None, scope: dict[str, Any]) -> dict[str, Any]:
    tree: dict[str, Any] = scope[_declare(message.DESCRIPTOR)](message)
    if kind is None:
        return tree
    return {"apiVersion": kind.api_version, "kind": kind.kind, **tree}


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode("ascii")


# The globals of the compiled functions, with one entry per message type. The functions call each
# other by name, so a name can start out as a stub that compiles the real function.
_TREES: dict[str, Any] = {"base64_text": _base64, "number": number}
_TEXTS = dict(_TREES)  # the same functions, except that cached types return finished text


@cache  # one entry per message type
def _declare(descriptor: Any) -> str:
    """Declare the encoder for a message type in both scopes, and return its name.

    The encoder compiles itself on its first call.
    """
    name = f"json_of_{descriptor.full_name}".replace(".", "_")
    special = FORMS.get(descriptor.full_name)
    write = special.write if special else _OTHER.get(descriptor.full_name)
    for scope in (_TREES, _TEXTS):
        scope[name] = write or partial(_compile_first, scope)
    return name


def _compile_first(scope: dict[str, Any], message: Any) -> Any:
    descriptor, compiled = message.DESCRIPTOR, dict[str, Any]()
    # exec is safe here, because the source is generated from our own schema.
    exec(_source(descriptor), scope, compiled)  # noqa: S102
    name, write = compiled.popitem()
    if scope is _TEXTS and descriptor.name == "PodSpec":
        write = _with_pod_spec_cache(write, type(message))
    elif scope is _TEXTS and descriptor.name in CACHED_TYPES:
        write = _with_cache(write, type(message))
    scope[name] = write
    return write(message)


def _with_cache(write: Callable[[Any], Any], message_type: type[Message]) -> Callable[[Any], Any]:
    @lru_cache(maxsize=CACHED_MAX)
    def text(data: bytes) -> orjson.Fragment:
        return orjson.Fragment(dump_json(write(message_type.FromString(data))))

    def cached(message: Message) -> Any:
        data = message.SerializeToString()
        return text(data) if len(data) <= CACHED_BYTES_MAX else write(message)

    return cached


def _with_pod_spec_cache(
    write: Callable[[Any], Any], message_type: type[Any]
) -> Callable[[Any], Any]:
    """Like `_with_cache`, but specs that differ only in their node share an entry."""

    @lru_cache(maxsize=CACHED_MAX)
    def tree(data: bytes) -> Any:
        return write(message_type.FromString(data))

    def cached(spec: Any) -> Any:
        node, shared = spec.nodeName, spec
        if node:
            shared = message_type()
            shared.CopyFrom(spec)
            shared.nodeName = "-"  # keeps the field's position
        data = shared.SerializeToString()
        if len(data) > CACHED_BYTES_MAX:
            return write(spec)
        return {**tree(data), "nodeName": node} if node else tree(data)

    return cached


def _alternatives(message: Any) -> Any:
    """Encode a union such as JSONSchemaPropsOrBool."""
    for field, value in reversed(message.ListFields()):
        if field.name == "jSONSchemas":
            return [to_json(item) for item in value]
        if field.name == "property":
            return list(value)
        if field.name == "schema":
            return to_json(value)
    return bool(message.allows) if hasattr(message, "allows") else None


def _custom(message: Any) -> dict[str, Any]:
    """Encode a custom resource."""
    rest = orjson.loads(message.json) if message.json else {}
    return {"metadata": to_json(message.metadata), **rest}


_OTHER: dict[str, Callable[[Any], Any]] = {
    **dict.fromkeys(ALTERNATIVES, _alternatives),
    "holdfast.api.meta.v1.CustomObject": _custom,
}
"""The encoders of types whose JSON is composed from that of other messages."""


def _source(descriptor: Descriptor) -> str:
    lines = [f"def {_declare(descriptor)}(m):", "    out = {}"]
    lines += ["    " + line for line in _lines(descriptor, "m")]
    return "\n".join([*lines, "    return out"])


def _lines(descriptor: Descriptor, owner: str) -> list[str]:
    """Return statements that write the fields of the message in the variable `owner` to `out`."""
    fields = fields_of(descriptor)
    is_listed = len(fields) >= LISTED_FIELDS_MIN
    list_fields = f"set_{owner} = dict({owner}.ListFields())"
    lines = [list_fields if is_listed else f"has_{owner} = {owner}.HasField"]
    for field in fields:
        if field.inline and field.message is not None:
            inner = f"{owner}_{field.name}"
            lines += [f"{inner} = {_get(owner, field)}", *_lines(field.message, inner)]
            continue
        access = _access(owner, field, is_listed=is_listed)
        if field.many is not Cardinality.ONE:
            lines += _repeated_statements(access, field)
        elif field.message is not None and not field.pointer:
            lines += _plain_message(access, field)
        elif field.always and not field.pointer:
            lines.append(f"out[{field.json!r}] = {_value(field, _get(owner, field))}")
        else:
            lines += _singular_statements(access, field)
    return lines


class _FieldAccess(NamedTuple):
    """The expressions with which generated code reads a field."""

    is_set: str
    value: str
    """Valid only if the field is set."""
    value_or_empty: str
    """False if the field is unset or empty. Not for fields that hold one message."""


def _access(owner: str, field: FieldRules, *, is_listed: bool) -> _FieldAccess:
    """Return how to read a field. If it is listed, this declares its descriptor in both scopes."""
    if not is_listed:
        return _FieldAccess(f"has_{owner}({field.name!r})", _get(owner, field), _get(owner, field))
    key, listed = f"field_{field.descriptor.full_name}".replace(".", "_"), f"set_{owner}"
    _TREES[key] = _TEXTS[key] = field.descriptor
    return _FieldAccess(f"{key} in {listed}", f"{listed}[{key}]", f"{listed}.get({key})")


def _singular_statements(access: _FieldAccess, field: FieldRules) -> list[str]:
    """Return statements for a scalar that may be omitted, or for a message that is a Go pointer."""
    out, value = f"out[{field.json!r}] =", _value(field, access.value)
    if not field.pointer:
        return [f"if v := {access.value_or_empty}: {out} {_value(field, 'v')}"]
    if field.always:
        return [f"{out} {value} if {access.is_set} else None"]
    return [f"if {access.is_set}: {out} {value}"]


def _plain_message(access: _FieldAccess, field: FieldRules) -> list[str]:
    """Return statements for a message that Go holds by value, and so writes even when empty."""
    out, value, empty = f"out[{field.json!r}] =", _value(field, access.value), repr(_empty(field))
    if field.omit_zero:
        return [f"if {access.is_set}:", f"    v = {value}", f"    if v != {empty}: {out} v"]
    return [f"{out} {value} if {access.is_set} else {empty}"]


def _repeated_statements(access: _FieldAccess, field: FieldRules) -> list[str]:
    out = f"out[{field.json!r}] ="
    if field.many is Cardinality.MAP:
        value = f"{{k: {_value(field, 'v[k]')} for k in sorted(v)}}"
    elif field.form in (JsonForm.MESSAGE, JsonForm.BYTES):
        # Slicing is faster than iterating over a repeated field, which ends with an exception.
        value = f"[{_value(field, 'x')} for x in v[:]]"
    else:
        value = "v[:]"
    lines = [f"if v := {access.value_or_empty}: {out} {value}"]
    return [*lines, f"else: {out} None"] if field.always else lines


def _value(field: FieldRules, expression: str) -> str:
    if field.message is not None:
        return f"{_declare(field.message)}({expression})"
    if field.form is JsonForm.NUMBER:
        return f"number({expression})"
    return f"base64_text({expression})" if field.form is JsonForm.BYTES else expression


def _get(owner: str, field: FieldRules) -> str:
    if keyword.iskeyword(field.name):
        return f"getattr({owner}, {field.name!r})"
    return f"{owner}.{field.name}"


def _empty(field: FieldRules) -> Any:
    assert field.message is not None
    return to_json(GetMessageClass(field.message)())
