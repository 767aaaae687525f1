"""Apply what a deploy stores, unless the cluster has changed since its author decided that (I23).

The client compares its values with the cluster's before it builds. Another release may come
between that and its own, so the leader checks that the comparison still holds.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Iterator, Mapping
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.messages import copy_of
from holdfast.api.release import BASE_VERSION
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationValues, EnvFileValues

_NAMED_MAX = 5


def check_compared(values: ApplicationValues, previous: ApplicationValues | None) -> None:
    """Raise ApiError if a request has skipped the comparison that an earlier deploy has made."""
    if previous is not None and previous.compared and not values.compared:
        raise ApiError(
            Reason.CONFLICT,
            "this deploy has not compared its values with the stored ones: run it again, with"
            f" holdfast {BASE_VERSION} or later",
        )


def updated(
    stored: Mapping[str, bytes],
    named: Collection[str],
    values: ApplicationValues,
    previous: ApplicationValues | None,
) -> dict[str, bytes]:
    """Return the stored variables after a request has set or removed the `named` ones.

    `values` came with it, and `previous` are those of the release in effect. Raises ApiError.
    """
    if stale := [*dict.fromkeys(_stale(stored, named, values, previous))]:
        listed = phrases.join_first(stale, _NAMED_MAX)
        message = f"the cluster's {listed} changed after this deploy began: deploy again"
        raise ApiError(Reason.CONFLICT, message)
    others = {name: value for name, value in stored.items() if name not in named}
    return others | {name: values.stored[name] for name in named if name in values.stored}


def shell_of(values: ApplicationValues, stored: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return a request's values from the shell. Only an answer lets one overrule a stored one."""
    known = values.update.earlier
    return {n: value for n, value in values.shell.items() if n in known or n not in stored}


def still_stored(record: EnvFileValues, stored: Container[str]) -> EnvFileValues:
    """Return the record of an env file without the variables that are no longer stored."""
    result = copy_of(record)
    for name in (name for name, key in record.storedAs.items() if key not in stored):
        del result.storedAs[name]
    return result


def _stale(
    stored: Mapping[str, bytes],
    named: Collection[str],
    values: ApplicationValues,
    previous: ApplicationValues | None,
) -> Iterator[str]:
    """Yield the variables and env files that are neither as the author saw nor wants them."""
    if not values.HasField("update"):
        return
    update = values.update
    is_late = update.isFirst and previous is not None
    for name in sorted(named):
        seen = () if is_late else (update.earlier.get(name),)
        if stored.get(name) not in (*seen, values.stored.get(name)):
            yield name
    for name in sorted(values.shell):
        if stored.get(name) not in (None, update.earlier.get(name), values.shell[name]):
            yield name
    earlier = {each.path: each for each in update.earlierFiles}
    if previous is None:
        return
    present = {each.path: still_stored(each, stored) for each in previous.envFiles}
    for own in values.envFiles:
        if own.path in present and present[own.path] not in (earlier.get(own.path), own):
            yield own.path
