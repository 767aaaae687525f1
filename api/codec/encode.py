"""Messages to JSON trees, by a function compiled for each message type.

The function's text is written from the descriptor and its field rules as straight-line reads of
the set fields, and compiled when a message of that type is first met (a program meets few of the
schema's types, and compiling one costs about a millisecond). Objects come out as Kubernetes
writes them; a tree shares nothing with its message. Where only the text is wanted, that of parts
which many objects have in common is kept by their bytes.

Pure module.
"""

from __future__ import annotations

import base64
import keyword
from collections.abc import Callable
from functools import cache, lru_cache, partial
from typing import TYPE_CHECKING, Any

import orjson
from google.protobuf.descriptor import Descriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from holdfast.api.codec.fields import ALTERNATIVES, Field, Form, Many, fields_of
from holdfast.api.codec.forms import FORMS, number

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind

RECURRING = frozenset(
    (
        "Container", "ManagedFieldsEntry", "OwnerReference", "PodCondition", "PodSpec",
        "Toleration", "Volume",
    )
)  # fmt: skip
"""Types whose messages are equal in the pods of a workload, or from one state of a pod to the next.
None may be the type of a field that is left out when it is empty: texts are not compared."""
KEPT_MAX = 256
"""Texts of each such type."""
KEPT_BYTES_MAX = 4 << 10
"""Of a message whose text is kept."""


def to_json(message: Message, kind: Kind | None = None) -> dict[str, Any]:
    """The JSON tree of a message, of plain dict, list, str, int, bool and None.

    kind: when given, apiVersion and kind lead the tree. Keys follow the schema's order, those of
    a map are sorted.
    """
    return _tree(message, kind, _TREES)


def to_json_bytes(message: Message, kind: Kind | None = None) -> bytes:
    """The same as UTF-8 JSON text without spaces."""
    return _text(_tree(message, kind, _TEXTS))


def _text(tree: Any) -> bytes:
    """In no more memory than it needs, for it may be kept: orjson's own has 4 KiB at least."""
    return bytes(memoryview(orjson.dumps(tree)))


def _tree(message: Message, kind: Kind | None, scope: dict[str, Any]) -> dict[str, Any]:
    tree: dict[str, Any] = scope[_declared(message.DESCRIPTOR)](message)
    if kind is None:
        return tree
    return {"apiVersion": kind.api_version, "kind": kind.kind, **tree}


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode("ascii")


# The globals of the compiled functions: they call each other by name, so that a name may first
# hold a function that compiles the real one. One entry a message type.
_TREES: dict[str, Any] = {"base64_text": _base64, "number": number}
_TEXTS = dict(_TREES)  # the same functions, but those of RECURRING give finished text


@cache  # one a message type of the schema
def _declared(descriptor: Any) -> str:
    """The name of the function that writes messages of this type, which is in both scopes from now
    on: compiled, or about to compile itself."""
    name = f"json_of_{descriptor.full_name}".replace(".", "_")
    special = FORMS.get(descriptor.full_name)
    write = special.write if special else _OTHER.get(descriptor.full_name)
    for scope in (_TREES, _TEXTS):
        scope[name] = write or partial(_compile_first, scope)
    return name


def _compile_first(scope: dict[str, Any], message: Any) -> Any:
    descriptor, made = message.DESCRIPTOR, dict[str, Any]()
    exec(_source(descriptor), scope, made)  # noqa: S102 (the text is ours, see _source)
    name, write = made.popitem()
    if scope is _TEXTS and descriptor.name in RECURRING:
        write = _keeping(write, type(message))
    scope[name] = write
    return write(message)


def _keeping(write: Callable[[Any], Any], message_type: type[Message]) -> Callable[[Any], Any]:
    @lru_cache(maxsize=KEPT_MAX)
    def text(data: bytes) -> orjson.Fragment:
        return orjson.Fragment(_text(write(message_type.FromString(data))))

    def kept(message: Message) -> Any:
        data = message.SerializeToString()
        return text(data) if len(data) <= KEPT_BYTES_MAX else write(message)

    return kept


def _alternatives(message: Any) -> Any:
    """One of the types that are a schema or something simpler."""
    for field, value in reversed(message.ListFields()):
        if field.name == "jSONSchemas":
            return [to_json(item) for item in value]
        if field.name == "property":
            return list(value)
        if field.name == "schema":
            return to_json(value)
    return bool(message.allows) if hasattr(message, "allows") else None


def _custom(message: Any) -> dict[str, Any]:
    """An object whose fields only its definition knows."""
    rest = orjson.loads(message.json) if message.json else {}
    return {"metadata": to_json(message.metadata), **rest}


_OTHER: dict[str, Callable[[Any], Any]] = {
    **dict.fromkeys(ALTERNATIVES, _alternatives),
    "holdfast.api.meta.v1.CustomObject": _custom,
}
"""Types whose JSON is made of that of other messages."""


def _source(descriptor: Descriptor) -> str:
    lines = [f"def {_declared(descriptor)}(m):", "    out = {}"]
    lines += ["    " + line for line in _lines(descriptor, "m")]
    return "\n".join([*lines, "    return out"])


def _lines(descriptor: Descriptor, owner: str) -> list[str]:
    """Statements that write the fields of the message in the variable `owner` to `out`."""
    lines = [f"has_{owner} = {owner}.HasField"]
    for field in fields_of(descriptor):
        if field.inline and field.message is not None:
            inner = f"{owner}_{field.name}"
            lines += [f"{inner} = {_get(owner, field)}", *_lines(field.message, inner)]
        elif field.many is not Many.ONE:
            lines += _many(owner, field)
        elif field.message is not None and not field.pointer:
            lines += _plain_message(owner, field)
        else:
            lines += _one(owner, field)
    return lines


def _one(owner: str, field: Field) -> list[str]:
    """A scalar, or a message whose absence shows."""
    out, value = f"out[{field.json!r}] =", _value(field, _get(owner, field))
    has = f"has_{owner}({field.name!r})"
    if field.pointer:
        return [f"{out} {value} if {has} else None" if field.always else f"if {has}: {out} {value}"]
    if field.always:
        return [f"{out} {value}"]
    return [f"v = {_get(owner, field)}", f"if v: {out} {_value(field, 'v')}"]


def _plain_message(owner: str, field: Field) -> list[str]:
    """A message that Go holds by value: it is written even when nothing of it is set."""
    out, value = f"out[{field.json!r}] =", _value(field, _get(owner, field))
    has, empty = f"has_{owner}({field.name!r})", repr(_empty(field))
    if field.omit_zero:
        return [f"if {has}:", f"    v = {value}", f"    if v != {empty}: {out} v"]
    return [f"{out} {value} if {has} else {empty}"]


def _many(owner: str, field: Field) -> list[str]:
    out = f"out[{field.json!r}] ="
    if field.many is Many.MAP:
        value = f"{{k: {_value(field, 'v[k]')} for k in sorted(v)}}"
    elif field.form in (Form.MESSAGE, Form.BYTES):
        value = f"[{_value(field, 'x')} for x in v[:]]"  # its iterator ends by an exception
    else:
        value = "v[:]"
    lines = [f"v = {_get(owner, field)}", f"if v: {out} {value}"]
    return [*lines, f"else: {out} None"] if field.always else lines


def _value(field: Field, expression: str) -> str:
    if field.message is not None:
        return f"{_declared(field.message)}({expression})"
    if field.form is Form.NUMBER:
        return f"number({expression})"
    return f"base64_text({expression})" if field.form is Form.BYTES else expression


def _get(owner: str, field: Field) -> str:
    if keyword.iskeyword(field.name):
        return f"getattr({owner}, {field.name!r})"
    return f"{owner}.{field.name}"


def _empty(field: Field) -> Any:
    assert field.message is not None
    return to_json(GetMessageClass(field.message)())
