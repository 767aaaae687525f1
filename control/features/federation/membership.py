"""Starts, changes and ends this cluster's membership in a federation.

The leader runs `Membership.lead`, and the Federation service calls the other methods there. Each of
them changes this cluster with one atomic commit, and can be repeated if it is interrupted.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from holdfast.api.client import Client, Endpoint
from holdfast.api.client.endpoint import for_joining
from holdfast.api.errors import ApiError, Reason, not_leader
from holdfast.api.features.federation import federation
from holdfast.api.federation.v1.federation_pb2 import FederationMember
from holdfast.api.rpc.v1 import federation_pb2 as wire
from holdfast.api.tls import tokens
from holdfast.control.features.federation import reports, writes
from holdfast.control.features.federation.federation_tokens import accepted_keys, verify_join
from holdfast.control.features.federation.links import SERVICE, endpoint_of, printable
from holdfast.control.features.federation.runner import MembershipRunner
from holdfast.control.informer import wait_until

if TYPE_CHECKING:
    from holdfast.control.access.ca import SecureRandom
    from holdfast.control.access.join_tokens import JoinTokens
    from holdfast.control.cache import CacheEntry
    from holdfast.control.features.federation.local_cluster import LocalCluster
    from holdfast.control.recorder import EventRecorder
    from holdfast.control.registry import Intent

PROBE_S = 10.0
"""How long the coordinator tries to reach a cluster that wants to join."""
ADMIT_S = 25.0
DEPART_S = 10.0
CLEAN_UP_S = 15.0
"""How long `leave` waits for the features to clean up."""


class Membership:
    """This cluster's membership in a federation. The methods raise ApiError."""

    def __init__(self, cluster: LocalCluster, join_tokens: JoinTokens, rng: SecureRandom) -> None:
        self.cluster = cluster
        self.join_tokens = join_tokens
        self.runner: MembershipRunner | None = None
        """Set while this control node leads a cluster that is a member."""
        self._rng = rng
        self._term: int | None = None
        self._changing = asyncio.Lock()

    async def lead(self, term: int, recorder: EventRecorder) -> None:
        """Run each membership of one leader term. Nothing runs outside a federation."""
        self._term = term
        try:
            while True:
                await self._wait_for_other_than("")
                from holdfast.control.features.federation.features import FEATURES

                uid = self._local_uid()
                self.runner = MembershipRunner(self.cluster, FEATURES, recorder, term)
                await self.runner.run()
                self.runner = None
                await self._wait_for_other_than(uid)  # A foreign finalizer may keep the object.
        finally:
            self._term = self.runner = None

    def on_addresses_changed(self, _addresses: tuple[str, ...]) -> None:
        """Publish the control nodes' new addresses to the other members."""
        if self.runner is not None:
            self.runner.wake()

    def outdated_peers(self) -> list[str]:
        """Return the other members that have not reported this cluster's latest keys."""
        if (local := self.cluster.local_entry()) is None:
            return []
        received, generation = (
            self.runner.received if self.runner else {},
            self.cluster.ca.generation,
        )
        others = [entry.key.name for entry in self.cluster.entries() if entry.key != local.key]
        return [
            name
            for name in others
            if not reports.knows_keys(received.get(name), local.key.name, generation)
        ]

    async def init(self, request: wire.FederationInitRequest) -> wire.FederationReply:
        """Create a federation, unless this cluster is in one under the same name already."""
        async with self._changing:
            if self._is_member_as(request.cluster.name):
                return self._reply(changed=False)
            member = self.cluster.describe(request.cluster)
            member.spec.mayCoordinate = True
            membership = member.spec.membership
            membership.federationID = f"{self._rng.getrandbits(128):032x}"
            membership.coordinator, membership.epoch = request.cluster.name, 1
            await self._commit(writes.create(member))
            return self._reply()

    async def create_token(self, request: wire.FederationTokenRequest) -> wire.FederationTokenReply:
        """Return a token for joining, with the address at which to present it."""
        local = self._require_coordinator()
        token = await self.join_tokens.create_for_federation(
            request.lifetime_s, request.uses, may_coordinate=request.may_coordinate
        )
        return wire.FederationTokenReply(target=f"{token}@{for_joining(local.spec.endpoints)}")

    async def join(self, request: wire.FederationJoinRequest) -> wire.FederationReply:
        """Present a token to the coordinator, and store the list that it returns."""
        target = tokens.parse_target(request.target)
        async with self._changing:
            if self._is_member_as(request.cluster.name):
                authorities = [member.spec.caCertificate for member in self.cluster.members()]
                if not any(target.token.ca_pem.decode() in pem for pem in authorities):
                    raise _conflict("this cluster is in another federation: leave that first")
                return self._reply(changed=False)
            member = self.cluster.describe(request.cluster)
            # What this cluster would reject must not use up the token.
            await self._commit(writes.create(member), dry_run=True)
            admission = wire.FederationAdmitRequest(
                token_id=target.token.id,
                token_secret=target.token.secret,
                member=member,
                signature=self.cluster.join_signature(member.metadata.name, target.token.id),
            )
            try:
                async with Client.connect(Endpoint(target.addresses, target.token.ca_pem)) as peer:
                    report: wire.FederationReport = await peer.unary(
                        SERVICE + "Admit",
                        admission,
                        wire.FederationReport.FromString,
                        timeout_s=ADMIT_S,
                    )
            except ApiError as error:
                # With its own reason, the caller would take it for an error of this cluster.
                raise _conflict(f"cannot join: {printable(error.message)}") from None
            problem = reports.report_problem(report)
            if problem or not reports.lists(report, member):
                problem = printable(problem) or "this cluster is missing"
                raise _conflict(f"cannot join: the coordinator sent an invalid list: {problem}")
            member.spec.membership.CopyFrom(report.membership)
            desired = reports.desired_members([member], report, {}, self.cluster.facts())
            await self._commit(*writes.differences(self.cluster.entries(), desired))
            return self._reply()

    async def admit(
        self, request: wire.FederationAdmitRequest, *, may_coordinate: bool
    ) -> wire.FederationReport:
        """Add a cluster whose token is valid. One that is listed already is updated."""
        member = reports.shared_part(request.member)
        member.spec.mayCoordinate = may_coordinate
        name, local = member.metadata.name, self._require_coordinator()
        if not member.spec.HasField("gracePeriodSeconds"):
            member.spec.gracePeriodSeconds = local.spec.gracePeriodSeconds
        if problem := reports.member_problem(member):
            raise ApiError(Reason.BAD_REQUEST, problem)
        verify_join(request.signature, member.spec.publicKey, name, request.token_id)
        self._check_conflicts(member)
        await _probe(member)
        async with self._changing:
            self._require_coordinator()
            self._check_conflicts(member)
            listed = self.cluster.cache.get(federation.RESOURCE, "", name)
            write = writes.update(listed, member) if listed else writes.create(member)
            await self._commit(write, dry_run=True)
            await self.join_tokens.redeem(request.token_id, request.token_secret, federation=True)
            # The status of a listed member may have changed in the meantime.
            if listed is not None:
                write.message.metadata.ClearField("resourceVersion")
            await self._commit(write._replace(expect_revision=None))
            return reports.report_of(self.cluster.members(), self.cluster.cluster_id())

    async def depart(self, name: str, request: wire.FederationDepartRequest) -> None:
        """Remove the member `name` at its own request."""
        self._require_coordinator()
        entry = self.cluster.cache.get(federation.RESOURCE, "", name)
        if entry is not None and entry.message.spec.clusterID == request.cluster_id:
            await self._commit(writes.delete(entry))

    async def leave(self, request: wire.FederationLeaveRequest) -> wire.FederationReply:
        """Tell the coordinator, delete this cluster's own member, and wait for the cleanup."""
        async with self._changing:
            local = self.cluster.local_entry()
            if local is None:
                return wire.FederationReply()
            reply, uid = self._reply(), self._local_uid()
            if not local.message.metadata.HasField("deletionTimestamp"):
                reply.warning = await self._take_leave(local.message, force=request.force)
                # The cluster may have noticed already that the coordinator no longer lists it.
                if self.cluster.local_entry() is not None:
                    await self._commit(writes.delete(local))
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._wait_for_other_than(uid), CLEAN_UP_S)
            return reply

    async def takeover(self, _request: wire.FederationTakeoverRequest) -> wire.FederationReply:
        """Become the coordinator, with an epoch above every one that is known here."""
        async with self._changing:
            local = self._require_member()
            name, own = local.key.name, local.message.spec.membership
            if not local.message.spec.mayCoordinate:
                message = f'"{name}" may not coordinate: take over in a member that may'
                raise ApiError(Reason.FORBIDDEN, message)
            highest = reports.highest_rank(own, self.runner.received if self.runner else {})
            if highest == (own.epoch, name) == reports.rank(own) and not self.cluster.is_restored(
                local.message
            ):
                return self._reply(changed=False)
            epoch = highest[0] + 1
            member = reports.shared_part(local.message)
            member.spec.clusterID = self.cluster.cluster_id()
            member.spec.membership.CopyFrom(own)
            member.spec.membership.coordinator, member.spec.membership.epoch = name, epoch
            await self._commit(writes.update(local, member))
            return self._reply()

    async def _take_leave(self, local: FederationMember, *, force: bool) -> str:
        """Have the coordinator remove this cluster. With `force`, return what is left to do."""
        name, coordinator = local.metadata.name, local.spec.membership.coordinator
        removal = f"`holdfast federation remove {name}`"
        if coordinator == name:
            if len(self.cluster.entries()) == 1:
                return ""
            if force:
                return f"run `holdfast federation takeover` and {removal} in another member"
            raise _conflict(
                "this cluster coordinates other members: run `holdfast federation takeover` in "
                "one of them first, or use --force"
            )
        try:
            entry = self.cluster.cache.get(federation.RESOURCE, "", coordinator)
            if entry is None:
                raise _conflict("its address is unknown")
            async with Client.connect(endpoint_of(entry.message)) as connection:
                await connection.acting_as(self.cluster.authorization_for(coordinator)).unary(
                    SERVICE + "Depart",
                    wire.FederationDepartRequest(cluster_id=self.cluster.cluster_id()),
                    wire.FederationReply.FromString,
                    timeout_s=DEPART_S,
                )
        except ApiError as error:
            problem = f'the coordinator "{coordinator}" was not told ({printable(error.message)})'
            if not force:
                raise _conflict(f"{problem}: try again, or use --force") from None
            return f"{problem}: run {removal} there"
        return ""

    def _check_conflicts(self, applicant: FederationMember) -> None:
        """Raise ApiError if the cluster conflicts with a member other than its earlier self."""
        others = [
            member
            for member in self.cluster.members()
            if federation.is_local(member)
            or member.metadata.name != applicant.metadata.name
            or applicant.spec.publicKey not in accepted_keys(member)
        ]
        if problem := reports.conflict(applicant, others):
            raise _conflict(problem)

    def _is_member_as(self, name: str) -> bool:
        """Return whether this cluster is the member `name`, or False if it is free to become so."""
        if self.cluster.local_entry() is None:
            return False
        if (current := self._require_member().key.name) != name:
            raise _conflict(f'this cluster is in a federation already, as "{current}"')
        return True

    def _require_member(self) -> CacheEntry:
        local = self.cluster.local_entry()
        if local is None:
            raise _conflict("the cluster is in no federation: see `holdfast federation init`")
        if local.message.metadata.HasField("deletionTimestamp"):
            raise _conflict("the cluster is still leaving its federation: try again")
        return local

    def _require_coordinator(self) -> FederationMember:
        local: FederationMember = self._require_member().message
        if not reports.coordinates(local):
            coordinator = local.spec.membership.coordinator
            raise _conflict(f'the coordinator is "{coordinator}", not "{local.metadata.name}"')
        if self.cluster.is_restored(local):
            raise _conflict(reports.RESTORED)
        return local

    def _reply(self, *, changed: bool = True) -> wire.FederationReply:
        local = self.cluster.local_entry()
        if local is None:
            return wire.FederationReply(changed=changed)
        membership = local.message.spec.membership
        return wire.FederationReply(name=local.key.name, membership=membership, changed=changed)

    async def _commit(self, *intents: Intent, dry_run: bool = False) -> None:
        if self._term is None:
            raise not_leader("the leader is still starting: try again")
        await self.cluster.commit(intents, self._term, dry_run=dry_run)

    def _local_uid(self) -> str:
        local = self.cluster.local_entry()
        return local.message.metadata.uid if local else ""

    async def _wait_for_other_than(self, uid: str) -> None:
        """Wait until this cluster's own object has another UID. "" stands for no object."""
        await wait_until(self.cluster.cache, lambda: self._local_uid() != uid, federation.RESOURCE)


async def _probe(member: FederationMember) -> None:
    """Raise ApiError unless a control node with the member's CA answers at its endpoints."""
    async with Client.connect(endpoint_of(member)) as client:
        try:
            await client.status(PROBE_S)
        except ApiError as error:
            if error.reason is not Reason.UNAUTHORIZED:
                raise _conflict(
                    f'the coordinator cannot reach "{member.metadata.name}", which may need '
                    f"--endpoint: {error.message}"
                ) from None


def _conflict(message: str) -> ApiError:
    return ApiError(Reason.CONFLICT, message)
