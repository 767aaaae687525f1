"""Tells the user who deletes claims which volumes can be taken back, and how."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import Reason, tolerating
from holdfast.api.objects.storage import claims, deleted
from holdfast.system.text.phrases import list_first

if TYPE_CHECKING:
    from holdfast.api.bulk.deletions import DeleteTarget
    from holdfast.api.client import Client

SHOWN_MAX = 10


class DeletionForecast(NamedTuple):
    """What becomes of the built-in volumes of claims that are about to be deleted."""

    kept: Mapping[str, str] = MappingProxyType({})
    """The namespace of each volume that can be taken back."""
    without_room: Sequence[str] = ()
    """The claims whose volumes cannot, because their storage is nearly full."""

    def question(self, text: str) -> str:
        """Return the question before the deletion, with what the user must know to answer it."""
        return f"Note: {deleted.no_room(self.without_room)}. {text}" if self.without_room else text

    @property
    def lines(self) -> list[str]:
        """What to print after the deletion."""
        ways = list_first([*map(deleted.way_back, sorted({*self.kept.values()}))], SHOWN_MAX)
        return [f"Warning: {deleted.no_room(self.without_room)}"] * bool(self.without_room) + ways


async def of_claims(client: Client, names: Mapping[str, Collection[str]]) -> DeletionForecast:
    """Return the forecast for claims by namespace, where "" stands for all. Raises ApiError."""
    if not any(names.values()):
        return DeletionForecast()
    from holdfast.api.client import deleted_volumes

    kept, without_room = {}, []
    for namespace, wanted in names.items():
        named = () if "" in wanted else wanted
        with tolerating(Reason.FORBIDDEN, Reason.BAD_REQUEST, Reason.METHOD_NOT_ALLOWED):
            for claim in await deleted_volumes.preview(client, namespace, named):
                if named and claim.name not in named:
                    continue
                if claim.outcome == deleted.ReclaimOutcome.KEPT:
                    kept[claim.volume_name] = namespace
                elif claim.outcome == deleted.ReclaimOutcome.NO_ROOM:
                    without_room.append(claim.name)
    return DeletionForecast(kept, without_room)


async def of_targets(client: Client, targets: Iterable[DeleteTarget]) -> DeletionForecast:
    """Return the forecast for the claims and namespaces among some objects. Raises ApiError."""
    names: dict[str, set[str]] = {}
    for target in targets:
        if target.kind.resource == claims.CLAIMS:
            names.setdefault(target.namespace, set()).add(target.name)
        elif target.kind.resource == "namespaces":
            names.setdefault(target.name, set()).add("")
    return await of_claims(client, names)


async def ways_back(client: Client, forecast: DeletionForecast, *, has_waited: bool) -> list[str]:
    """Return the lines to print, with each volume's command once it is known. Raises ApiError."""
    if not (forecast.kept and has_waited):
        return forecast.lines
    from holdfast.api.client import deleted_volumes

    commands = [
        f"  holdfast volume adopt {each.name} -n {each.namespace}   # the claim {each.claim}"
        for each in await deleted_volumes.list_all(client)
        if each.name in forecast.kept
    ]
    title = f"The data stays for {deleted.KEEP_DAYS} days, unless the disk fills. To take it back:"
    ways = [title, *list_first(commands, SHOWN_MAX)] if commands else []
    return [*forecast._replace(kept={}).lines, *ways]
