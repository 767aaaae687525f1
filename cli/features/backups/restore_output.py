"""Formats the plan and the result of `holdfast restore`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.backups import backups, restores
from holdfast.api.features.backups.restore.objects import annotation, describe
from holdfast.api.features.backups.restore.plan import RestoreAction, RestoreItem, RestorePlan
from holdfast.api.objects.storage import claims
from holdfast.api.values import times
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.bulk.batching import BulkKey
    from holdfast.api.features.backups.restore.choice import RestoreSources
    from holdfast.api.features.backups.restore.data import ClaimProgress

NAMED_MAX = 20
"""The most objects that one section names, without --verbose."""


def plan_lines(backup: Backup, plan: RestorePlan, *, verbose: bool) -> Iterator[str]:
    """Yield the lines that say what a restore would do."""
    yield f"Backup {plan.backup}, taken at {times.time_text(backups.taken_at(backup))}"
    for action, title, is_counted in (
        (RestoreAction.CREATE, "Create", True),
        (RestoreAction.REPLACE, "REPLACE", False),
        (RestoreAction.RESTORED, "Already restored", True),
        (RestoreAction.SAME, "Already as in the backup", True),
        (RestoreAction.KEEP, "Keep as they are now, not as in the backup", False),
        (RestoreAction.FORBIDDEN, "Leave out, because you may not create them", True),
    ):
        items = plan.with_action(action)
        if is_counted and not verbose:
            yield from _section(title, _counts(items))
        else:
            is_whole = verbose or action is RestoreAction.REPLACE
            yield from _section(title, [_name(item) for item in items], is_whole=is_whole)
    created = plan.with_action(RestoreAction.CREATE)
    replaced = [f"{i.key.namespace}/{i.key.name}" for i in created if i.replaces is not None]
    yield from _section("REPLACE the data of these claims, and restart their pods", replaced)
    fills = [_fill(item) for item in created if item.data_bytes is not None]
    yield from _section("Fill with data", fills, is_whole=verbose)
    hidden = [f"{resource} in {name}" if name else resource for resource, name in plan.withheld]
    yield from _section("Leave out, because you may not read them", hidden, is_whole=verbose)
    if verbose:
        for reason in dict.fromkeys(reason for reason, _ in plan.skipped):
            counts = [
                f"{n} {key[1]}" for key, n in sorted(plan.skipped.items()) if key[0] == reason
            ]
            yield from _section(f"Leave out, because {reason}", counts)
    if plan.skipped and not verbose:
        count = sum(plan.skipped.values())
        yield f"Leave out {count} other objects, such as generated ones (see --verbose)"
    written = plan.with_action(RestoreAction.CREATE, RestoreAction.REPLACE)
    changes = [f"{describe(item.key)}: {text}" for item in written for text in item.changes]
    yield from _section("Change, so that the copy cannot act on the original", changes)
    yield from message_lines("Hold back from the copy", plan.held_back)
    notes = [f"{describe(item.key)}: {item.note}" for item in written if item.note]
    yield from _section("Note", notes)


def source_lines(sources: RestoreSources) -> Iterator[str]:
    """Yield the lines that say which namespaces come from which other backups, and which do not."""
    others = sorted(sources.namespaces.items())
    yield from _section("From other backups", [f"{name}: {_dated(item)}" for name, item in others])
    passed_over = [
        f"{name}: {_dated(item)}: {backups.defects(item, name)[0]}"
        for name, item in sorted(sources.passed_over.items())
    ]
    yield from _section("Newer, but not good, so restored only if you name them", passed_over)
    deleted = [
        f"{name} (to get it back: holdfast restore {item.metadata.name} -n {name})"
        for name, item in sorted(sources.deleted.items())
    ]
    yield from _section("Leave out these namespaces, which had been deleted", deleted)


def _dated(backup: Backup) -> str:
    return f"{backup.metadata.name}, taken at {times.time_text(backups.taken_at(backup))}"


def message_lines(title: str, messages: Mapping[BulkKey, str]) -> Iterator[str]:
    """Yield a section with a message for each object, or nothing if there is none."""
    return _section(title, [f"{describe(key)}: {text}" for key, text in messages.items()])


def progress_text(states: Mapping[BulkKey, ClaimProgress]) -> str:
    """Return one line about the claims that are being filled."""
    pending = [key for key in states if states[key].reason != restores.RestoreReason.RESTORED]
    text = f"{len(states) - len(pending)} of {len(states)} claims have their data"
    if not pending:
        return text
    key = min(pending, key=lambda key: states[key].reason != restores.RestoreReason.RESTORING)
    return f"{text}; {key.namespace}/{key.name}: {states[key].message}"


def _section(title: str, lines: Sequence[str], *, is_whole: bool = True) -> Iterator[str]:
    if lines:
        yield f"{title}:"
        yield from (f"  {line}" for line in (lines if is_whole else lines[:NAMED_MAX]))
        if not is_whole and len(lines) > NAMED_MAX:
            yield f"  and {len(lines) - NAMED_MAX} more (see --verbose)"


def _counts(items: Iterable[RestoreItem]) -> list[str]:
    by_namespace: dict[str, Counter[str]] = {}
    for item in items:
        by_namespace.setdefault(item.key.namespace, Counter())[item.key.resource] += 1
    return [
        f"{f'in {namespace}' if namespace else 'cluster-wide'}: "
        + ", ".join(f"{count} {resource}" for resource, count in counts.items())
        for namespace, counts in sorted(by_namespace.items())
    ]


def _name(item: RestoreItem) -> str:
    is_kept_claim = item.key.resource == claims.CLAIMS and item.action is RestoreAction.KEEP
    return describe(item.key) + (" (its data is not restored)" if is_kept_claim else "")


def _fill(item: RestoreItem) -> str:
    name, source = f"{item.key.namespace}/{item.key.name}", restores.SOURCE_CLAIM
    origin = annotation(item.tree, source)
    size = size_text(item.data_bytes or 0)
    details = [size, *([] if origin == name else [f"from {origin}"])]
    details += [f"in the backup {item.origin}"] if item.origin else []
    return f"{name} ({', '.join(details)})"
