"""Chooses the backups for a restore that does not name one.

A good backup is always preferred to a newer one that is incomplete or not of one moment (I21).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups
from holdfast.api.values import times
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup

CLUSTER_FLAG = "--source-cluster"
CLUSTERS_NAMED_MAX = 10


@dataclass(frozen=True, slots=True)
class RestoreSources:
    """The backups from which one restore takes its parts."""

    main: Backup
    """The backup of everything that `namespaces` does not list."""
    namespaces: Mapping[str, Backup] = field(default_factory=dict)
    """The namespaces that come from another backup."""
    passed_over: Mapping[str, Backup] = field(default_factory=dict)
    """For each namespace that has one, the newest backup that is not good, and was not chosen."""
    deleted: Mapping[str, Backup] = field(default_factory=dict)
    """The namespaces that were gone before `main` was taken, each with its best backup."""
    earlier: Sequence[Backup] = ()
    """The backups that may give a claim the files which the backup of its namespace leaves out."""

    def of(self, namespace: str) -> Backup:
        """Return the backup of a namespace."""
        return self.namespaces.get(namespace, self.main)


def for_each_namespace(
    available: Iterable[Backup],
    *,
    repository: str = "",
    schedule: str = "",
    cluster: str = "",
    namespaces: Collection[str] = (),
) -> RestoreSources:
    """Return the newest good backup of each namespace. Empty arguments select all.

    The newest backup of the whole cluster gives the cluster-wide objects, and says which namespaces
    existed then. Those of later backups are added. `cluster` is the start of a `status.cluster`.
    Raises ApiError if there is no backup, or if they are of several clusters.
    """
    usable = [
        backup
        for backup in _usable(available, repository, schedule)
        if backup.status.cluster.startswith(cluster)
        and (not namespaces or not set(namespaces).isdisjoint(backup.status.namespaces))
    ]
    histories: dict[str, list[Backup]] = {}
    for backup in usable:
        for name in backup.status.namespaces:
            if not namespaces or name in namespaces:
                histories.setdefault(name, []).append(backup)
    if (absent := [name for name in namespaces if name not in histories]) or not usable:
        raise _none_found(repository, schedule, absent, cluster)
    _require_one_cluster(usable)
    best = {name: _best(history, [name]) for name, history in histories.items()}
    whole = [] if namespaces else [backup for backup in usable if not backup.spec.namespaces]
    main = whole[-1] if whole else max(best.values(), key=backups.age_order)
    deleted = {
        name: best.pop(name)
        for name, history in histories.items()
        if whole
        and name not in main.status.namespaces
        and backups.taken_at(history[-1]) < backups.taken_at(main)
    }
    return RestoreSources(
        main,
        {name: backup for name, backup in best.items() if backup is not main},
        {name: histories[name][-1] for name in best if histories[name][-1] is not best[name]},
        deleted,
        usable,
    )


def newest(
    available: Iterable[Backup], *, repository: str, schedule: str, namespaces: Collection[str]
) -> Backup:
    """Return the one best backup that has all the namespaces. Empty arguments select all.

    Without namespaces, a backup of the whole cluster is preferred. Raises ApiError if there is no
    backup, or if the candidates are of different things, so that the choice would be a guess.
    """
    candidates = [
        backup
        for backup in _usable(available, repository, schedule)
        if set(namespaces) <= set(backup.status.namespaces)
    ]
    if not namespaces and not schedule:
        candidates = [backup for backup in candidates if not backup.spec.namespaces] or candidates
    if not candidates:
        raise _none_found(repository, schedule, namespaces, "")
    by_origin = {
        (backup.status.cluster, *(() if namespaces or schedule else backup.spec.namespaces)): backup
        for backup in candidates
    }
    if len(by_origin) > 1:
        names = ", ".join(backup.metadata.name for backup in by_origin.values())
        message = "the backups are of different clusters or namespaces, so name one"
        raise ApiError(Reason.BAD_REQUEST, f"{message}; the newest of each are {names}")
    return _best(candidates, namespaces or [""])


def newest_of_claim(available: Iterable[Backup], namespace: str, claim: str) -> Backup | None:
    """Return the newest backup with a claim's files as of one moment, or else with its files."""
    found = [
        (backups.is_consistent(volume), backups.age_order(backup), backup)
        for backup in available
        if backups.is_usable(backup) and (volume := backups.saved_volume(backup, namespace, claim))
    ]
    return max(found, key=lambda item: item[:2])[2] if found else None


def going_back(available: Iterable[Backup], first: Backup) -> list[Backup]:
    """Return a backup and the earlier ones of its cluster and repository, the newest first."""
    earlier = (
        backup
        for backup in _usable(available, first.spec.repository, "")
        if backups.age_order(backup) < backups.age_order(first)
        and backup.status.cluster == first.status.cluster
    )
    return [first, *sorted(earlier, key=backups.age_order, reverse=True)]


def _usable(available: Iterable[Backup], repository: str, schedule: str) -> list[Backup]:
    """Return the backups that can be restored, the oldest first."""
    return [
        backup
        for backup in sorted(available, key=backups.age_order)
        if backups.is_usable(backup)
        and repository in ("", backup.spec.repository)
        and schedule in ("", backup.spec.schedule)
    ]


def _best(history: Sequence[Backup], namespaces: Collection[str]) -> Backup:
    """Return the newest backup that is good for the namespaces, or else the newest."""
    good = (b for b in reversed(history) if all(backups.is_good(b, name) for name in namespaces))
    return next(good, history[-1])


def _none_found(
    repository: str, schedule: str, namespaces: Collection[str], cluster: str
) -> ApiError:
    message = "there is no completed backup"
    message += f' of the cluster "{cluster}"' if cluster else ""
    message += f' of the schedule "{schedule}"' if schedule else ""
    message += f" with the namespaces {', '.join(namespaces)}" if namespaces else ""
    message += f' in the repository "{repository}"' if repository else ""
    return ApiError(Reason.NOT_FOUND, message)


def _require_one_cluster(usable: Sequence[Backup]) -> None:
    latest = {backup.status.cluster: backup for backup in usable}
    if len(latest) == 1:
        return
    lines = [
        f"\n  {CLUSTER_FLAG} {backup.status.cluster[:13]}: its newest backup is"
        f" {backup.metadata.name}, taken at {times.time_text(backups.taken_at(backup))},"
        f" with {phrases.join_first(list(backup.status.namespaces), 6)}"
        for backup in sorted(latest.values(), key=backups.age_order, reverse=True)
    ]
    message = f"the backups are of {len(latest)} clusters, so add one of these flags:"
    raise ApiError(Reason.BAD_REQUEST, message + "".join(lines[:CLUSTERS_NAMED_MAX]))
