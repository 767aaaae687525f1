"""Answer queries for names outside the cluster, from the cache or from the domain's servers.

The longest matching domain in the cluster's forwarding rules decides which servers are asked. Other
names go to this host's upstream servers. Equal queries share one upstream query, which also ends
any loop through a server that forwards back to this one. The module `server` limits how many
queries may wait.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import dns.rcode
import structlog

from holdfast.api.objects.dns_service import DnsForwardError, parse_forwarding
from holdfast.netproxy.dns.answers import error_reply, question_name
from holdfast.netproxy.dns.cache import (
    MalformedDnsError,
    ResponseCache,
    UpstreamResponse,
    parse_query,
    parse_response,
)
from holdfast.netproxy.dns.outages import UpstreamOutage
from holdfast.netproxy.dns.upstream import UpstreamResolver, is_answer
from holdfast.netproxy.dns.zone import DnsZone
from holdfast.netproxy.metrics import DnsCounters
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import TaskSet, cancel_and_wait, shield

ON_ANSWER_TIMEOUT_S = 2.0
"""How long `on_answer` may delay a response. Then it is cancelled, and the response is sent."""

AnswerHandler = Callable[[str, Sequence[str], int], Awaitable[None]]
"""Receives the queried name in lower case without the final dot, its addresses after any CNAMEs,
and their TTL in seconds, which may be 0.
"""

log = structlog.get_logger()


class DnsForwarder:
    """Resolves outside names by the rules in `zone.forwarding`, or else through `upstream`.

    `on_answer` is awaited before each response that has addresses, cached or not, is returned.
    """

    def __init__(
        self, zone: DnsZone, upstream: UpstreamResolver, on_answer: AnswerHandler | None
    ) -> None:
        self.counters = DnsCounters()
        self.outage = UpstreamOutage()
        """The failures of `default_resolver`, on the event loop's clock."""
        self._zone = zone
        self._upstream = upstream
        self._on_answer = on_answer
        self._forwarding = ""
        self._resolvers: dict[str, UpstreamResolver] = {}
        self._cache = ResponseCache()
        # The upstream queries in flight, by their bytes and whether they use TCP.
        self._pending: dict[tuple[bytes, bool], asyncio.Task[UpstreamResponse | None]] = {}

    async def ask(self, wire: bytes, *, tcp: bool) -> bytes:
        """Return the response to a query with a valid question. A failure gives SERVFAIL."""
        try:
            query = parse_query(wire, tcp=tcp)
        except MalformedDnsError:
            return error_reply(wire, dns.rcode.FORMERR)
        if version_error := query.version_error():
            return version_error
        if self._forwarding != self._zone.forwarding:
            await self._reconfigure()
        name = question_name(wire) or ""
        if cached := self._cache.get(query.upstream, asyncio.get_running_loop().time()):
            self.counters.cache_hits += 1
            response, ttl_s = cached
        elif fetched := await self._shared_fetch(name, query.upstream, tcp=tcp):
            response, ttl_s = fetched, fetched.ttl_s
        else:
            self.counters.forward_failures += 1
            return error_reply(wire, dns.rcode.SERVFAIL)
        if response.addresses:
            await self._report(name, response.addresses, ttl_s)
        return response.render(query, ttl_s, random.getrandbits(16))

    @property
    def default_resolver(self) -> UpstreamResolver:
        """The servers of the names that are in no forwarded domain."""
        return self._resolver_for("")

    async def is_upstream_working(self) -> bool:
        """Probe `default_resolver`. The caller sets the timeout."""
        if self.outage.is_certain(asyncio.get_running_loop().time()):
            return False
        probes = TaskSet()
        try:
            ask = partial(self.default_resolver.ask, tcp=False)
            tasks = [probes.spawn(ask(query)) for query in self.outage.control_queries]
            for result in asyncio.as_completed(tasks):
                if (wire := await result) and is_answer(wire):
                    return True
            return False
        finally:
            await cancel_and_wait(*probes)

    async def close(self) -> None:
        """Cancel the upstream queries, and close the sockets to the forwarded domains' servers."""
        await cancel_and_wait(*self._pending.values())
        self._pending.clear()  # A task that was cancelled before it began has not removed itself.
        for resolver in self._resolvers.values():
            await resolver.close()

    async def _reconfigure(self) -> None:
        """Switch to the zone's forwarding rules, and forget the previous servers' answers."""
        self._forwarding = self._zone.forwarding
        try:
            rules = parse_forwarding(self._forwarding)
        except DnsForwardError as error:  # An older control node accepts any annotation.
            log.warning("DNS forwarding rules are invalid and were not applied", why=str(error))
            return
        previous, own_address = self._resolvers, self._zone.dns_address
        self._resolvers = {
            domain: UpstreamResolver(server for server in servers if server.address != own_address)
            for domain, servers in rules.items()
        }
        self._cache = ResponseCache()
        log.info("DNS forwarding rules applied", domains=sorted(rules))
        await asyncio.gather(*(resolver.set_servers([]) for resolver in previous.values()))

    async def _shared_fetch(self, name: str, query: bytes, *, tcp: bool) -> UpstreamResponse | None:
        """Wait for the upstream query that is equal to this one, and start it if there is none."""
        self.counters.forwarded += 1
        if (query, tcp) not in self._pending:
            self._pending[query, tcp] = asyncio.create_task(self._fetch(name, query, tcp=tcp))
        return await shield(self._pending[query, tcp])

    async def _fetch(self, name: str, query: bytes, *, tcp: bool) -> UpstreamResponse | None:
        cache = self._cache  # If the rules change meanwhile, the new cache must not get the answer.
        try:
            resolver = self._resolver_for(name)
            wire = await resolver.ask(query, tcp=tcp)
            if resolver is self.default_resolver:
                self._record_result(name, query, wire)
            if wire is None:
                return None
            response = parse_response(wire)
        except MalformedDnsError:
            log.debug("upstream DNS response is malformed", name=name)
            return None
        finally:
            del self._pending[query, tcp]
        cache.put(query, response, asyncio.get_running_loop().time())
        return response

    def _record_result(self, name: str, query: bytes, response: bytes | None) -> None:
        if response and is_answer(response):
            self.outage.record_answer(query)
        else:
            self.outage.record_failure(name, asyncio.get_running_loop().time())

    def _resolver_for(self, name: str) -> UpstreamResolver:
        while name and name not in self._resolvers:
            name = name.partition(".")[2]
        return self._resolvers.get(name, self._upstream)

    async def _report(self, name: str, addresses: Sequence[str], ttl_s: int) -> None:
        """Call `on_answer`. Its failure must not take DNS away from the pods."""
        if self._on_answer is None:
            return
        try:
            async with concurrency.timeout(ON_ANSWER_TIMEOUT_S):
                await self._on_answer(name, addresses, ttl_s)
        except Exception as error:
            log.warning("the addresses of a name were not recorded", name=name, why=repr(error))
