"""Shows the page the latest upgrade, and resumes it, rolls it back or finishes it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from holdfast.api import codec
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.upgrades import client, upgrades
from holdfast.api.features.upgrades.upgrades import UpgradeAction, UpgradePhase
from holdfast.control.dashboard.extensions import DashboardExtensions
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.viewer import DashboardViewer, Send

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.upgrades.v1.upgrades_pb2 import ClusterUpgrade

_RESUME = "Resume"
_STEPS: dict[str, Callable[[Client], Awaitable[object]]] = {
    _RESUME: client.resume,
    UpgradeAction.ROLL_BACK: client.roll_back,
    UpgradeAction.FINISH: client.finish,
}


def register(dashboard: DashboardExtensions) -> None:
    """Add the actions."""
    dashboard.actions |= {"upgrade": _show, "upgrade-step": _take_step}


async def _show(viewer: DashboardViewer, _fields: JsonFields, send: Send) -> None:
    if (upgrade := await client.latest(viewer.client)) is None:
        await send({"upgrade": None, "steps": []})
    else:
        await send({"upgrade": codec.to_json(upgrade), "steps": _possible_steps(upgrade)})


async def _take_step(viewer: DashboardViewer, fields: JsonFields, _send: Send) -> None:
    """Act only on the upgrade that the user saw, because a dialog can stay open for long."""
    name, step = fields.required_text("name"), fields.text("step")
    if step not in _STEPS:
        raise ApiError(Reason.BAD_REQUEST, f"step must be one of {', '.join(_STEPS)}")
    upgrade = await client.latest(viewer.client)
    if upgrade is None or upgrade.metadata.name != name or step not in _possible_steps(upgrade):
        raise ApiError(Reason.CONFLICT, "the upgrade has changed, and no longer allows this step")
    await _STEPS[step](viewer.client)


def _possible_steps(upgrade: ClusterUpgrade) -> list[str]:
    if upgrades.is_closed(upgrade):
        return []
    is_possible = {
        UpgradeAction.ROLL_BACK: upgrade.spec.action == UpgradeAction.UPGRADE,
        _RESUME: upgrade.status.phase == UpgradePhase.FAILED and not upgrades.is_active(upgrade),
        UpgradeAction.FINISH: not upgrades.why_not(upgrade, UpgradeAction.FINISH),
    }
    return [step for step, possible in is_possible.items() if possible]
