"""The registry of the part `describe`, with which features describe their kinds.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import cache
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.describe.layout import Fields
from holdfast.api.feature_table import register_features

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.describe.related import RelatedObjects

Page = Callable[[Any, "RelatedObjects", float], Fields]
"""A function that describes one object, given its related objects and the Unix time."""


class Describers(NamedTuple):
    """The features' functions, by resource."""

    pages: dict[str, Page]
    fetchers: dict[str, Callable[[Client, Any, RelatedObjects], Awaitable[None]]]
    """Each fetches what an object's page shows besides the object and its Events."""


@cache
def describers() -> Describers:
    """Return the describers of all features."""
    return register_features("api", "describe", Describers({}, {}))
