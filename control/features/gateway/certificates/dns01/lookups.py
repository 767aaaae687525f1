"""Finds where the record of a challenge belongs, and waits until the zone's servers have it.

Names in the zone are looked up at its own servers, because a resolver would remember that a record
is missing. Only these servers and the resolvers are contacted, wherever a CNAME record leads.
"""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import dns.asyncquery
import dns.exception
import dns.message
import dns.rcode
import dns.resolver
from dns.rdatatype import RdataType

from holdfast.control.features.gateway.certificates.dns01.protocol import DNS_PORT
from holdfast.control.features.gateway.certificates.dns01.solvers import (
    CHALLENGE_PREFIX,
    SERVERS_MAX,
    DnsSolver,
)
from holdfast.control.features.gateway.certificates.orders import OrderFailedError
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

QUERY_TIMEOUT_S = 3.0
POLL_S = 2.0
CNAMES_MAX = 8
_UNUSED_LABEL = "_holdfast-unused"
_Addresses = list[tuple[str, int]]


@dataclass(frozen=True)
class ZoneServers:
    """The servers that answer for one solver. The methods raise OrderFailedError."""

    solver: DnsSolver
    nameservers: Mapping[str, _Addresses]
    """The addresses of each of the zone's servers, by its name."""

    async def record_name(self, namespace: str, host: str) -> str:
        """Return the name at which the issuer will look for a host's record."""
        zone, first = self.solver.zone, CHALLENGE_PREFIX + host.removeprefix("*.")
        name = first
        for _ in range(CNAMES_MAX + 1):
            if not (target := await self._delegation(name)):
                break
            name = target
        else:
            raise OrderFailedError(f"{first} has more than {CNAMES_MAX} CNAME records", [host])
        if not self.solver.contains(name):
            message = f"{first} needs a CNAME record that leads into the zone {zone}"
            raise OrderFailedError(message, [host])
        if name != first and not self.solver.may_delegate_to(namespace, name):
            message = f"{first} leads to {name}, which dns01 does not give to this namespace"
            raise OrderFailedError(message, [host])
        return name

    async def wait_for(self, records: Sequence[tuple[str, str]]) -> None:
        """Return once every server that answers has the records, and at least one answers."""
        timeout_s, problem = self.solver.propagation_timeout_s, ""
        try:
            async with concurrency.timeout(timeout_s):
                while problem := await self._missing(records):  # noqa: ASYNC110
                    await asyncio.sleep(POLL_S)
        except TimeoutError:
            raise OrderFailedError(
                f"After {timeout_s} s, {problem or 'the name servers have not answered'}; have an "
                "administrator check the zone, or raise propagationTimeoutSeconds"
            ) from None
        await asyncio.sleep(self.solver.settle_s)

    async def _missing(self, records: Sequence[tuple[str, str]]) -> str:
        async def check(server: str) -> str | None:
            with contextlib.suppress(OrderFailedError):
                for name, value in records:
                    found = await _query(self.nameservers[server], name, RdataType.TXT)
                    if not any(b"".join(item.strings) == value.encode() for item in found):
                        return f"the name server {server} does not have the TXT record {name}"
                return ""
            return None

        results = await asyncio.gather(*map(check, self.nameservers))
        silence = f"no name server of {self.solver.zone} answers"
        return max((result for result in results if result is not None), default=silence)

    async def _delegation(self, name: str) -> str:
        """Return the target of a name's CNAME record, or ""."""
        target = await self._cname(name)
        sibling = f"{_UNUSED_LABEL}.{name.partition('.')[2]}"
        # A wildcard's CNAME record stops applying to the name once that has a TXT record.
        if target and self.solver.contains(sibling) and await self._cname(sibling) == target:
            return ""
        return target

    async def _cname(self, name: str) -> str:
        own = [address for addresses in self.nameservers.values() for address in addresses]
        servers = own if self.solver.contains(name) else _resolvers(self.solver)
        return next(map(_target, await _query(servers, name, RdataType.CNAME)), "")


async def find_servers(solver: DnsSolver) -> ZoneServers:
    """Return the configured servers, or those of the NS records. Raises OrderFailedError."""
    if solver.nameservers:
        named = {f"{ip} port {port}": [(ip, port)] for ip, port in solver.nameservers}
        return ZoneServers(solver, named)
    resolvers = _resolvers(solver)
    servers: dict[str, _Addresses] = {}
    names = sorted(map(_target, await _query(resolvers, solver.zone, RdataType.NS)))
    for name in names[:SERVERS_MAX]:
        for family in (RdataType.A, RdataType.AAAA):
            with contextlib.suppress(OrderFailedError):
                for item in (await _query(resolvers, name, family))[:1]:
                    servers.setdefault(name, []).append((item.address, DNS_PORT))
    if not servers:
        raise OrderFailedError(
            f"DNS has no name servers for {solver.zone}; have an administrator correct the "
            "issuer's zone, or set its nameservers"
        )
    return ZoneServers(solver, servers)


def _resolvers(solver: DnsSolver) -> _Addresses:
    if solver.resolvers:
        return list(solver.resolvers)
    try:
        return [(str(address), DNS_PORT) for address in dns.resolver.Resolver().nameservers]
    except dns.resolver.NoResolverConfiguration:
        raise OrderFailedError("The leader has no resolver; set the issuer's resolvers") from None


def _target(record: Any) -> str:
    return str(record.target.to_text(omit_final_dot=True)).lower()


async def _query(servers: _Addresses, name: str, record_type: RdataType) -> list[Any]:
    """Return a name's own records, from the first server that answers."""
    try:
        request = dns.message.make_query(name, record_type, use_edns=True)
    except dns.exception.DNSException:
        raise OrderFailedError(f"The name {name} is too long for DNS") from None
    wanted, problem = (request.question[0].name, record_type), "no server answers"
    for ip, port in servers * 2:  # A datagram may be lost.
        with contextlib.suppress(OSError, EOFError, dns.exception.DNSException):
            response, _ = await dns.asyncquery.udp_with_fallback(request, ip, QUERY_TIMEOUT_S, port)
            if response.rcode() in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN):
                sets = (item for item in response.answer if (item.name, item.rdtype) == wanted)
                return [record for item in sets for record in item]
            problem = f"{ip} answers with {dns.rcode.to_text(response.rcode())}"
    raise OrderFailedError(f"The {record_type.name} record of {name} cannot be read: {problem}")
