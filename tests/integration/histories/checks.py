"""Check a run of real control nodes with the consistency checkers in `tests.sim.checkers`.

There are two inputs. A `Disk` is the change history that one store member held at the end of the
run, and shows what happened. The `Ledger` is the clients' record of their requests, responses and
watch events, and shows what they observed.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from holdfast.control.store import epochs
from holdfast.control.store.commands import Change
from tests.integration.histories.ledger import Disk, Ledger
from tests.integration.histories.revision_inference import infer_revisions
from tests.sim.checkers import acknowledged, once, registers, replay, watches
from tests.sim.history import History
from tests.sim.violations import Checker

VIOLATIONS_MAX = 50


def check_run(ledger: Ledger, disks: Mapping[int, Disk]) -> list[str]:
    """Return one line per violation, prefixed with the one-letter code of its `Checker`.

    `disks` maps member numbers to their stored data.
    """
    violations = []
    for checker, message in _violations(ledger, disks):
        violations.append(f"{checker}: {message}")
        if len(violations) == VIOLATIONS_MAX:
            break
    return violations


def check_leaders(leaders: Iterable[tuple[int, str]]) -> list[str]:
    """Return one line for each term with several leaders, given the logged (term, host) pairs."""
    hosts: dict[int, dict[str, None]] = {}
    for term, host in leaders:
        hosts.setdefault(term, {})[host] = None
    return [
        f"{Checker.LEADERS}: {' and '.join(term_leaders)} both led in term {term}"
        for term, term_leaders in sorted(hosts.items())
        if len(term_leaders) > 1
    ]


def _violations(ledger: Ledger, disks: Mapping[int, Disk]) -> Iterator[tuple[Checker, str]]:
    """Run every checker, and yield each violation with the checker that found it.

    The checks are: progress after the faults (LIVENESS), equal data on all members (SAMENESS),
    responses that match the state at their revision (REPLAY), linearizability, no lost acknowledged
    write (ACKNOWLEDGED), no retried write applied twice (ONCE), and correct watches.
    """
    for failure in ledger.liveness_failures:
        yield Checker.LIVENESS, failure
    for message in _check_members_agree(disks):
        yield Checker.SAMENESS, message
    longest = max(disks.values(), key=lambda disk: disk.revision)
    ledger.history.compact_revision = max(disk.compact_revision for disk in disks.values())
    history, unmatched = infer_revisions(ledger.history, longest.changes)
    for message in unmatched:
        yield Checker.REPLAY, message
    watch_history = History(
        [], history.watches, longest.changes, compact_revision=history.compact_revision
    )
    revision_by_member = {member: disk.revision for member, disk in disks.items()}
    checks = (
        (Checker.REPLAY, replay.check(history)),
        (Checker.LINEARIZABILITY, registers.check(history)),
        (Checker.ACKNOWLEDGED, acknowledged.check(history, revision_by_member)),
        (Checker.ONCE, once.check(history)),
        (Checker.WATCHES, watches.check(watch_history)),
    )
    for checker, messages in checks:
        for message in messages:
            yield checker, message


def _check_members_agree(disks: Mapping[int, Disk]) -> Iterator[str]:
    """Yield a violation unless all members hold the same complete history and state."""
    first = min(disks)
    for member in sorted(disks):
        other = disks[member]
        if other.compact_revision:
            yield f"member {member} has no history below revision {other.compact_revision}"
        differing = _first_difference(_until_shutdown(disks[first]), _until_shutdown(other))
        twin = min(each for each in disks if disks[each].changes == other.changes)
        reference = disks[twin]
        if differing:
            yield f"members {first} and {member} hold different changes: {differing}"
        elif (reference.revision, reference.checksum) != (other.revision, other.checksum):
            yield (
                f"members {twin} and {member} ended at different (revision, checksum): "
                f"{reference.revision, reference.checksum} and {other.revision, other.checksum}"
            )


def _until_shutdown(disk: Disk) -> Sequence[Change]:
    """Return the changes without the epochs at their end.

    The members do not stop in the same instant, so two may elect a leader, which begins an epoch.
    """
    changes = list(disk.changes)
    while changes and changes[-1].key == epochs.KEY:
        changes.pop()
    return changes


def _first_difference(changes: Sequence[Change], other: Sequence[Change]) -> str:
    """Describe the first difference between two members' changes, or return ""."""
    for left, right in zip(changes, other, strict=False):
        if left != right:
            return f"{left.key.name}@{left.revision} and {right.key.name}@{right.revision}"
    if len(changes) != len(other):
        return f"{len(changes)} and {len(other)} changes"
    return ""
