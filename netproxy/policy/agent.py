"""The component that enforces NetworkPolicy on a node: the stream to the leader and the sync loop.

Updates change the state at once, and those that arrive during a sync share the next one. A revision
is reported only when its rules are in force, because the node agent starts containers on that
report. The rules stay in the kernel when the stream breaks or the process exits.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import random
import time
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import Any

import structlog

from holdfast.api.client import Client
from holdfast.api.client.backoff import JitteredBackoff
from holdfast.api.client.leader_stream import read_update, try_stream
from holdfast.api.errors import Reason
from holdfast.api.rpc.v1 import policies_pb2_grpc
from holdfast.api.rpc.v1.policies_pb2 import PolicyReport, PolicyUpdate
from holdfast.api.tls.connection import keep_connected
from holdfast.netproxy.config import NetproxyConfig
from holdfast.netproxy.filters import FilterError
from holdfast.netproxy.metrics import PolicyCounters
from holdfast.netproxy.policy import checkpoint, denials, netlink, rules
from holdfast.netproxy.policy.enforcer import PolicyEnforcer, remove_tables
from holdfast.netproxy.policy.state import PolicySite, PolicyState
from holdfast.netproxy.reconnection import ReconnectionDelay
from holdfast.system.netlink.messages import RECEIVE_BYTES

RESYNC_S = 30.0
"""The interval between checks that the rules are still in the kernel."""
RETRY_MIN_S = 0.1
RETRY_MAX_S = 3.0
CHECKPOINT_GAP_S = 2.0
"""The minimum interval between checkpoints."""
UPDATE_BYTES_MAX = 256 << 20
"""The size limit of one update, summed over the stream messages that it is split into."""

log = structlog.get_logger()


class PolicyAgent:
    """Enforces the policies of one node. Start `run` as a task, and call `set_site`."""

    def __init__(
        self,
        config: NetproxyConfig,
        resync_s: float = RESYNC_S,
        on_restored: Callable[[str], None] = lambda _: None,
    ) -> None:
        """`on_restored` gets the name of the rules once another program's change is repaired."""
        self._on_restored = on_restored
        self.reconnection = ReconnectionDelay(lambda: 0)
        self.counters = PolicyCounters()
        self._config = config
        self._resync_s = resync_s
        self._state = PolicyState()
        self._enforcer = PolicyEnforcer(self._state)
        self._denials = denials.DenialSample()
        # The latest revision that the current stream delivered, and the latest of its revisions
        # that is in force. Each is 0 if there is none.
        self._received_revision = 0
        self._applied_revision = 0
        self._problem = ""
        self._verify = False  # Whether the next sync also checks the rules in the kernel.
        self._has_site = asyncio.Event()
        self._has_rules = asyncio.Event()
        self._sync_ended = asyncio.Event()  # Wakes its waiters after each sync, and stays clear.
        # Each of these is set by a change. One loop waits for it and clears it.
        self._unsynced = asyncio.Event()
        self._unsaved = asyncio.Event()
        self._unreported = asyncio.Event()

    async def run(self) -> None:
        """Run until cancelled. On a host that is not a node, return at once."""
        if not self._config.name:
            return
        checkpoint.restore(self._config.directory, self._state)
        async with asyncio.TaskGroup() as group:
            group.create_task(keep_connected(self._config.credentials, self._follow_leader))
            group.create_task(self._sync_forever())
            group.create_task(self._resync_forever())
            group.create_task(self._save_checkpoints())
            group.create_task(self._read_denials())

    def set_site(self, site: PolicySite) -> None:
        """Set the addresses of the node and the cluster. No rule is written before that."""
        if site != self._state.site:
            self._state.set_site(site)
            self._unsynced.set()
        self._has_site.set()

    def verify(self, edited: Collection[str] = ()) -> None:
        """Request a sync that restores the rules if some are missing, or their table was edited."""
        self._enforcer.edited_tables.update(edited)
        self._verify = True
        self._unsynced.set()

    async def admit(self, name: str, addresses: Sequence[str], ttl_s: int) -> None:
        """Allow the addresses of a DNS answer for egress rules by name. Await it before answering.

        `name` is the queried name, and `addresses` are those at the end of its CNAME chain. If
        the kernel rejects them, this waits for a sync, so the caller must set a timeout.
        """
        try:
            await self._enforcer.admit(name, addresses, ttl_s)
        except FilterError as error:
            log.warning("addresses of a DNS name were not admitted", name=name, why=str(error))
            self.verify()
            await self._sync_ended.wait()

    # --- the kernel and the disk ------------------------------------------------------------------

    async def _sync_forever(self) -> None:
        await self._has_site.wait()
        backoff = JitteredBackoff(RETRY_MIN_S, RETRY_MAX_S)
        while True:
            self._unsynced.clear()
            revision = self._received_revision
            started_at = time.monotonic()
            problem = await self._sync()
            self.counters.durations.observe(time.monotonic() - started_at)
            self.counters.is_enforced = not problem
            self._sync_ended.set()
            self._sync_ended.clear()
            if problem != self._problem:
                if problem:
                    log.error("network policies are not enforced", why=problem)
                self._problem = problem
                self._unreported.set()
            if problem:
                await asyncio.sleep(backoff.next_s(1.0))
                continue
            backoff.reset()
            # A new stream may have started meanwhile, with the lower revisions of a restored store.
            if self._applied_revision < revision <= self._received_revision:
                self._applied_revision = revision
                self._unreported.set()
            await self._unsynced.wait()

    async def _sync(self) -> str:
        """Sync the kernel, and return why the policies are not in force, or "" if they are."""
        verify, self._verify = self._verify, False
        veths = dict(self._state.veths)
        try:
            await self._enforcer.sync(verify=verify)
        except (FilterError, OSError) as error:
            return f"policy rules are not up to date: {error}"
        if self._enforcer.has_lost_rules:
            self._enforcer.has_lost_rules = False
            self._on_restored("nftables rules of NetworkPolicies")
        if self._state.veths != veths:
            self._unsaved.set()
        if self._state.active:
            self._has_rules.set()
        return self._enforcer.bypass()

    async def _resync_forever(self) -> None:
        while True:
            await asyncio.sleep(self._resync_s)
            self.verify()

    async def _save_checkpoints(self) -> None:
        """Write a checkpoint some time after each change, and before the process exits."""
        directory = self._config.directory
        while True:
            await self._unsaved.wait()
            try:
                await asyncio.sleep(CHECKPOINT_GAP_S)
            except asyncio.CancelledError:
                with contextlib.suppress(OSError):
                    checkpoint.save(directory, checkpoint.encode(self._state))
                raise
            self._unsaved.clear()
            try:
                await asyncio.to_thread(checkpoint.save, directory, checkpoint.encode(self._state))
            except OSError as error:
                log.warning("policy checkpoint was not written", why=str(error))
                self._unsaved.set()
                await asyncio.sleep(self._resync_s)

    async def _read_denials(self) -> None:
        await self._has_rules.wait()
        while True:
            try:
                with netlink.open_packet_log(rules.LOG_GROUP) as packet_log:
                    loop = asyncio.get_running_loop()
                    while True:
                        datagram = await loop.sock_recv(packet_log, RECEIVE_BYTES)
                        if self._record_denials(datagram, loop.time()):
                            self._unreported.set()
            except OSError as error:
                if error.errno != errno.ENOBUFS:  # An overflow only loses a part of the sample.
                    log.warning("denied connections are not reported", why=str(error))
                    await asyncio.sleep(self._resync_s)

    def _record_denials(self, datagram: bytes, now: float) -> bool:
        """Add the logged packets to the sample, and return whether any was new."""
        is_new = False
        for direction, packet in netlink.logged_packets(datagram):
            if connection := denials.parse_packet(packet, egress=direction == rules.EGRESS):
                self.counters.denied_egress += connection.egress
                self.counters.denied_ingress += not connection.egress
                is_new |= self._denials.record(connection, now)
        return is_new

    # --- the stream -------------------------------------------------------------------------------

    async def _follow_leader(self, client: Client) -> None:
        """Keep a stream to the leader open, forever."""
        backoff = JitteredBackoff(RETRY_MIN_S, RETRY_MAX_S)
        last_message = ""
        while True:
            self._received_revision = self._applied_revision = 0
            error = await try_stream(client, self._run_stream)
            message = error.message if error and error.reason is not Reason.NOT_LEADER else ""
            if self._received_revision:
                await self.reconnection.wait(client)
                backoff.reset()
                last_message = ""
            if message and message != last_message:
                log.info("policy stream ended", why=message)
                last_message = message
            await asyncio.sleep(backoff.next_s(random.random()))  # noqa: S311

    async def _run_stream(self, client: Client) -> None:
        stub = policies_pb2_grpc.PoliciesStub(client.channel)
        address, stream = client.address, stub.Enforce(metadata=client.metadata())
        sender = asyncio.create_task(self._send_reports(stream))
        try:
            while (update := await read_update(stream, PolicyUpdate, UPDATE_BYTES_MAX)) is not None:
                client.answered(address)
                if update.active or self._state.active:
                    self._unsaved.set()
                self._enforcer.receive(update)
                self._received_revision = update.revision
                self._unsynced.set()
        finally:
            sender.cancel()
            stream.cancel()
            # A write fails only if the stream has ended, and the read reports why.
            await asyncio.gather(sender, return_exceptions=True)

    async def _send_reports(self, stream: Any) -> None:
        while True:
            self._unreported.clear()
            report = PolicyReport(
                applied_revision=self._applied_revision,
                problem=self._problem,
                denied=self._denials.take(),
            )
            await stream.write(report)
            await self._unreported.wait()


async def remove_policies(directory: Path) -> None:
    """Delete the policy tables and the checkpoint in `directory`. Raises FilterError or OSError."""
    await remove_tables()
    await asyncio.to_thread(checkpoint.save, directory, b"")
