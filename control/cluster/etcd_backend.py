"""The store backend for a control node that keeps the cluster's state in an external etcd.

There is no Raft group to join. Any process that has the cluster CA and can reach etcd is a control
node, and becomes the leader when there is none. `join_if_needed` runs before the components are
built. `EtcdBackend` has the same interface as `RaftBackend`, and also provides the membership
operations that the member list and the gRPC services otherwise get from the Raft engine.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from holdfast.api.errors import ApiError, Reason
from holdfast.control.access.ca import CERTIFICATE, CertificateAuthority
from holdfast.control.access.listeners import ServerCertificate
from holdfast.control.cache import Cache
from holdfast.control.cluster import joiner, marker
from holdfast.control.cluster.marker import StoreMarker
from holdfast.control.config import DEFAULT_NAME, ControlConfig
from holdfast.control.store import directory
from holdfast.control.store.engine import StoreError
from holdfast.control.store.etcd.control_nodes import ControlNodeListError, read_cluster
from holdfast.control.store.etcd.engine import EtcdEngine
from holdfast.control.store.etcd.target import parse
from holdfast.control.store.etcd.values import ControlNodeRecord
from holdfast.control.store.replicated.members import MemberRole, MemberStatus, RaftMember

UNKNOWN = -1.0
"""The replication progress reported for members. It is not tracked with etcd."""


async def join_if_needed(config: ControlConfig, randomness: Callable[[int], int]) -> StoreMarker:
    """Return this control node's cluster and member ID, joining or creating a cluster if it is new.

    It refuses to create a cluster under an etcd key prefix that holds another one. It does not
    write the marker file, because another process may be using the directory. `randomness(n)`
    returns a number from 0 to n - 1. Raises StoreError, ApiError or EtcdUrlError.
    """
    target = parse(config.store)
    data_dir = config.data_dir
    previous = marker.read_for_etcd(data_dir)
    name = config.name or (previous.name if previous else "") or DEFAULT_NAME
    if previous is None and config.join:
        joined = await joiner.join(config, randomness)
        return StoreMarker(joined.cluster_id, joined.member, name)
    joiner.check_not_interrupted(data_dir)
    if not (data_dir / CERTIFICATE).exists():
        stored_cluster = await read_cluster(target)
        if stored_cluster.cluster_id:
            raise StoreError(
                f"{target} holds cluster {stored_cluster.cluster_id} below /{target.prefix}: join "
                "it with --join TOKEN@HOST (`holdfast member add` makes a token), or choose "
                "another prefix"
            )
    if previous and previous.member and previous.name == name:
        return previous
    # If the name differs, the directory is a copy of another control node's, so draw a new ID.
    cluster_id = previous.cluster_id if previous else ""
    return StoreMarker(cluster_id, joiner.new_member_id(randomness), name)


class EtcdLeadershipView(NamedTuple):
    """This control node's view of leadership, with the same fields as the Raft view."""

    term: int
    leader: int
    """The leader's member ID, or 0 if it is unknown."""
    leads: bool
    """Whether this control node is the leader."""


class EtcdBackend:
    """The etcd store of one control node, and the list of all control nodes that share it.

    `local_member` is this control node as the others know it. `group` manages the membership: in
    `RaftBackend` it is the Raft group, and here it is the backend itself.
    """

    replicates = False
    """Whether control nodes replicate the state to each other."""

    def __init__(
        self,
        config: ControlConfig,
        identity: StoreMarker,
        ca: CertificateAuthority,
        new_cluster_id: str,
    ) -> None:
        """Build the engine, without opening it.

        `identity` is the result of `join_if_needed`. `new_cluster_id` is used only if a new cluster
        is created.
        """
        self.engine = EtcdEngine(
            parse(config.store),
            new_cluster_id="" if identity.cluster_id else new_cluster_id,
            cluster_id=identity.cluster_id,
            name=identity.name,
            endpoints=config.endpoints,
        )
        self.local_member = RaftMember(identity.member, identity.name, "", config.endpoints)
        self.group = self
        self._data_dir = config.data_dir
        self._marker = identity
        self._leadership_callbacks: list[Callable[[EtcdLeadershipView], None]] = []
        self._member_callbacks: list[Callable[[list[Any]], None]] = []
        self._lock = -1
        self.engine.register(identity.member, ca.trust.origin)
        self.engine.watch(lambda _: self._notify())
        self.engine.on_membership_change(self._notify)

    def tolerate_stalls(self, cpu_clock: Callable[[], float]) -> None:
        """Renew the lease also while the event loop, whose CPU time is `cpu_clock`, is busy."""
        self.engine.tolerate_stalls(cpu_clock)

    async def start(self) -> None:
        """Open the store. Raises StoreError, also if another process uses the data directory."""
        self._lock = directory.acquire_lock(self._data_dir)
        try:
            # Save the member ID before others see it, so that it survives a crash.
            self._save_marker(self._marker)
            await self.engine.start()
            self._save_marker(self._marker._replace(cluster_id=self.engine.status().cluster_id))
        except BaseException:
            await self.engine.stop()
            directory.release(self._lock)
            raise

    def _save_marker(self, store_marker: StoreMarker) -> None:
        if marker.read(self._data_dir) != store_marker:
            marker.write(self._data_dir, store_marker)

    async def stop(self) -> None:
        """Close the store. If this control node was the leader, another takes over at once."""
        await self.engine.stop()
        directory.release(self._lock)

    @property
    def member(self) -> int:
        """This control node's member ID."""
        return self.local_member.id

    @property
    def view(self) -> EtcdLeadershipView:
        """This control node's current view of leadership."""
        status = self.engine.status()
        if status.leader:
            return EtcdLeadershipView(status.term, self.member, leads=True)
        leader = self.engine.leader
        controls = self.engine.controls.known if leader else ()
        leader_ids = (control.id for control in controls if leader and control.name == leader.name)
        return EtcdLeadershipView(status.term, next(leader_ids, 0), leads=False)

    def watch(self, watch: Callable[[EtcdLeadershipView], None]) -> None:
        """Register a callback for leadership changes. It must not block or raise."""
        self._leadership_callbacks.append(watch)

    def alone(self) -> bool:
        """Return whether this control node is a quorum by itself: never, because it needs etcd."""
        return False

    def scale_timeouts(self, _cache: Cache) -> None:
        """Do nothing, because the leader holds a lease in etcd, whose duration is fixed."""

    def member_source(self, _cache: Cache) -> EtcdBackend:
        """Return the object that reports changes of the member list."""
        return self

    async def listen(self, _certificate: ServerCertificate) -> None:
        """Do nothing, because control nodes communicate only through etcd."""

    async def transfer_leadership(self) -> None:
        """Do nothing, because `stop` gives up leadership."""

    def subscribe(
        self, _resource: str, callback: Callable[[list[Any]], None]
    ) -> Callable[[], None]:
        """Register a callback for changes of the member list, like `Cache.subscribe`.

        With etcd the members are not cached objects. The callback is also called for leadership
        changes, which are rare.
        """
        self._member_callbacks.append(callback)
        return lambda: self._member_callbacks.remove(callback)

    def _notify(self) -> None:
        for watch in tuple(self._leadership_callbacks):
            watch(self.view)
        for callback in tuple(self._member_callbacks):
            callback([])

    def members(self) -> list[MemberStatus]:
        """Return all control nodes, sorted by ID. Any of them can lead, so all count as voters."""
        leader, releases = self.view.leader, dict(self.engine.controls.releases)
        controls = sorted(self.engine.controls.known, key=lambda control: control.id)
        return [
            MemberStatus(
                RaftMember(control.id, control.name, "", control.endpoints),
                MemberRole.VOTER,
                control.id == leader,
                UNKNOWN,
                releases.get(control.id),
            )
            for control in controls
        ]

    async def announce(self, member: RaftMember) -> None:
        """Do nothing, because each control node registers itself in etcd."""

    async def add_member(self, member: RaftMember) -> None:
        """Add a joining control node to the list. Raises ApiError or StoreError."""
        if member.peer:
            raise ApiError(
                Reason.CONFLICT,
                "this cluster stores its state in etcd: start the new control node with --store "
                "etcd://…, like the others",
            )
        try:
            await self.engine.add_control(
                ControlNodeRecord(member.id, member.name, member.endpoints)
            )
        except ControlNodeListError as error:
            raise ApiError(Reason.CONFLICT, str(error)) from None

    async def promote_member(self, member: int) -> None:
        """Raise StoreError, because there are no learners with etcd."""
        raise StoreError(
            f'with etcd, "{self._name(member)}" can already become the leader: there is nobody '
            "to promote"
        )

    async def remove_member(self, member: int) -> None:
        """Remove a control node that is permanently gone. Raises StoreError."""
        if member == self.member:
            raise StoreError(
                f'control node "{self.local_member.name}" is the leader: stop it first'
            )
        await self.engine.remove_control(member)

    async def transfer(self, member: int) -> None:
        """Raise StoreError, because etcd gives leadership to whichever control node asks first."""
        raise StoreError(
            f'with etcd, leadership cannot be transferred to "{self._name(member)}": stop the '
            "current leader, and another control node takes over at once"
        )

    def _name(self, member: int) -> str:
        names = (control.name for control in self.engine.controls.known if control.id == member)
        return next(names, f"{member:x}")
