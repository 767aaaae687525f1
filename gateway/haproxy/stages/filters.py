"""The stages that count or copy a request's body, and the frontends for Lua's own requests.

A Lua filter costs time on every request of its section, so only the requests that need one come
here. The router has chosen their slot, and passes it on in headers. Each thread has its own Lua
state for the filters, because HAProxy 2.6 crashes if they share one.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.gateway.haproxy.stages import backends, htx, route

_MIRROR_TIMEOUT_MS = 10_000
_TIMEOUT_MS_MAX = 2_000_000_000
_ERRORS = {400: 413, 502: 502, 503: 503, 504: 504}
"""The errors for which the router sends its page. A filter can only fail with 400."""

_MARK_ERRORS = "".join(
    f"    http-error status {status} hdr x-holdfast-error 1\n" for status in _ERRORS
)
_REPLACE_ERRORS = "".join(
    f"    http-response deny deny_status {status} if own_error is_first {{ status {status} }}\n"
    for status in _ERRORS.values()
)

_TO_FILTER = f"""\
    mode http
    option abortonclose
{backends.LAST_ATTEMPT}\
    # As `discard` in unanswered.lua explains, no interim response may be waiting.
{htx.IS_FIRST}\
    acl own_error res.fhdr(x-holdfast-error) -m found
    http-request set-var(txn.connection_key) rand
    http-request set-header x-holdfast-route %[var(txn.route)]
    http-request set-header x-holdfast-server %[var(txn.server)]
    http-response set-var(txn.counted_server) res.fhdr(x-holdfast-server)
{_REPLACE_ERRORS}\
    http-response del-header x-holdfast-server
    http-response del-header x-holdfast-error
"""
_FROM_ROUTER = f"""\
{_MARK_ERRORS}\
{htx.FALSE_END}\
    http-request set-var(txn.route) req.fhdr(x-holdfast-route)
    http-request set-var(txn.server) req.fhdr(x-holdfast-server)
    http-request del-header x-holdfast-route
    http-request del-header x-holdfast-server
    # A refused connection or a timeout must still count against the pod.
    http-after-response set-header x-holdfast-server %[srv_name] if {{ status ge 200 }}
    use_backend %[{route.SLOT}]
"""


def sections(private: str) -> str:
    """Return the stages, which all ports share. `private` has the options of an internal socket."""
    return f"""\
frontend subrequests from http_frontend
    bind unix@subrequests.sock {private}
    http-request set-var(txn.slot) req.hdr(x-holdfast-slot)
    http-request del-header x-holdfast-slot
    use_backend %[var(txn.slot)]

frontend subrequests_to_mirrors from http_frontend
    bind unix@mirrors.sock {private}
    http-request set-var-fmt(txn.route) |%[req.hdr(x-holdfast-slot)]|||{_MIRROR_TIMEOUT_MS}
    http-request del-header x-holdfast-slot
    use_backend %[{route.SLOT}]

backend counter from internal
{_TO_FILTER}\
    # Only this stage measures silence, because what a filter passes on renews no timeout.
    timeout server 60s
{backends.SET_TIMEOUT}\
    http-request set-header x-holdfast-route |%[{route.SLOT}]|||{_TIMEOUT_MS_MAX}
    # An upgrade would turn the request into a tunnel.
    http-request del-header upgrade
    http-request set-header x-holdfast-limit %[var(txn.body_bytes_max)]
    server next unix@counted.sock pool-max-conn 0

frontend counted from http_frontend
    bind unix@counted.sock {private}
    filter lua.count_body
    http-request set-var(txn.body_bytes_max) req.fhdr(x-holdfast-limit)
    http-request del-header x-holdfast-limit
    http-after-response set-status 413 if {{ var(txn.body_too_large) -m found }}
{_FROM_ROUTER}
backend copier from internal
{_TO_FILTER}\
    http-request set-header x-holdfast-mirrors %[var(txn.mirrors)]
    http-reuse never
    server next unix@copied.sock proto h2

frontend copied from http_frontend
    bind unix@copied.sock {private}
    filter lua.copy_request
    http-request set-var(txn.mirrors) req.fhdr(x-holdfast-mirrors)
    http-request del-header x-holdfast-mirrors
{_FROM_ROUTER}"""
