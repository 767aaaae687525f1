"""Writes that the tests of controllers make as a user would."""

from __future__ import annotations

from typing import Any

from holdfast.api import codec, kinds
from holdfast.api.errors import ApiError
from holdfast.control.registry import Intent, IntentVerb
from tests.support.objects import decoded
from tests.support.world import ADMIN, World


def create_intent(resource: str, tree: dict[str, Any]) -> Intent:
    """Return a request to create the object whose JSON manifest is `tree`."""
    message = decoded(kinds.by_resource(resource).message, tree)
    return Intent(IntentVerb.CREATE, resource, "", "", message)


async def write(world: World, intent: Intent) -> None:
    """Commit the write. It may be rejected, but not with an internal error."""
    (result,) = await world.registry.commit([intent], ADMIN)
    assert not isinstance(result, ApiError) or result.reason != "InternalError"


def create(resource: str, tree: dict[str, Any]) -> Intent:
    message, _ = codec.from_json(kinds.by_resource(resource).message, tree)
    return Intent(IntentVerb.CREATE, resource, "", "", message)
