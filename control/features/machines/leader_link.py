"""The connection over which a follower reports its machine.

It has to work while the clocks differ, in order to report that. Its certificate is therefore valid
far into the past and the future, and a connection that works is kept.
"""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING

from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import ApiError
from holdfast.api.features.machines import reporter
from holdfast.api.identity import for_member
from holdfast.api.tls import keys
from holdfast.control.access.ca import RenewalWindow

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.machine_reports_pb2 import MachineReport, MachineReportReply
    from holdfast.control.cluster.manager import ControlManager


class MachineReportLink:
    """Connects at its first use. The owner must close it."""

    def __init__(self, manager: ControlManager) -> None:
        self._manager = manager
        self._client: Client | None = None
        self._window = RenewalWindow()

    async def send(self, report: MachineReport) -> MachineReportReply:
        """Send a report as this control node. Raises ApiError."""
        client = await self.client()
        try:
            return await reporter.send_report(client, report)
        except ApiError:
            if not self._window.is_open(self._manager.ca):
                await self.close()
            raise

    async def client(self) -> Client:
        """Return a client that calls as this control node. `close` closes it."""
        if self._window.generation != self._manager.ca.generation:
            await self.close()
        client = self._client = self._client or self._connect()
        client.learn(self._manager.member_list.addresses())
        return client

    async def close(self) -> None:
        """Close the connection, if there is one."""
        client, self._client = self._client, None
        if client is not None:
            await client.close()

    def _connect(self) -> Client:
        manager, ca, key = self._manager, self._manager.ca, keys.new()
        span_s, self._window = ca.lifetimes.server_s, ca.renewal_window()
        backdated = dataclasses.replace(ca, clock=lambda: ca.clock() - span_s)
        pem = backdated.issue_client(for_member(manager.group.member), key.public_key(), 2 * span_s)
        addresses, cluster_id = manager.member_list.addresses(), manager.engine.status().cluster_id
        return Client.connect(
            Endpoint(
                addresses,
                ca.pem,
                pem,
                keys.to_pem(key),
                cluster_id=cluster_id,
                follows_restores=False,
            )
        )
