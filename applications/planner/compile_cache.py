"""Compile only those services of a description whose inputs are new.

Each of the compiler's `parts` is compiled from its own excerpt of the description. The result is
reused for an excerpt with the same digest, if each fact that the compiler looked up is the same
too. The compiler gets nothing else, so a result cannot be out of date. If a part has an error, or
two parts collide, the whole description is compiled, which finds the right sentences.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.applications import compiler
from holdfast.applications.compiler import CompileFacts, parts
from holdfast.applications.compiler.context import (
    OUTPUT_BYTES_MAX,
    Compilation,
    OutputLimitError,
    Position,
)
from holdfast.applications.model import objects
from holdfast.applications.model.records import RecordedObject

if TYPE_CHECKING:
    from holdfast.applications.model.descriptions import Description
    from holdfast.applications.model.names import ObjectName

CACHE_BYTES_MAX = 16 << 20
"""The limit on the results of all applications. The cache starts afresh when it is reached."""
VERSIONS_MAX = 3
"""The results kept of one part: the one in effect, and a new one without and with its digest."""
_ENTRY_BYTES = 1024
"""What a result takes besides its text."""

_Lookups = dict[tuple[str, str], object]
"""What the compiler has found in the facts, by the name of a collection and a key."""


class DescribedObjects(NamedTuple):
    """The objects of a description, with the compiler's warnings and errors."""

    objects: dict[ObjectName, RecordedObject]
    warnings: Sequence[str] = ()
    errors: Sequence[str] = ()


class _CompiledPart(NamedTuple):
    """The result of a part that has no errors."""

    digest: bytes
    """That of all inputs but the collections among the facts."""
    lookups: _Lookups
    text: str
    """Each object with its service and origin. JSON is compact, and no reader can modify it."""
    warnings: Mapping[str, Position]
    output_bytes: int

    @property
    def size_bytes(self) -> int:
        return _ENTRY_BYTES + len(self.text) + sum(map(len, self.warnings))


class CompileCache:
    """The latest results of each part of each application. They have secret values.

    Threads may share it, as long as they compile different applications.
    """

    def __init__(self) -> None:
        self._versions: dict[tuple[str, ...], list[_CompiledPart]] = {}  # the latest use first
        self._size_bytes = 0

    def compile(self, description: Description, facts: CompileFacts) -> DescribedObjects:
        """Return what `compile_application` does, with the objects as trees."""
        checked, errors = compiler.checked(description)
        if errors:
            return DescribedObjects({}, [], errors)
        results, output_bytes = [], 0
        for part in parts.split(checked, facts):
            result = self._result_of(part, facts)
            output_bytes += result.output_bytes if result else 0
            if result is None or output_bytes > OUTPUT_BYTES_MAX:
                return _compile_whole(description, facts)
            results.append(result)
        return _joined(results) or _compile_whole(description, facts)

    def _result_of(self, part: parts.ApplicationPart, facts: CompileFacts) -> _CompiledPart | None:
        spec, digest = part.description.spec, _digest_of(part, facts)
        slot = facts.namespace, spec.layout, spec.name, part.services[0]
        versions = self._versions.get(slot, [])
        found = (each for each in versions if each.digest == digest and _agree(each.lookups, facts))
        if (result := next(found, None) or _compile_part(part, facts, digest)) is None:
            return None
        kept = [result, *(each for each in versions if each is not result)][:VERSIONS_MAX]
        self._versions[slot] = kept
        self._size_bytes += _size_of(kept) - _size_of(versions)
        if self._size_bytes > CACHE_BYTES_MAX:
            self._versions, self._size_bytes = {}, 0
        return result


def _size_of(versions: Sequence[_CompiledPart]) -> int:
    return sum(each.size_bytes for each in versions)


class _RecordedCollection:
    """Stands for a collection among the facts. It can only be asked about one key at a time."""

    def __init__(self, facts: CompileFacts, field: str, lookups: _Lookups) -> None:
        self._facts, self._field, self._lookups = facts, field, lookups

    def get(self, key: str, default: object = None) -> object:
        found = self._lookups[self._field, key] = _look_up(self._facts, self._field, key)
        return default if found is None else found

    def __contains__(self, key: str) -> bool:
        return self.get(key) is not None


def _look_up(facts: CompileFacts, field: str, key: str) -> object:
    collection = getattr(facts, field)
    return collection.get(key) if isinstance(collection, Mapping) else key in collection or None


def _agree(lookups: _Lookups, facts: CompileFacts) -> bool:
    return all(_look_up(facts, *asked) == found for asked, found in lookups.items())


def _is_scalar(fact: object) -> bool:
    return isinstance(fact, (str, int))


def _digest_of(part: parts.ApplicationPart, facts: CompileFacts) -> bytes:
    messages = [message.SerializeToString(deterministic=True) for message in part.description]
    others = part.services, part.window_s, [*filter(_is_scalar, facts)], [*map(len, messages)]
    return hashlib.sha256(b"".join((repr(others).encode(), *messages))).digest()


def _compile_part(
    part: parts.ApplicationPart, facts: CompileFacts, digest: bytes
) -> _CompiledPart | None:
    """Return the result of a part, or None if it has an error."""
    lookups: _Lookups = {}
    collections: dict[str, Any] = {
        field: _RecordedCollection(facts, field, lookups)
        for field, fact in facts._asdict().items()
        if not _is_scalar(fact)
    }
    compilation = Compilation(part.description, facts._replace(**collections), part.window_s)
    try:
        compiler.compile_services(compilation, part.services)
    except OutputLimitError:
        return None
    if compilation.errors:
        return None
    described = [
        (objects.tree_of(message), compilation.owners.get(key, ""), compilation.origins[key])
        for key, message in compilation.objects.items()
    ]
    text = json.dumps(described, separators=(",", ":"))
    return _CompiledPart(digest, lookups, text, compilation.warnings, compilation.output_bytes)


def _joined(results: Sequence[_CompiledPart]) -> DescribedObjects | None:
    """Return the objects of all parts, or None if two of them mean different ones by one name."""
    found: dict[ObjectName, tuple[RecordedObject, str]] = {}
    for result in results:
        for tree, service, origin in json.loads(result.text):
            described = RecordedObject(tree, service), origin
            if found.setdefault((tree["kind"], tree["metadata"]["name"]), described) != described:
                return None
    warnings = sorted((w for each in results for w in each.warnings.items()), key=lambda w: w[1])
    return DescribedObjects(
        {key: found[key][0] for key in compiler.in_order(found)}, [*dict(warnings)], []
    )


def _compile_whole(description: Description, facts: CompileFacts) -> DescribedObjects:
    compiled = compiler.compile_application(description, facts)
    recorded = {
        key: RecordedObject(objects.tree_of(message), compiled.services.get(key, ""))
        for key, message in compiled.objects.items()
    }
    return DescribedObjects(recorded, compiled.warnings, compiled.errors)
