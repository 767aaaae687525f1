"""The default store backend: control nodes keep the state themselves and replicate it with Raft.

`join_if_needed` runs before the components are built. `RaftBackend` holds the engine, the peer
listener and the credentials with which control nodes call each other. Call `listen` after `start`,
so that no peer reaches a store that is not open.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import structlog

from holdfast.control.access.ca import CertificateAuthority
from holdfast.control.access.listeners import ServerCertificate
from holdfast.control.cache import Cache
from holdfast.control.cluster import data_files, joiner, marker, peers
from holdfast.control.cluster.election_timeout import timeout_factor
from holdfast.control.cluster.joiner import JoinResult
from holdfast.control.config import DEFAULT_NAME, ControlConfig
from holdfast.control.raft.wire.repeater import HeartbeatRepeater
from holdfast.control.raft.wire.transport import GrpcRaftTransport
from holdfast.control.rpc.server import ListenError
from holdfast.control.store import directory, reserve
from holdfast.control.store.disk import FileDisk
from holdfast.control.store.engine import StoreError
from holdfast.control.store.raft_engine import RaftEngine, RaftEngineOptions
from holdfast.control.store.replicated.members import RaftMember, successor
from holdfast.system.process import concurrency

TRANSFER_S = 1.0
"""How long a graceful shutdown waits for the transfer of leadership."""

log = structlog.get_logger()


async def join_if_needed(
    config: ControlConfig, randomness: Callable[[int], int]
) -> JoinResult | None:
    """Join the cluster that the flags name, and return the new membership.

    Returns None if this control node is already a member or creates a cluster. Raises ApiError or
    StoreError.
    """
    marker.check_raft_store(config.data_dir)
    if directory.has_store(config.data_dir):  # the data directory already has a store
        return None
    if config.join:
        return await joiner.join(config, randomness)
    joiner.check_not_interrupted(config.data_dir)
    return None


class RaftBackend:
    """The Raft store of one control node.

    `engine` stores the objects and `group` manages the membership. With Raft they are the same
    object.
    """

    replicates = True
    """Whether control nodes replicate the state to each other."""

    def __init__(
        self,
        config: ControlConfig,
        joined: JoinResult | None,
        ca: CertificateAuthority,
        new_cluster_id: str,
        randomness: Callable[[int], int],
        authenticate: peers.Authenticate,
        clock: Callable[[], float] | None = None,
    ) -> None:
        """`joined` is set if this control node has just joined a cluster.

        `new_cluster_id` is used only if a new cluster is created. `authenticate` identifies calling
        peers. `clock` returns Unix seconds, for the store's epochs.
        """
        self._config = config
        self._transport = GrpcRaftTransport(
            config.peer,
            peers.PeerCredentials(ca, lambda: self.engine.member).current,
            peers.make_peer_identifier(authenticate),
            data_files.peer_hints(config.data_dir, config.peer),
        )
        ca.listeners.append(self._transport.recheck_callers)
        # An existing store has its own cluster ID, so the new one is passed only if there is none.
        cluster_id = "" if directory.has_store(config.data_dir) else new_cluster_id
        options = RaftEngineOptions(joined.member, ()) if joined else RaftEngineOptions()
        self.engine = self.group = RaftEngine(
            FileDisk(config.data_dir, reserve.BYTES),
            randomness,
            cluster_id=joined.cluster_id if joined else cluster_id,
            options=replace(options, clock=clock),
            transport=self._transport,
        )

    async def start(self) -> None:
        """Open the store. Raises StoreError."""
        await self.engine.start()

    async def stop(self) -> None:
        """Close the store."""
        await self.engine.stop()

    def alone(self) -> bool:
        """Return whether this control node is a quorum by itself."""
        return self.engine.alone

    def scale_timeouts(self, cache: Cache) -> None:
        """Let the election timeout follow the number of nodes and pods in the cache."""
        self.engine.timeout_factor = lambda: timeout_factor(
            cache.count("nodes"), cache.count("pods")
        )

    def tolerate_stalls(self, cpu_clock: Callable[[], float]) -> None:
        """Send heartbeats also while the event loop, whose CPU time is `cpu_clock`, is busy."""
        self._transport.repeater = HeartbeatRepeater(lambda: self.engine.view, cpu_clock)

    def member_source(self, cache: Cache) -> Cache:
        """Return the object that reports changes of the member list: with Raft, the cache."""
        return cache

    @property
    def local_member(self) -> RaftMember:
        """This control node's entry as it should appear in the member list."""
        config, member_id = self._config, self.engine.member
        existing = {peer.member.id: peer.member for peer in self.engine.members()}.get(member_id)
        previous_name = existing.name if existing and existing.peer else ""
        return RaftMember(
            member_id, config.name or previous_name or DEFAULT_NAME, config.peer, config.endpoints
        )

    async def listen(self, certificate: ServerCertificate) -> Callable[[], Any]:
        """Start the peer listener, and return the function that stops it. Raises ListenError."""
        address = self._config.peer
        try:
            server = await peers.listen(
                address, certificate.mutual_tls(), self._transport.handler()
            )
        except OSError as error:
            raise ListenError(f"cannot listen on {address}: {error.strerror}") from None
        return server.stop

    async def transfer_leadership(self) -> None:
        """Transfer leadership before a graceful shutdown, so that no election timeout is needed."""
        chosen = successor(self.engine.members())
        if chosen is None or not self.engine.view.leads:
            return
        try:
            async with concurrency.timeout(TRANSFER_S):
                await self.engine.transfer(chosen.member.id)
        except TimeoutError:
            log.info("leadership transfer failed", why=f"not within {TRANSFER_S:g} s")
        except StoreError as error:
            log.info("leadership transfer failed", why=str(error))
