"""Decides which nodes get a repository's credentials, because their agents cannot use the relay.

A node reports its own features, so claiming to be old must not be enough. The old nodes are
recorded once for each repository. That list only shrinks, and it expires.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups
from holdfast.api.features.volumes import moves

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import BackupRepository
    from holdfast.control.controllers.reconcile import ClusterView

GRACE_S = 30 * 86400


def is_old(view: ClusterView, node: str) -> bool:
    """Return whether a node's agent can save volumes, but only with a repository's credentials."""
    entry = view.get("nodes", "", node)
    features = entry.message.status.declaredFeatures if entry else ()
    # Moves and backups came with the same release.
    return moves.FEATURE in features and backups.RELAY_FEATURE not in features


def record(view: ClusterView, repository: BackupRepository, now: float) -> None:
    """Bring `status.directAccess` up to date in a copy of a repository."""
    access = repository.status.directAccess
    if not repository.status.HasField("directAccess"):
        statuses = (entry.message.status for entry in view.list(backups.REPOSITORIES))
        earlier = [status.directAccess for status in statuses if status.HasField("directAccess")]
        if earlier:  # Another repository does not give a node another chance.
            access.CopyFrom(earlier[0])
        else:
            access.nodes.extend(entry.key.name for entry in view.list("nodes"))
            access.until.seconds = int(now) + GRACE_S
    nodes = access.nodes if now < access.until.seconds else ()
    access.nodes[:] = [node for node in nodes if is_old(view, node)]


def is_needed(view: ClusterView, node: str, url: str, now: float) -> bool:
    """Return whether a node must get the credentials for `url`, the repository of some volumes.

    Raises ApiError if it must but may not.
    """
    if not is_old(view, node):
        return False
    for entry in view.list(backups.REPOSITORIES):
        repository: BackupRepository = entry.message
        if url.rpartition("/volumes/")[0] != repository.spec.url.rstrip("/"):
            continue
        if not repository.status.HasField("directAccess"):
            message = f'repository "{entry.key.name}" has not been opened yet'
            raise ApiError(Reason.UNAVAILABLE, message)
        access = backups.direct_access(repository)
        if node in access.nodes and now < access.until.seconds:
            return True
    message = (
        f'the agent of node "{node}" is too old to work without the credentials of the repository:'
        " upgrade it, or list it in spec.directAccess of the BackupRepository"
    )
    raise ApiError(Reason.FORBIDDEN, message)
