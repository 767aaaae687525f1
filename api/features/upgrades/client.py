"""Resume, roll back and finish upgrades, for the command line and the dashboard.

The functions print nothing, return once the request is recorded, and raise ApiError.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.upgrades import upgrades
from holdfast.api.features.upgrades.upgrades import UpgradeAction, UpgradePhase
from holdfast.api.rpc.v1 import upgrades_pb2 as wire

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.upgrades.v1.upgrades_pb2 import ClusterUpgrade

_CONFLICTS_MAX = 20


async def latest(client: Client) -> ClusterUpgrade | None:
    """Return the cluster's latest upgrade, or None if it has had none."""
    return upgrades.latest((await client.list(upgrades.RESOURCE)).objects)


async def resume(client: Client, skipped: Collection[str] = ()) -> ClusterUpgrade:
    """Let the latest upgrade, or its rollback, go on after a failure or without some nodes."""
    return await _request(client, None, skipped)


async def roll_back(client: Client, skipped: Collection[str] = ()) -> ClusterUpgrade:
    """Have the machines return to the release that they ran before the latest upgrade."""
    return await _request(client, UpgradeAction.ROLL_BACK, skipped)


async def finish(client: Client) -> int:
    """Raise the data format, also after an upgrade by other means, and return the new one."""
    upgrade = await latest(client)
    if upgrade is not None and not upgrades.is_closed(upgrade):
        await _request(client, UpgradeAction.FINISH, ())
    method, read = f"/{upgrades.SERVICE}/RaiseFormat", wire.RaiseFormatReply.FromString
    reply: wire.RaiseFormatReply = await client.unary(method, wire.RaiseFormatRequest(), read)
    return reply.format


async def _request(
    client: Client, action: UpgradeAction | None, skipped: Collection[str]
) -> ClusterUpgrade:
    for _ in range(_CONFLICTS_MAX):
        if (upgrade := await latest(client)) is None:
            message = "this cluster has not been upgraded with `holdfast upgrade`"
            raise ApiError(Reason.NOT_FOUND, message)
        spec = upgrade.spec
        if obstacle := upgrades.why_not(upgrade, action or spec.action):
            raise ApiError(Reason.CONFLICT, obstacle)
        if upgrades.is_closed(upgrade):
            return upgrade
        spec.action = action or spec.action
        spec.skippedMachines[:] = sorted({*spec.skippedMachines, *skipped})
        if upgrade.status.phase == UpgradePhase.FAILED:
            spec.attempt += 1
        try:
            upgrade.CopyFrom(await client.update(upgrades.RESOURCE, upgrade))
            return upgrade
        except ApiError as error:
            if error.reason is not Reason.CONFLICT:
                raise
    raise ApiError(Reason.CONFLICT, "the upgrade kept changing: try again")
