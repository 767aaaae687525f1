"""The rules that look into HAProxy's buffers with the fetches `internal.htx*`, and their fallbacks.

No other fetch tells whether a message has arrived whole, or what follows an interim response.
HAProxy's manual reserves these for its developers and promises nothing about them, so they are used
only with the series that the tests run: here and in htx.lua, and nowhere else. With any other
series, documented fetches give a cautious answer, which costs time or an error page's looks, but
never repeats a request (promise I19).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.system.packages.outside_programs import HAPROXY

IS_USABLE = "defined(HTX_FETCHES)"
"""The condition of an `.if` for a tested series. htx.lua reads the same variable."""
AVOIDING_VARIABLE = "HOLDFAST_AVOID_HTX_FETCHES"
"""In HAProxy's environment, this selects the fallbacks for any series."""


def _is_series(series: str) -> str:
    major, minor = map(int, series.split("."))
    return f"version_atleast({series}) && version_before({major}.{minor + 1})"


GLOBAL = f"""\
    unsetenv HTX_FETCHES
.if !defined({AVOIDING_VARIABLE}) && ({" || ".join(map(_is_series, HAPROXY.tested_series))})
    setenv HTX_FETCHES 1
.endif
"""

_ANNOUNCED_BODY_ARRIVED = """\
    acl {name} var(txn.has_no_body) -m found
    acl {name} req.body_len,sub(txn.length) eq 0
"""

COMPLETE = f"""\
.if {IS_USABLE}
    acl complete internal.htx.has_eom
.else
    acl announces_body req.fhdr(content-length) -m found
    acl announces_body req.fhdr(transfer-encoding) -m found
    http-request set-var(txn.has_no_body) bool(1) if http1 !announces_body
{_ANNOUNCED_BODY_ARRIVED.format(name="complete")}\
.endif
"""
"""The router's ACL for a request that is in its buffer as a whole."""

WHOLE = f"""\
.if {IS_USABLE}
    acl whole internal.htx.has_eom
.else
    acl whole method GET HEAD
{_ANNOUNCED_BODY_ARRIVED.format(name="whole")}\
.endif
"""
"""The same for a backend, where it only decides whether an idempotent request is retried."""

IS_FIRST = f"""\
.if {IS_USABLE}
    acl is_first internal.htx_blk.start_line(head) -m reg '^[^ ]+ [45]'
.else
    acl is_first always_false
.endif
"""
"""The ACL for an error response before which no interim one is waiting."""

FALSE_END = f"""\
.if {IS_USABLE} && version_atleast(3.0)
    acl has_end internal.htx.has_eom
    acl ends_in_data internal.htx_blk.type(tail) -m str HTX_BLK_DATA HTX_BLK_EOH
    acl has_whole_body res.hdr_val(content-length),sub(res.bytes) eq 0
    acl needs_no_body status 101 204 304
    acl needs_no_body method HEAD
    acl needs_no_body bc_http_major eq 2
    http-response set-var(res.bytes) res.body_len
    http-response lua.discard_response if has_end !has_whole_body ends_in_data !needs_no_body
.endif
"""
"""A frontend's rules that send 502 instead of a response that HAProxy would cut off unnoticed.

HAProxy 3.0.11 takes a response for complete if an interim one is still in its buffer.
"""
