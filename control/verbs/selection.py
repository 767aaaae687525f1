"""The kind, namespace and selectors of a list, watch or deletecollection request.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api import selectors
from holdfast.api.crd.kind import CustomKind
from holdfast.api.kinds import Kind
from holdfast.api.kinds.kind import SELECTABLE
from holdfast.api.messages import ObjectView
from holdfast.api.selectors import FieldSelector
from holdfast.control.cache.entries import CacheEntry
from holdfast.control.cache.served_kinds import by_resource


class RequestSelection:
    """The parsed selection of a request. The constructor raises ApiError for invalid selectors.

    `converted` holds the field selector terms that can be evaluated only after a conversion webhook
    has converted the object to the requested version. They are not in `fields`, and `matches`
    ignores them.
    """

    __slots__ = ("converted", "fields", "kind", "labels", "namespace")

    def __init__(self, request: Any, view: ObjectView, version: str = "") -> None:
        """`request` has `resource`, `namespace`, `label_selector` and `field_selector`.

        `view` supplies the CRDs. `version` is the requested API version of a custom resource, or
        empty for its storage version.
        """
        self.kind: Kind = by_resource(view, request.resource, version)
        self.namespace: str = request.namespace if self.kind.namespaced else ""
        text = request.label_selector
        self.labels = selectors.parse_labels(text) if text else None
        text = request.field_selector
        self.fields = selectors.parse_fields(text, self.kind) if text else None
        self.converted: FieldSelector | None = None
        if self.fields is not None and isinstance(self.kind, CustomKind) and self.kind.webhook:
            terms = self.fields.terms
            self.fields = FieldSelector(tuple(term for term in terms if term.label in SELECTABLE))
            if others := tuple(term for term in terms if term.label not in SELECTABLE):
                self.converted = FieldSelector(others)

    @property
    def whole(self) -> bool:
        """Whether there are no selectors, so that every object in the namespace is selected."""
        return self.labels is None and self.fields is None

    @property
    def required(self) -> dict[str, str]:
        """The field selector's equality terms, as a mapping from field to required value."""
        return {} if self.fields is None else dict(self.fields.required)

    @property
    def labels_required(self) -> list[str]:
        """The labels that the label selector requires to exist, with any value."""
        terms = () if self.labels is None else self.labels.requirements
        return [term.key for term in terms if term.operator is selectors.Operator.EXISTS]

    def matches(self, message: Any) -> bool:
        """Return whether an object of the right kind and namespace matches the selectors."""
        if self.labels is not None and not self.labels.matches(message.metadata.labels):
            return False
        return self.fields is None or self.fields.matches(message)

    def selects(self, entry: CacheEntry) -> bool:
        """Like `matches`, for a cached object. It is decoded only for a field selector."""
        if self.labels is not None and not self.labels.matches(entry.labels):
            return False
        return self.fields is None or self.fields.matches(entry.message)
