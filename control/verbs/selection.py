"""Which objects a list, watch or delete of many is about. Pure module."""

from __future__ import annotations

from typing import Any

from holdfast.api import selectors
from holdfast.api.customs.kind import CustomKind
from holdfast.api.customs.served import View, by_resource
from holdfast.api.kinds import Kind
from holdfast.api.kinds.kind import SELECTABLE
from holdfast.api.selectors import FieldSelector


class Selection:
    """A request's kind, namespace and selectors. Raises ApiError when made of bad text.

    converted: the terms of the field selector that can be judged only when a webhook has brought an
    object into the kind's version. They are not among `fields`, and `matches` leaves them out.
    """

    __slots__ = ("converted", "fields", "kind", "labels", "namespace")

    def __init__(self, request: Any, view: View, version: str = "") -> None:
        """request: has resource, namespace, label_selector and field_selector. view: where
        kinds that people defined are found. version: of such a kind, "" = the stored one."""
        self.kind: Kind = by_resource(view, request.resource, version)
        self.namespace: str = request.namespace if self.kind.namespaced else ""
        text = request.label_selector
        self.labels = selectors.parse_labels(text) if text else None
        text = request.field_selector
        self.fields = selectors.parse_fields(text, self.kind) if text else None
        self.converted: FieldSelector | None = None
        if self.fields is not None and isinstance(self.kind, CustomKind) and self.kind.webhook:
            terms = self.fields.terms
            self.fields = FieldSelector(tuple(each for each in terms if each.label in SELECTABLE))
            if others := tuple(each for each in terms if each.label not in SELECTABLE):
                self.converted = FieldSelector(others)

    @property
    def whole(self) -> bool:
        """Whether there are no selectors."""
        return self.labels is None and self.fields is None

    @property
    def required(self) -> dict[str, str]:
        """What the field selector demands to be equal."""
        return {} if self.fields is None else dict(self.fields.required)

    def matches(self, message: Any) -> bool:
        """Whether an object of the kind and namespace is selected."""
        if self.labels is not None and not self.labels.matches(message.metadata.labels):
            return False
        return self.fields is None or self.fields.matches(message)
