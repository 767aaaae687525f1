"""Decides as whom a schedule takes its backups.

A schedule belongs to its namespace, or to the cluster, and outlives the user who set it. Its hooks
are that user's commands, so they run only for as long as the user may run them (I15).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.backups import backups
from holdfast.api.identity import ACCOUNT_PREFIX, Identity
from holdfast.control.features.backups.admission import permission_problem

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import BackupSchedule
    from holdfast.control.controllers.reconcile import ClusterView


def author(view: ClusterView, schedule: BackupSchedule) -> Identity | None:
    """Return the user who set a schedule, or None if they may no longer take its backups.

    With None, the controller takes them in its own name, and must leave out the hooks.
    """
    user = backups.creator(schedule.status.creator)
    namespaces = schedule.spec.template.namespaces
    return None if _is_removed(view, user) or permission_problem(user, namespaces, view) else user


def stopped_hooks(view: ClusterView, schedule: BackupSchedule) -> str:
    """Return why a schedule's backups go without its hooks, or ""."""
    if not schedule.spec.template.hooks or author(view, schedule) is not None:
        return ""
    name = schedule.status.creator.username
    return f"they were set by {name}, who may no longer run commands in its pods"


def _is_removed(view: ClusterView, user: Identity) -> bool:
    """Return whether a service account is gone. Bindings may still name it, or its groups."""
    if not user.name.startswith(ACCOUNT_PREFIX):
        return False
    namespace, _, name = user.name.removeprefix(ACCOUNT_PREFIX).partition(":")
    account = view.get("serviceaccounts", namespace, name)
    return account is None or user.uid not in ("", account.message.metadata.uid)
