"""This cluster as a member of a federation: its stored members, addresses, ranges and key."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING

from holdfast.api.client.endpoint import token_listener
from holdfast.api.errors import ApiError
from holdfast.api.features.federation import federation
from holdfast.api.federation.v1.federation_pb2 import FederationMember, FederationMemberSpec
from holdfast.api.objects.rules.addresses import CIDRS
from holdfast.api.tls import keys, tokens
from holdfast.control.features.federation import reports, writes
from holdfast.control.features.federation.federation_tokens import (
    MemberTokenSource,
    sign_join,
    signing_key,
    verification_keys,
)
from holdfast.control.registry.addresses import cidrs

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.federation_pb2 import FederationApplicant
    from holdfast.control.access.ca import CertificateAuthority
    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.registry import Intent, Registry

_LOOPBACK = ("127.", "[::1]:", "localhost:")


@dataclass(frozen=True)
class LocalCluster:
    """Reads and writes what this cluster knows of itself and of the other members."""

    cache: Cache
    registry: Registry
    ca: CertificateAuthority
    cluster_id: Callable[[], str]
    addresses: Callable[[], Sequence[str]]
    """Returns the mutual TLS listeners of the control nodes."""
    clock: Callable[[], float]
    """Returns Unix seconds."""

    @property
    def _key(self) -> keys.PrivateKey:
        return signing_key(self.ca)

    def entries(self) -> list[CacheEntry[FederationMember]]:
        """Return the entries of all FederationMembers, ordered by name."""
        return self.cache.list(federation.RESOURCE)

    def members(self) -> list[FederationMember]:
        """Return all FederationMembers, ordered by name."""
        return [entry.message for entry in self.entries()]

    def local_entry(self) -> CacheEntry[FederationMember] | None:
        """Return the entry of this cluster's own object, or None if it is in no federation."""
        entries = self.cache.by_index(federation.RESOURCE, federation.LOCAL_INDEX, "true")
        return entries[0] if entries else None

    def facts(self) -> reports.ClusterFacts:
        """Return this cluster's ID and endpoints. Loopback counts only if there is nothing else."""
        listeners = [token_listener(address) for address in self.addresses()]
        routable = [address for address in listeners if not address.startswith(_LOOPBACK)]
        endpoints = tuple(routable or listeners)[: federation.ENDPOINTS_MAX]
        rotated = None
        if generation := self.ca.generation:
            rotated = FederationMemberSpec(
                caCertificate=self.ca.pem.decode(),
                signingKeys=verification_keys(self.ca),
                keyGeneration=generation,
            )
        return reports.ClusterFacts(self.cluster_id(), endpoints, rotated)

    def published_endpoints(self) -> Sequence[str]:
        """Return the endpoints in this cluster's own object."""
        local = self.local_entry()
        return local.message.spec.endpoints if local else ()

    def is_restored(self, local: FederationMember) -> bool:
        """Return whether this is a restored coordinator whose list may still be outdated."""
        return reports.coordinates(local) and local.spec.clusterID != self.cluster_id()

    def describe(self, applicant: FederationApplicant) -> FederationMember:
        """Return this cluster as a new member. Raises ApiError for a malformed endpoint."""
        member, facts, ranges = FederationMember(), self.facts(), self.registry.ranges
        member.metadata.name = applicant.name
        member.metadata.labels.update(applicant.labels)
        spec = member.spec
        fixed = [tokens.with_port(address, tokens.JOIN_PORT) for address in applicant.endpoints]
        spec.endpoints.extend(fixed or facts.endpoints)
        spec.fixedEndpoints = bool(fixed)
        spec.caCertificate = self.ca.pem.decode()
        spec.publicKey = keys.public_to_pem(self._key.public_key()).decode()
        spec.clusterID = facts.cluster_id
        spec.podCIDRs.extend(map(str, ranges.pod_ranges))
        services = (*ranges.service_ranges, *cidrs.active_networks(self.cache.list(CIDRS)))
        spec.serviceCIDRs.extend(dict.fromkeys(map(str, services)))
        if applicant.grace_period_s:
            spec.gracePeriodSeconds = applicant.grace_period_s
        return member

    def join_signature(self, name: str, token_id: str) -> str:
        """Return the signature that shows that this cluster holds the key with which it joins."""
        return sign_join(self._key, name, token_id)

    def authorization_for(self, audience: str) -> Callable[[], str]:
        """Return the source of the `authorization` header for calls to another member."""
        local = self.local_entry()
        assert local is not None

        @lru_cache(maxsize=1)
        def source(_ca_generation: int) -> MemberTokenSource:
            return MemberTokenSource(
                self._key,
                self.clock,
                federation_id=local.message.spec.membership.federationID,
                name=local.key.name,
                cluster_id=self.cluster_id(),
                audience=audience,
            )

        return lambda: source(self.ca.generation).authorization()

    async def commit(self, intents: Sequence[Intent], term: int, *, dry_run: bool = False) -> None:
        """Make all of the writes or none. Raises ApiError."""
        results = await self.registry.commit(
            intents, writes.IDENTITY, term=term, atomic=True, dry_run=dry_run
        )
        for result in results:
            if isinstance(result, ApiError):
                raise result
