"""The interface between the gateway's agent and the proxy that forwards requests.

The proxy sends one line per finished request or TLS connection to the socket `LOG_SOCKET`. It
has these fields, separated by single spaces, with "-" for an empty one:

    TARGET STATUS MILLISECONDS BYTES CLIENT METHOD HOST TRACE_ID PATH REFERRER USER_AGENT

`DataPlane.target_of` explains TARGET. PATH and REFERRER have no query, which may hold secrets. Only
USER_AGENT may contain spaces. The last two fields are missing for a TLS connection, and in a line
that was cut.

STATUS is 0 for a TLS connection, and otherwise "CODE:TERMINATION:STREAM". TERMINATION is HAProxy's
termination state of two characters. If the response is a stream, STREAM is a sum of milliseconds
such as "0+1+12": the time until its headers arrived. For the maintenance page, it is "maintenance".
HAProxy 3 adds ":ERRORS:TIMEOUT_MS", where ERRORS is "00" unless the client has reset its stream or
its connection.

For a traced request, TRACE_ID is "TRACE_ID+SPAN_IDS+START+SCHEME". SPAN_IDS is the ID of its span,
followed by the caller's, if there is one, and START is in Unix microseconds.

When the first request begins to wait for a backend without endpoints, the proxy sends the line
"hold BACKEND_KEY", and briefly opens another connection to the socket, which wakes the agent.
After its buffer was full, it sends "COUNT events dropped".

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, Protocol

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from holdfast.api.rpc.v1.gateways_pb2 import (
        BackendEndpoint,
        BackendReference,
        RouteOwner,
        RoutingUpdate,
    )

LOG_SOCKET = "requests.sock"
"""The name of the Unix stream socket in the data plane's directory. The agent binds it."""


class DataPlaneStatus(NamedTuple):
    """What the proxy serves."""

    listening_ports: frozenset[int]
    problem: str = ""
    """Why the proxy cannot serve, or cannot serve everything."""
    is_diverged: bool = False
    """Whether the proxy does not have the table, although it was told to load it."""


class RequestTarget(NamedTuple):
    """Where a request went."""

    owner: RouteOwner | None
    """None if no route matched."""
    backend: BackendReference | None
    """None if the gateway responded itself."""
    endpoint: BackendEndpoint | None


class DataPlane(Protocol):
    """A proxy that outlives the agent."""

    async def run(self) -> None:
        """Adopt the running proxy, or start one with the saved table, and restart it if it dies.

        The proxy keeps running when this is cancelled.
        """

    async def apply(self, update: RoutingUpdate) -> None:
        """Apply a whole update (never a `continued` part), and return when it is being served."""

    async def set_trace_ratio(self, ratio: float | None) -> None:
        """Trace the requests with a sampled `traceparent`, and a share of the others.

        None ends tracing. The setting outlives the agent.
        """

    @property
    def is_tracing(self) -> bool:
        """Return whether log lines may describe spans."""

    @property
    def status(self) -> DataPlaneStatus:
        """Return what the proxy serves now."""

    @property
    def redirect_loops(self) -> Mapping[str, str]:
        """Return `GatewayReport.redirect_loops`."""

    async def status_changed(self) -> None:
        """Return when `status` or `redirect_loops` has changed since the last call."""

    def target_of(self, token: bytes) -> RequestTarget:
        """Return what the first field of a request's log line stands for."""

    async def in_flight(self) -> Iterable[tuple[RequestTarget, int]]:
        """Return the number of unanswered requests of each target that has any."""

    def waiting(self) -> Mapping[str, RequestTarget]:
        """Return the requests of the last `in_flight` call that await a pod's response headers.

        A key identifies its request for as long as that lasts. The targets have no `owner`.
        """

    async def held(self) -> Mapping[str, int]:
        """Return the number of requests that wait for an endpoint, by backend key."""
