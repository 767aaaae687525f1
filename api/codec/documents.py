"""Strict parsing of untrusted YAML and JSON manifests into trees.

The parser works on libyaml's events instead of a general loader. In one pass it tracks line
numbers, builds only JSON values, rejects duplicate keys, and limits size, depth and alias
expansion. Limits are checked while reading, before the memory is allocated. JSON input is parsed as
JSON, which allows tabs where YAML does not.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, NoReturn

import yaml

from holdfast.api.codec.jsontext import JSON_MAX_BYTES, decoder, depth_of, load_json
from holdfast.api.codec.special_types import json_type_name
from holdfast.api.values import yaml_scalars
from holdfast.api.values.text_input import DEPTH_MAX, decode_text, parse_error
from holdfast.api.values.yaml_limits import (
    OBJECT_TEXT_BYTES_MAX,
    TEXT_MAX_BYTES,
    TOKEN_CHARACTERS_MAX,
    ObjectMeter,
    bounded_events,
    check_yaml_limits,
)

__all__ = [
    "JSON_MAX_BYTES",
    "Document",
    "check_yaml_limits",
    "decode_text",
    "iter_yaml",
    "load_json",
    "load_yaml",
]

SHOWN_MAX = 40  # characters of a scalar to quote in an error message

_TAG = "tag:yaml.org,2002:"
_SCALAR_TAGS: dict[str, tuple[type, ...]] = {
    "int": (int,),
    "float": (float, int),
    "bool": (bool,),
    "null": (type(None),),
}
_COLLECTION_TAGS = (None, "!", _TAG + "map", _TAG + "seq")
_BLANK = re.compile(r"\s*")
_JSON_TOKEN = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"?|[{}\[\]]|[^\s"{}\[\],:]+')


@dataclass(frozen=True, slots=True)
class Document:
    """One parsed YAML or JSON document."""

    tree: Any
    """The content as a JSON value: a dict, a list or a scalar."""
    line: int
    """The line on which the document starts, counted from 1."""


def load_yaml(text: str | bytes) -> list[Document]:
    """Parse YAML or JSON text and return its non-empty documents.

    Raises ApiError (BadRequest), with the line number, for invalid encoding or syntax, a duplicate
    key, a key that is neither a string nor a plain number, an unknown tag or alias, or an exceeded
    limit.
    """
    return list(iter_yaml(text))


def iter_yaml(text: str | bytes) -> Iterator[Document]:
    """Yield the documents that `load_yaml` returns, parsing YAML only as far as you iterate."""
    if len(text) > TEXT_MAX_BYTES:
        raise parse_error(0, f"the input is larger than {TEXT_MAX_BYTES >> 20} MiB")
    decoded = decode_text(text)
    # JSON with an oversized object is read as YAML, which stops at the limit and names the line.
    if decoded.startswith(("{", "["), _end_of_blank(decoded, 0)) and _json_fits(decoded):
        documents = _load_json(decoded)
        if documents is not None:
            return iter(documents)
    return _load_yaml_documents(decoded)


def _load_yaml_documents(text: str) -> Iterator[Document]:
    events = bounded_events(text)
    try:
        for event in events:
            if isinstance(event, yaml.DocumentStartEvent):
                document = _Builder(events).document()
                if document is not None:
                    yield document
    except yaml.reader.ReaderError as error:
        before = text[: error.position].encode()[: error.position]
        raise parse_error(before.count(b"\n") + 1, str(error.reason)) from None
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        reason = " ".join(filter(None, (error.problem, error.context)))
        line = mark.line + 1 if mark else 1
        raise parse_error(*(_find_bad_whitespace(text, line) or (line, reason))) from None


def _json_fits(text: str) -> bool:
    """Return whether every object in a JSON text is within the size limit, without building it."""
    if len(text) <= OBJECT_TEXT_BYTES_MAX:
        return True
    meter, offset = ObjectMeter(), _end_of_blank(text, 0)
    while offset < len(text):
        token = _JSON_TOKEN.search(text, offset, offset + TOKEN_CHARACTERS_MAX)
        if token is None:
            offset += TOKEN_CHARACTERS_MAX
            continue
        word, offset = token[0], token.end()
        if word in "{[":
            meter.open()
        elif word in "]}":
            meter.close()
        else:
            meter.scalar(word.strip('"'))
        if meter.size_bytes > OBJECT_TEXT_BYTES_MAX:
            return False
    return True


def _find_bad_whitespace(text: str, line: int) -> tuple[int, str] | None:
    """Find a tab or no-break space that explains a syntax error on a line that looks correct.

    The previous line is checked too, because YAML may join it to this one.
    """
    lines = text.split("\n", line)
    for number in (line, line - 1):
        source_line = lines[number - 1] if 0 < number <= len(lines) else ""
        if "\t" in source_line[: len(source_line) - len(source_line.lstrip())]:
            return number, "YAML does not allow tabs in the indentation: use spaces"
        if "\u00a0" in source_line:
            return number, "this is a no-break space: YAML needs ordinary spaces"
    return None


@dataclass(slots=True)
class _OpenCollection:
    """A list or mapping that is still being parsed."""

    value: dict[str, Any] | list[Any]
    anchor: str | None
    key: str | None = None  # in a mapping, the key whose value comes next
    merging: bool = False  # whether the next value belongs to a "<<" merge key
    merged: list[dict[str, Any]] = field(default_factory=list)  # the values of its "<<" keys


class _Builder:
    """Builds the tree of one document from its events."""

    def __init__(self, events: Iterator[Any]) -> None:
        self._events = events
        self._open: list[_OpenCollection] = []
        self._anchors: dict[str, Any] = {}
        self._root: Any = None

    def document(self) -> Document | None:
        """Read to the end of the document and return it, or None if it is empty."""
        line = 0
        for event in self._events:
            mark = event.start_mark
            if isinstance(event, yaml.DocumentEndEvent):
                break
            line = line or mark.line + 1
            self._read(event)
        return None if self._root is None else Document(self._root, line)

    def _read(self, event: Any) -> None:
        if isinstance(event, yaml.ScalarEvent):
            self._scalar(event)
        elif isinstance(event, yaml.AliasEvent):
            self._alias(event)
        elif isinstance(event, yaml.CollectionStartEvent):
            self._start(event)
        else:
            self._end(event)

    def _start(self, event: Any) -> None:
        if event.tag not in _COLLECTION_TAGS:
            self._fail(event, f"the tag {event.tag} is not supported")
        self._reject_as_key(event, "an object or array")
        is_object = isinstance(event, yaml.MappingStartEvent)
        self._open.append(_OpenCollection({} if is_object else [], event.anchor))

    def _end(self, event: Any) -> None:
        collection = self._open.pop()
        if isinstance(collection.value, dict):
            for source in collection.merged:
                for key, value in source.items():
                    collection.value.setdefault(key, value)
        if collection.anchor:
            self._anchors[collection.anchor] = collection.value
        self._put(collection.value, event)

    def _scalar(self, event: Any) -> None:
        if self._expects_key() and event.value == "<<" and event.implicit[0]:
            self._open[-1].merging = True
            return
        value = self._value(event)
        if type(value) in (int, float) and self._expects_key() and str(value) == event.value:
            value = event.value  # `404:` is the key "404"; other spellings of numbers are ambiguous
        if event.anchor:
            self._anchors[event.anchor] = value
        self._put(value, event)

    def _alias(self, event: Any) -> None:
        if event.anchor not in self._anchors:
            self._fail(event, f"the alias *{event.anchor} has no anchor &{event.anchor} before it")
        self._put(_copy(self._anchors[event.anchor]), event)

    def _value(self, event: Any) -> yaml_scalars.Scalar:
        tag, text = event.tag, str(event.value)
        if tag in (None, "!") or tag == _TAG + "str":
            is_plain = event.implicit[0] and tag is None
            value = yaml_scalars.resolve(text) if is_plain else text
        else:
            value, allowed = (
                yaml_scalars.resolve(text),
                _SCALAR_TAGS.get(tag.removeprefix(_TAG), ()),
            )
            if type(value) not in allowed:
                self._fail(event, f"the tag {tag} is not supported here")
        if isinstance(value, float) and not math.isfinite(value):
            excerpt = text if len(text) <= SHOWN_MAX else text[:SHOWN_MAX] + "…"
            self._fail(event, f"{excerpt} is not a number in JSON: quote it if it is text")
        return value

    def _expects_key(self) -> bool:
        top = self._open[-1] if self._open else None
        return (
            top is not None
            and isinstance(top.value, dict)
            and top.key is None
            and (not top.merging)
        )

    def _reject_as_key(self, event: Any, description: str) -> None:
        if self._expects_key():
            self._fail(event, f"a key must be a string, this is {description}: quote it")

    def _put(self, value: Any, event: Any) -> None:
        """Add a complete value to the enclosing list or mapping."""
        if not self._open:
            self._root = value
            return
        top = self._open[-1]
        if isinstance(top.value, list):
            top.value.append(value)
        elif top.merging:
            self._merge(top, value, event)
        elif top.key is not None:
            top.value[top.key] = value
            top.key = None
        elif not isinstance(value, str):
            self._fail(event, f"a key must be a string, this is {_describe(value)}: quote it")
        elif value in top.value:
            self._fail(event, f'key "{value}" already set in map')
        else:
            top.key = value

    def _merge(self, top: _OpenCollection, value: Any, event: Any) -> None:
        sources = value if isinstance(value, list) else [value]
        if not all(isinstance(source, dict) for source in sources):
            self._fail(event, "<< merges objects only")
        assert isinstance(top.value, dict), "only a mapping has a << key"
        # kubectl lets a merge override the keys before it, and the YAML specification does not.
        # Such a document is ambiguous, so it is rejected.
        for source in sources:
            for key, inner in source.items():
                if key in top.value and top.value[key] != inner:
                    self._fail(
                        event, f'"{key}" is set before the << that also sets it: put << first'
                    )
        top.merged += sources
        top.merging = False

    def _fail(self, event: Any, reason: str) -> NoReturn:
        raise parse_error(event.start_mark.line + 1, reason)


def _load_json(text: str) -> list[Document] | None:
    """Parse concatenated JSON documents, or return None if the text is not JSON."""
    documents, line, counted_to, offset = [], 1, 0, _end_of_blank(text, 0)
    try:
        while offset < len(text):
            line, counted_to = line + text.count("\n", counted_to, offset), offset
            tree, end = decoder(line).raw_decode(text, offset)
            if depth_of(tree) > DEPTH_MAX:
                raise parse_error(line, f"nested deeper than {DEPTH_MAX}")
            documents.append(Document(tree, line))
            offset = _end_of_blank(text, end)
    except RecursionError:
        raise parse_error(line, f"nested deeper than {DEPTH_MAX}") from None
    except ValueError:
        return None
    return documents


def _end_of_blank(text: str, offset: int) -> int:
    """Return the offset at which the whitespace that starts at `offset` ends."""
    match = _BLANK.match(text, offset)
    assert match is not None
    return match.end()


def _copy(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _copy(item) for key, item in value.items()}
    return [_copy(item) for item in value] if isinstance(value, list) else value


def _describe(value: Any) -> str:
    return f"the {json_type_name(value)} {json.dumps(value)}" if value is not None else "null"
