"""The ways from the router back to the router, with what it knows about a request's client.

A worker that a reload has replaced gets no more changes, so it relays the requests that still reach
it to the new worker. An upload takes the same way through the collector (collector.lua), and is
therefore routed by the table of the moment at which it is complete. The second pass logs a request.

Uploads wait in HAProxy's memory. The agent could use a disk, but its restart would fail them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.gateway.haproxy.stages import htx

_WITH_CLIENT = "send-proxy-v2 proxy-v2-options authority"
_RELAY = """\
    mode http
    option abortonclose
    http-request set-header x-holdfast-client %[var(txn.certificate)]"""

_LOG_LOST_REQUEST = """\
.if version_atleast(3.0)
    acl was_begun var(txn.was_begun) -m found
    tcp-response inspect-delay 24d
    tcp-response content set-var(txn.was_begun) bool(1) if { status lt 200 }
    http-response unset-var(txn.was_begun)
    http-after-response set-log-level info if was_begun { status 502 }
.endif
"""
"""Logs a request whose second pass has ended after only an interim response.

That pass logs nothing if it has reused the pod's connection, as unanswered.lua explains.
"""

_MARK_DISCARDED = """\
    http-after-response del-header x-holdfast-discarded
    http-after-response set-header x-holdfast-discarded 1 if { var(txn.is_discarded) -m found }
"""
_LOG_DISCARDED = """\
    acl is_discarded var(txn.is_discarded) -m found
    acl is_discarded res.fhdr(x-holdfast-discarded) -m found
.if version_atleast(3.0)
    http-after-response set-log-level info if is_discarded
.endif
    http-after-response del-header x-holdfast-discarded
"""
"""Logs the 502 with which the collector or the first pass has replaced the second pass's response.

`htx.FALSE_END` can apply at each of the three. HTTP/2 between them would avoid that, but
HAProxy 3.0.11 crashes if the collector speaks it.
"""


def binds(port: int, private: str) -> str:
    """Return the router's sockets for relayed requests."""
    return f"""\
    bind unix@relayed{port}.sock {private} accept-proxy name relayed
"""


def sections(port: int, private: str) -> str:
    """Return the relay and the collector of a port."""
    router = f"unix@relayed{port}.sock {_WITH_CLIENT}"
    return f"""\
backend relay{port} from internal
{_RELAY}
    http-request set-log-level silent
{_LOG_LOST_REQUEST}\
    http-reuse never
    timeout tunnel 1h
    use-server upgrade if {{ req.hdr(upgrade) -m found }}
    server next {router} proto h2
    server upgrade {router} weight 0

backend to_collector{port} from internal
{_RELAY}
    http-request wait-for-body time 60s at-least 1
    http-request set-log-level silent if {{ req.body_len gt 0 }}
{_LOG_DISCARDED}\
    server next unix@collector{port}.sock {_WITH_CLIENT} pool-max-conn 0

listen collector{port} from http_frontend
    bind unix@collector{port}.sock {private} accept-proxy
    option abortonclose
    timeout connect 5s
    timeout server 24d
    filter lua.collect_body
{htx.FALSE_END}\
{_MARK_DISCARDED}\
    server next {router} pool-max-conn 0
"""
