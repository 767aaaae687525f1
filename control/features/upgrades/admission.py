"""Admits one upgrade at a time, and only from the group system:masters.

An upgrade runs code as root on every machine, so no role can grant it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api import release
from holdfast.api.errors import ApiError, Cause, Reason
from holdfast.api.features.machines import machines
from holdfast.api.features.upgrades import upgrades
from holdfast.api.features.upgrades.upgrades import RESOURCE, UpgradeAction
from holdfast.api.identity import ADMINS, Identity
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionRegistry
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.store import formats

if TYPE_CHECKING:
    from holdfast.api.upgrades.v1.upgrades_pb2 import ClusterUpgrade


def require_administrator(caller: Identity) -> None:
    """Raise ApiError unless the caller may upgrade the cluster."""
    if ADMINS not in caller.groups:
        message = f"an upgrade runs code as root on every machine, so it needs the group {ADMINS}"
        raise ApiError(Reason.FORBIDDEN, message, RESOURCE)


class ClusterUpgradeStrategy(Strategy):
    """Checks the caller of every write, and the cluster's state for a new upgrade."""

    checks_permissions = True

    def admit(
        self, new: ClusterUpgrade, old: ClusterUpgrade | None, context: RequestContext
    ) -> None:
        require_administrator(context.caller)
        if old is not None:
            if old.spec.action != new.spec.action == UpgradeAction.FINISH:
                _require_control_nodes_on(new.spec.release, context)
            return
        if new.spec.action != UpgradeAction.UPGRADE:
            raise ApiError(Reason.BAD_REQUEST, "spec.action of a new upgrade must be Upgrade")
        target = release.Release(new.spec.release, new.spec.dataFormat)
        if obstacle := release.incompatibility(target, formats.in_view(context.view)):
            raise ApiError(Reason.CONFLICT, obstacle)
        latest = upgrades.latest(entry.message for entry in context.view.list(RESOURCE))
        if latest is not None:
            _require_rest(latest)
        if new.metadata.name != (expected := upgrades.name_after(latest)):
            raise ApiError(Reason.CONFLICT, f"metadata.name of the next upgrade must be {expected}")

    def validate_status(self, _new: object, _old: object, context: RequestContext) -> list[Cause]:
        require_administrator(context.caller)
        return []

    def check_delete(self, old: ClusterUpgrade, context: RequestContext) -> None:
        require_administrator(context.caller)
        _require_rest(old)


def _require_control_nodes_on(name: str, context: RequestContext) -> None:
    """Raise ApiError if a control node reports a release other than the named one.

    One may have been switched back by hand, and a request to finish cannot be withdrawn.
    """
    for entry in context.view.list(machines.RESOURCE):
        if entry.message.status.controlRelease not in ("", name):
            message = f"control node {entry.key.name} does not run {name}: upgrade it again first"
            raise ApiError(Reason.CONFLICT, message)


def _require_rest(upgrade: ClusterUpgrade) -> None:
    if upgrades.is_active(upgrade):
        message = (
            f"{upgrade.metadata.name} to {upgrade.spec.release} is in progress: wait for it, or "
            "run `holdfast upgrade rollback`"
        )
        raise ApiError(Reason.CONFLICT, message)


def register(admission: AdmissionRegistry) -> None:
    """Add the strategy of ClusterUpgrades."""
    admission.add_strategies({RESOURCE: ClusterUpgradeStrategy()})
