"""The compiler, which turns the description of an application into ordinary objects.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.applications.compiler.facts import CompileFacts as CompileFacts
from holdfast.api.features.applications.compiler.facts import ExistingClaim as ExistingClaim

if TYPE_CHECKING:
    from holdfast.api.features.applications.descriptions import Description
    from holdfast.api.features.applications.names import ObjectName
    from holdfast.api.messages import UnknownObject


class CompiledApplication(NamedTuple):
    """The objects of a description."""

    objects: dict[ObjectName, UnknownObject]
    """The messages, in the order in which they are written. They lack the server's defaults."""
    services: dict[ObjectName, str]
    """The service that each object belongs to. Shared ones, such as claims, are not listed."""
    warnings: list[str]
    """One sentence for each key or value that is not honored."""
    errors: list[str]
    """One sentence for each key that must change. If there are any, do not use the objects."""


def compile_application(description: Description, facts: CompileFacts) -> CompiledApplication:
    """Return the objects of a description. It reports what is wrong, and does not raise."""
    raise NotImplementedError
