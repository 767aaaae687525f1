"""Conversions for an apply, which is decided without waiting: what a webhook has not converted yet
ends the attempt, and the next one finds it here. Pure module.

An apply asks for at most four objects in each version that owners wrote, and three more.
"""

from __future__ import annotations

from typing import Any

import orjson

from holdfast.api import codec
from holdfast.api.customs.definitions import Definition
from holdfast.api.customs.kind import CustomKind
from holdfast.api.ownership.shapes import Shape, shape_of
from holdfast.api.ownership.writing import Tree
from holdfast.control.registry.ownership.settling import tree_of
from holdfast.control.store.commands import Key


class UnconvertedError(Exception):
    """An object is needed as this version of its kind has it."""

    def __init__(self, kind: CustomKind, message: Any, text: bytes) -> None:
        super().__init__(kind.api_version)
        self.kind, self.message, self.text = kind, message, text


class Versions:
    """Of one apply. kind: in the applied version, which stands in for those that are gone."""

    def __init__(self, definition: Definition, kind: CustomKind, key: Key) -> None:
        every = (definition.storage, *definition.kinds.values())
        self._kinds = {each.api_version: each for each in every}
        self._kind = kind
        self._key = key
        self._known: dict[tuple[str, bytes], Tree] = {}

    def convert(self, tree: Tree, api_version: str) -> tuple[Tree, Shape]:
        """A writing.Convert. Raises UnconvertedError."""
        kind = self._kinds.get(api_version, self._kind)
        if tree["apiVersion"] == kind.api_version:
            return tree, shape_of(kind)
        text = orjson.dumps(tree, option=orjson.OPT_SORT_KEYS)
        if (known := self._known.get((kind.version, text))) is not None:
            return known, shape_of(kind)
        message: Any = codec.from_json(kind.message, tree)[0]
        message.version = tree["apiVersion"].rpartition("/")[2]
        message.metadata.name = self._key.name  # a part of an object may lack it
        raise UnconvertedError(kind, message, text)

    def learn(self, wanted: UnconvertedError, converted: Any) -> None:
        """The webhook has answered."""
        self._known[wanted.kind.version, wanted.text] = tree_of(converted, wanted.kind)
