"""Applies what a user has changed in an editor, for `holdfast edit` and the dashboard."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.errors import ApiError, Reason, tolerating

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.messages import ApiObject
    from holdfast.api.patches.edits import MergedEdit

ATTEMPTS_MAX = 10
"""How often an edit is merged with an object that keeps changing."""


async def apply_edit(
    client: Client,
    kind: kinds.Kind,
    original: ApiObject,
    rebase: Callable[[ApiObject], Awaitable[MergedEdit]],
) -> tuple[MergedEdit, ApiObject]:
    """Write an edit unless it has conflicts, and return it with the object that it was merged with.

    `rebase` merges the edit with a stored object. The write applies only to that version, so no
    change can slip in between. Raises ApiError.
    """
    name, namespace = original.metadata.name, original.metadata.namespace
    patch_type = "merge" if kinds.is_custom(kind.resource) else "strategic"
    for _ in range(ATTEMPTS_MAX):
        stored = await client.get(kind.resource, name, namespace)
        edit = await rebase(stored)
        with tolerating(Reason.CONFLICT):
            if edit.changes and not edit.conflicts:
                await client.patch(kind.resource, name, namespace, patch_type, edit.patch())
            return edit, stored
    raise ApiError(Reason.CONFLICT, "nothing was applied, because the object keeps changing")
