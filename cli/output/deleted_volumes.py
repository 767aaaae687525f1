"""Tells the user of `holdfast delete` which volumes can be taken back, and how."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.errors import Reason, tolerating
from holdfast.api.objects.storage import claims, deleted
from holdfast.api.phrases import list_first

if TYPE_CHECKING:
    from holdfast.api.bulk.deletions import DeleteTarget
    from holdfast.api.client import Client

SHOWN_MAX = 10


async def volumes_of(client: Client, targets: Iterable[DeleteTarget]) -> dict[str, str]:
    """Return the namespace of each volume that stays when these objects go. Raises ApiError."""
    names: dict[str, set[str]] = {}
    for target in targets:
        if target.kind.resource == claims.CLAIMS:
            names.setdefault(target.namespace, set()).add(target.name)
        elif target.kind.resource == "namespaces":
            names.setdefault(target.name, set()).add("")
    if not names:
        return {}
    from holdfast.api.client import deleted_volumes

    found = {}
    for namespace, wanted in names.items():
        with tolerating(Reason.FORBIDDEN, Reason.BAD_REQUEST, Reason.METHOD_NOT_ALLOWED):
            for claim in await deleted_volumes.preview(client, namespace):
                if claim.outcome == deleted.ReclaimOutcome.KEPT and wanted & {"", claim.name}:
                    found[claim.volume_name] = namespace
    return found


async def ways_back(client: Client, volumes: Mapping[str, str], *, has_waited: bool) -> list[str]:
    """Return the lines to print, given the result of `volumes_of`. Raises ApiError."""
    if not (volumes and has_waited):
        return list_first([*map(deleted.way_back, sorted(set(volumes.values())))], SHOWN_MAX)
    from holdfast.api.client import deleted_volumes

    commands = [
        f"  holdfast volume adopt {each.name} -n {each.namespace}   # the claim {each.claim}"
        for each in await deleted_volumes.list_all(client)
        if each.name in volumes
    ]
    title = f"The data stays for {deleted.KEEP_DAYS} days, unless the disk fills. To take it back:"
    return [title, *list_first(commands, SHOWN_MAX)] if commands else []
