"""How discovery gets a cluster's CRDs and APIServices, without importing the session."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from holdfast.cli.input.discovery import ApiExtensions


class ExtensionSource(NamedTuple):
    """The source of a cluster's extensions. The root command carries it as its context object."""

    fetch: Callable[[], ApiExtensions]
