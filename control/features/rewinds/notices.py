"""The stored notice of the latest rewind, and the decisions about it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, dataclass, fields, replace
from typing import NamedTuple

import orjson

from holdfast.api.kinds.cells import duration
from holdfast.api.values.times import time_text
from holdfast.control.store import epochs
from holdfast.control.store.commands import Key
from holdfast.control.store.epochs import RevisionGap
from holdfast.control.store.formats import RowLookup
from holdfast.system.text.phrases import format_count, join_first

KEY = Key("~rewinds", "", "latest")
REASON = "ClusterRewound"
NAMESPACE = "kube-system"
ACKNOWLEDGED = "holdfast.dev/rewind-acknowledged"
"""The annotation of NAMESPACE that ends the notice whose `kept` revision it names."""
NOTICE_S = 7 * 86400.0
"""After this time, a notice that holds back no pod ends by itself."""
SAME_REWIND_S = 600.0
"""In a store without epochs, evidence within this time is taken to be of one rewind."""
WITNESSES_MAX = 16
_WITNESSES_SHOWN = 3


@dataclass(frozen=True, slots=True)
class RewindNotice:
    """What is known about one rewind."""

    cluster_id: str
    kept: int
    """The last revision that survived."""
    resumed: int
    """The first revision afterwards, or 0 if the store has no epochs."""
    noticed_at: int
    """In Unix seconds, like the next two."""
    kept_at: int = 0
    """About when the surviving state was current, or 0 if that is unknown."""
    resumed_at: int = 0
    changes: int = 0
    """How many changes are known to be lost, or 0 if they cannot be counted."""
    witnesses: tuple[str, ...] = ()
    """The first nodes and control nodes that have seen lost changes."""
    is_settled: bool = False
    """Whether all nodes have confirmed that they run no StatefulSet's pod of the lost history."""

    def encode(self) -> bytes:
        """Return the value of the row."""
        return orjson.dumps(asdict(self))


class UnconfirmedNodes(NamedTuple):
    """The leader's live data: the nodes that the pods of StatefulSets wait for."""

    names: Sequence[str]


def stored(view: RowLookup) -> RewindNotice | None:
    """Return the latest notice, whether or not it has ended."""
    if (entry := view.get(*KEY)) is None:
        return None
    values = orjson.loads(entry.data)
    values["witnesses"] = tuple(values["witnesses"])
    return RewindNotice(**{field.name: values[field.name] for field in fields(RewindNotice)})


def current(view: RowLookup, now: float) -> RewindNotice | None:
    """Return the latest notice, unless it has ended."""
    notice = stored(view)
    if notice is None or (notice.is_settled and now >= notice.noticed_at + NOTICE_S):
        return None
    namespace = view.get("namespaces", "", NAMESPACE)
    acknowledged = namespace.message.metadata.annotations.get(ACKNOWLEDGED) if namespace else None
    return None if acknowledged == str(notice.kept) else notice


def is_evidence(gaps: Sequence[RevisionGap], latest: int, revision: int) -> bool:
    """Return whether a revision that someone has seen shows a rewind that nobody asked for."""
    gap = epochs.gap_with(gaps, revision)
    return not gap.is_expected if gap else latest < revision <= epochs.REVISION_MAX


def notice_of(cluster_id: str, gap: RevisionGap | None, latest: int, now: float) -> RewindNotice:
    """Return a notice without witnesses, for a revision in `gap`, or else above `latest`."""
    if gap is None:
        return RewindNotice(cluster_id, latest, 0, int(now))
    return RewindNotice(cluster_id, gap.last, gap.first, int(now), gap.written_at, gap.began_at)


def with_witness(
    known: RewindNotice | None, found: RewindNotice, witness: str, seen: int | None
) -> RewindNotice:
    """Return the notice to store once a witness has shown the rewind `found`.

    `seen` is the witness's revision, or None if the store's revisions do not count changes.
    """
    if known is not None and 0 < found.resumed < known.resumed:
        return known
    is_same = (
        known is not None
        and known.resumed == found.resumed
        and (found.resumed or found.noticed_at < known.noticed_at + SAME_REWIND_S)
    )
    notice = known if known is not None and is_same else found
    changes = 0 if seen is None else epochs.lost_changes(notice.kept, seen)
    return replace(
        notice,
        changes=max(notice.changes, changes),
        witnesses=tuple(dict.fromkeys((*notice.witnesses, witness)))[:WITNESSES_MAX],
        is_settled=False,
    )


def describe(notice: RewindNotice) -> str:
    """Say that the cluster was rewound, and by how much."""
    extent = ""
    if 0 < notice.kept_at <= notice.resumed_at:
        lost_s = notice.resumed_at - notice.kept_at
        extent = f" by about {duration(lost_s)}, to its state of {time_text(notice.kept_at)}"
    changes = f"at least {format_count(notice.changes, 'change')}" if notice.changes else "changes"
    return (
        f"the cluster went back in time{extent}, as when a disk is restored from a snapshot: it "
        f"has lost {changes} that {join_first(notice.witnesses, _WITNESSES_SHOWN)} had seen"
    )


def describe_wait(nodes: Sequence[str]) -> str:
    """Say why the pods of StatefulSets do not start."""
    names = join_first(nodes, _WITNESSES_SHOWN) if nodes else "a node"
    return f"{names} may still run pods of StatefulSets that the rewound cluster has forgotten"
