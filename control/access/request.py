"""What a caller asks for, as the rules see it. Pure module."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol


class Stored(Protocol):
    """An object of the cache. data: its bytes."""

    @property
    def message(self) -> Any: ...

    @property
    def data(self) -> bytes: ...


class View(Protocol):
    """The part of the cache that rules look at."""

    def get(self, resource: str, namespace: str, name: str, /) -> Stored | None: ...

    def by_index(self, resource: str, index: str, value: str, /) -> Sequence[Any]: ...


@dataclass(frozen=True, slots=True)
class Request:
    """What a caller wants. resource: "pods" or "deployments.apps".

    verb: get, list, watch, create, update, patch, delete, deletecollection. namespace, name: ""
    where the verb has none. fields_required: the equality terms of a field selector. old, new: the
    object before and after a write, None where that is not known or does not exist. path: of a
    request that is about no resource. group: the end of `resource`, where the plural may have dots
    too, as those of aggregated APIs do.
    """

    verb: str
    resource: str
    namespace: str = ""
    name: str = ""
    subresource: str = ""
    fields_required: Mapping[str, str] = field(default_factory=dict)
    old: Any = None
    new: Any = None
    view: View | None = None
    path: str = ""
    group: str = ""

    @property
    def plural_and_group(self) -> tuple[str, str]:
        """The two parts of `resource`."""
        if self.group:
            return self.resource.removesuffix(f".{self.group}"), self.group
        plural, _, group = self.resource.partition(".")
        return plural, group
