"""Adds upgrades to a control node. Their code is loaded when the cluster has one that is open."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from functools import cached_property
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.upgrades import upgrades
from holdfast.api.features.upgrades.upgrades import RESOURCE
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import upgrades_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.cluster.manager import ControlManager, LeaderTerm, RpcGuards
from holdfast.control.features.machines.setup import reboot_holds
from holdfast.control.features.upgrades.admission import require_administrator
from holdfast.control.informer import wait_until
from holdfast.control.rpc.interceptors import leader_only, unary
from holdfast.control.store import formats
from holdfast.system.process import imports
from holdfast.system.process.concurrency import shield

if TYPE_CHECKING:
    from holdfast.api.upgrades.v1.upgrades_pb2 import ClusterUpgrade
    from holdfast.control.features.upgrades.packages import PackageStore


def register(manager: ControlManager) -> None:
    """Add the service and the leader's component, and hold back reboots and the data format."""
    service = UpgradesService(manager)
    manager.hooks.services.append(service.handlers)
    manager.hooks.leader_components["upgrades"] = service.lead
    manager.hooks.format_holds.append(service.holds_format)
    manager.shared(reboot_holds).append(service.why_not_reboot)


class UpgradesService:
    """Implements holdfast.api.rpc.v1.Upgrades."""

    def __init__(self, manager: ControlManager) -> None:
        self._manager = manager

    def handlers(self, rpc: RpcGuards) -> Iterator[ServiceHandler]:
        """Yield the handler to register with the gRPC server."""
        raise_format = leader_only(rpc.require, self._raise_format)
        methods = {
            "UploadPackage": unary(
                "Upgrades/UploadPackage", rpc.authenticate, wire.PackageChunk, self._upload
            ),
            "DownloadPackage": unary(
                "Upgrades/DownloadPackage",
                rpc.authenticate,
                wire.DownloadPackageRequest,
                self._download,
            ),
            "RaiseFormat": unary(
                "Upgrades/RaiseFormat", rpc.authenticate, wire.RaiseFormatRequest, raise_format
            ),
        }
        yield ServiceHandler(upgrades.SERVICE, methods)

    async def lead(self, term: LeaderTerm) -> None:
        """Carry out the upgrades until cancelled."""
        cache = self._manager.cache
        while True:
            await wait_until(cache, lambda: not all(map(upgrades.is_closed, self._all())), RESOURCE)
            await imports.preload(f"{__package__}.runner")
            from holdfast.control.features.upgrades.runner import run_upgrades

            await run_upgrades(self._manager, term.number)

    def holds_format(self) -> bool:
        """Return whether the data format waits for `holdfast upgrade finish`."""
        running = {each.version for each in self._manager.member_list.releases()}
        return upgrades.holds_format(self._all(), running)

    def why_not_reboot(self) -> str:
        """Return why no reboot may start, or ""."""
        return "an upgrade is running" if any(map(upgrades.is_active, self._all())) else ""

    def _all(self) -> list[ClusterUpgrade]:
        return [entry.message for entry in self._manager.cache.list(RESOURCE)]

    @cached_property
    def _packages(self) -> PackageStore:
        from holdfast.control.features.upgrades.packages import PackageStore

        return PackageStore(self._manager.config.data_dir / "packages")

    async def _upload(self, chunk: wire.PackageChunk, caller: Identity) -> wire.UploadPackageReply:
        require_administrator(caller)
        latest = upgrades.latest(self._all())
        needed = [package.sha256 for package in latest.spec.packages] if latest else []
        offset = await asyncio.to_thread(self._packages.write, chunk, needed)
        return wire.UploadPackageReply(offset=offset)

    async def _download(
        self, request: wire.DownloadPackageRequest, caller: Identity
    ) -> wire.PackageChunk:
        if not caller.node:
            require_administrator(caller)
        return await asyncio.to_thread(self._packages.read, request.sha256, request.offset)

    async def _raise_format(
        self, _request: wire.RaiseFormatRequest, caller: Identity
    ) -> wire.RaiseFormatReply:
        require_administrator(caller)
        manager, latest = self._manager, upgrades.latest(self._all())
        if latest is not None and upgrades.can_go_back(latest):
            message = f"{latest.metadata.name} is not finished: see `holdfast upgrade status`"
            raise ApiError(Reason.CONFLICT, message)
        written = formats.in_view(manager.cache)
        newest = max(each.format for each in manager.member_list.releases())
        if newest > written:
            for each in manager.group.members():
                if each.release is None or each.release.format < newest:
                    state = f"runs {each.release.version}" if each.release else "does not answer"
                    name = each.member.name
                    message = f"control node {name} {state}, so the data format stays {written}"
                    raise ApiError(Reason.CONFLICT, message)
        # A caller that hangs up must not interrupt the creation of the new format's objects.
        await shield(manager.format_upgrader.raise_now())
        return wire.RaiseFormatReply(format=formats.in_view(manager.cache))
