"""Finds the label selectors that match a set of labels, without trying all of them.

A selector that requires a label value is filed under that value. Only the others, such as the empty
selector, are tried for every set of labels.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping

from holdfast.api import multimaps
from holdfast.api.selectors.labels import LabelSelector, Operator

_Label = tuple[str, str]


class SelectorIndex:
    """A set of named label selectors."""

    def __init__(self) -> None:
        self.selectors: dict[str, LabelSelector] = {}
        self._by_label: dict[_Label | None, set[str]] = {}
        self._filed_under: dict[str, list[_Label | None]] = {}

    def add(self, name: str, selector: LabelSelector) -> None:
        """Add a selector whose name is not in the index."""
        choices: list[list[_Label | None]] = [
            [(requirement.key, value) for value in requirement.values]
            for requirement in selector.requirements
            if requirement.operator is Operator.IN
        ] or [[None]]
        # Many selectors share a label such as app.kubernetes.io/instance, so use the requirement
        # under whose labels the fewest selectors are filed.
        labels = min(choices, key=self._filed_count)
        self.selectors[name], self._filed_under[name] = selector, labels
        for label in labels:
            self._by_label.setdefault(label, set()).add(name)

    def remove(self, name: str) -> None:
        """Remove a selector that is in the index."""
        del self.selectors[name]
        for label in self._filed_under.pop(name):
            multimaps.discard(self._by_label, label, name)

    def matching(self, labels: Mapping[str, str]) -> set[str]:
        """Return the names of the selectors that match the labels."""
        return {
            name
            for label in (None, *labels.items())
            for name in self._by_label.get(label, ())
            if self.selectors[name].matches(labels)
        }

    def _filed_count(self, labels: list[_Label | None]) -> int:
        return sum(len(self._by_label.get(label, ())) for label in labels)
