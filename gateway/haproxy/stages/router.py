"""The frontend that chooses the backend of each HTTP request, and logs it.

A request whose result is in the map of shortcuts.lua runs no Lua. A rule costs time even if its
condition is false, so an ordinary request (`_ordinary_rules`) leaves before most of them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from holdfast.gateway.haproxy.pool import COMPRESSING, HTTP
from holdfast.gateway.haproxy.stages import edge, htx, relays, route

if TYPE_CHECKING:
    from collections.abc import Iterable

SHORTCUTS_FILE = "shortcuts.map"
"""An empty file, which names the map that shortcuts.lua fills."""
_RANDOM_ID = 2 * "%[rand,hex,bytes(8),lower]"
"""16 hexadecimal digits. Samplers read only the right half of a trace ID."""
_DRAWS = 1_000_000
"""The resolution of the share of requests that are traced."""
_SMALL_BODY_BYTES = 12 << 10
"""A body that fits into one buffer beside the largest headers, and needs no collector."""

_HEADER_LINE = r"[\w!#-\x27*+.^`|~-]++: [^\x00\r\n]*+\r\n"
_SIMPLE_PATH = r"(?:/(?![/.])[^/%\\?#]*+)++"
"""A path that needs no normalization."""

_STRICT_SYNTAX = rf"""
    acl valid_headers req.hdrs -m reg '^(?:{_HEADER_LINE})*+\r\n\z'
    acl origin_form url -m beg /
    acl same_authority 'url,field(3,/),field(1,?),lower,strcmp(req.host)' eq 0
    http-request deny deny_status 400 if has_fragment || METH_CONNECT http1
    http-request deny deny_status 400 if http1 !valid_headers || !{{ req.ver 1.0 1.1 }} http1
    http-request set-var(req.host) req.fhdr(host),lower if !origin_form http1
    http-request deny deny_status 400 if !origin_form http1 !same_authority
"""
"""The checks that HAProxy's parser omits once it accepts raw UTF-8 in a target, as nginx does.

Without them, a backend could read another path, host or body length than the gateway did.
"""

_CERTIFICATE = (
    "%[so_name,bytes(1)]|%[ssl_c_verify],%[ssl_c_err],%[ssl_c_ca_err]"
    "|%[lua.count_intermediates]"
    "|%[ssl_c_s_dn(,0,rfc2253),base64]|%[ssl_c_i_dn(,0,rfc2253),base64]|%[ssl_c_der,base64]"
)
"""The variable that client_certificates.lua describes."""
_OWN_HEADERS = (
    "forwarded|proxy|x-real-ip|x-forwarded-(?:for|host|proto|port|scheme|ssl)"
    "|ssl-client-(?:verify|cert|subject-dn|issuer-dn)|x-holdfast-client"
).replace("-", "[-_]")
"""The headers that no client may set. CGI takes "_" for "-", and "proxy" for HTTP_PROXY."""
_TRACE_HEADERS = "traceparent", "b3", "x-b3-traceid"
_SPECIAL_HEADERS = "|".join(
    (_OWN_HEADERS, *_TRACE_HEADERS, "x-request-id|content-length|transfer-encoding|expect|upgrade")
)
"""The headers that a request rule of the router or of a slot reads, apart from `accept`."""
_ORDINARY_HEADERS = (
    r"(?s)^(?=.{0,8192}+\z)"
    rf"(?:(?!(?:{_SPECIAL_HEADERS}):|accept: text/event-stream){_HEADER_LINE})*+\r\n\z"
)

_ERROR_PAGES = "".join(
    f"    http-error status {status} content-type text/plain hdr cache-control no-store"
    f" lf-string %[lua.error_page({status})]\\n\n"
    for status in (400, 408, 413, 500, 502, 503, 504)
)

REDIRECTS = "".join(
    f"""\
backend redirect{status} from internal
    mode http
    acl needs_encoding pathq -m reg '[^!-~]|[?]$'
    http-request lua.serve if needs_encoding || {{ var(txn.claimed_scheme) -m str https }}
    http-request return status {status} hdr location %[{route.ORIGIN}]%[pathq]

"""
    for status in (301, 302, 303, 307, 308)
)
"""The slots of the redirects that keep the path. All ports share them."""


@dataclass(frozen=True, kw_only=True)
class RouterOptions:
    """What the router of one port depends on."""

    port: int
    public_port: int
    tls: bool
    trusts_proxies: bool
    accepts_proxy_protocol: bool
    verifies_clients: bool
    trace_ratio: float | None
    """As in `DataPlane.set_trace_ratio`."""
    header_bytes_max: int


class _ClientFormats(NamedTuple):
    """The log formats for what a request's client has connected from and to."""

    address: str
    scheme: str
    port: str
    rule: str = ""
    """The line that they need in the frontend."""


def frontend(options: RouterOptions, binds: Iterable[str], private: str) -> str:
    """Return the router of a port. `private` has the options of an internal socket."""
    port, client, bind_lines = options.port, _client_formats(options), "\n".join(binds)
    # Without TLS, the kernel would delay each part of a compressed stream by 200 ms.
    no_delay = "" if options.tls else "    option http-no-delay\n"
    return f"""\
frontend http{port} from http_frontend
{bind_lines}
{relays.binds(port, private)}\
{edge.KEEPALIVE}\
{no_delay}\
{_log_lines(client)}\
{_ERROR_PAGES}\
    unique-id-format %[var(proc.trace_prefix)]{_RANDOM_ID}
{client.rule}\
    tcp-request session set-var-fmt(sess.name) %[ssl_fc_sni,url_enc]%[fc_pp_authority,url_enc]
    acl relayed so_name relayed
    acl http1 fc_http_major eq 1
{htx.COMPLETE}\
    acl has_body req.body_len gt 0
    acl has_fragment url -m sub '#'
    acl simple_path path -m reg '^{_SIMPLE_PATH}$'
    acl is_drawn var(txn.is_drawn) -m found
    acl routed var(txn.route) -m found
    acl passed_on var(txn.next_stage) -m found
{_client_rules(options)}\
{_ordinary_rules(options, client)}\
.if version_atleast(3.0)
    # This counts only while a request is incomplete, or the client does not read its response.
    timeout client 60s
    acl grpc req.fhdr(content-type) -m beg application/grpc
    http-request set-timeout client 1h if !complete grpc || relayed
.endif
{_lookup_rules(options, client)}\
    http-request del-header '^(?:{_OWN_HEADERS})$' -m reg
{_forwarding_headers(client)}\
    http-request allow if passed_on
{_trace_rules()}\
{_span_rules(options.trace_ratio, client.scheme)}\
{_serving_rules(options.header_bytes_max)}\
{_response_rules()}\
    use_backend %[var(txn.next_stage)] if passed_on
    use_backend %[{route.SLOT}]
"""


def _log_lines(client: _ClientFormats) -> str:
    """Return the lines that produce the log of `gateway.dataplane`."""
    server = "%[var(txn.counted_server)]%s"  # "-SERVER", or "SERVERnext" after a filter.
    start = f"{route.LINE_START}/{server} %ST:%ts:%[var(txn.stream)]"
    request = f"%Ta %B {client.address} %HM %[{route.HOST}] %[var(txn.trace)] %HPO"
    visitor = "%[capture.req.hdr(0),field(1,'?# ')] %[capture.req.hdr(1)]"
    return f"""\
{route.LOG}\
    capture request header referer len 255
    capture request header user-agent len 255
    # For pages.lua.
    capture request header accept len 63
.if version_atleast(3.0)
    log-format "{start}:%[fs.aborted]%[fc_err]:%[cur_server_timeout] {request} {visitor}"
.else
    log-format "{start} {request} {visitor}"
.endif
"""


def _summary(options: RouterOptions, client: _ClientFormats, trace_headers: Iterable[str]) -> str:
    """Return the format of txn.request, which lookup.lua describes."""
    fields = (
        str(options.port),
        f"{client.scheme}:{client.port}",
        "%[method]",
        "%[var(sess.name)]" if options.tls else "",
        "%[req.fhdr(host)]",
        "".join(f"%[req.fhdr({name})]" for name in trace_headers),
        "%[path]",
    )
    return '"' + "".join(f"{field}\\n" for field in fields) + '"'


def _ordinary_rules(options: RouterOptions, client: _ClientFormats) -> str:
    """Return all the request rules that an ordinary request needs.

    That is a valid GET or HEAD that needs no Lua, and has no body, no span and no header that a
    later rule would act on. One expression checks all headers, instead of a search for each.
    """
    common = "METH_GET ordinary_headers" + (" !is_drawn" if options.trace_ratio else "")
    over_http1 = f"{{ req.ver 1.1 }} simple_target {common}"
    over_http2 = f"!http1 complete !has_body simple_path !has_fragment {common}"
    summary = _summary(options, client, ())
    return f"""\
    acl simple_target url -m reg '^{_SIMPLE_PATH}(?:[?][^#]*+)?$'
    acl ordinary_headers req.hdrs -m reg '{_ORDINARY_HEADERS}'
    acl is_decided var(txn.route) -m beg |{HTTP} |{COMPRESSING} |redirect
    acl ordinary var(txn.ordinary) -m found
{_draw_rule(options.trace_ratio)}\
    http-request set-var-fmt(txn.request) {summary} if {over_http1} || {over_http2}
    http-request set-var(txn.route) var(txn.request),map_beg({SHORTCUTS_FILE})
    http-request set-var(txn.ordinary) bool(1) if is_decided !{{ stopping }}
{_forwarding_headers(client, " if ordinary")}\
{_new_trace_rules("ordinary")}\
    http-request add-header x-request-id %ID if ordinary
    http-request track-sc0 {route.TARGET} table in_flight if ordinary
    http-request allow if ordinary
"""


def _lookup_rules(options: RouterOptions, client: _ClientFormats) -> str:
    """Return the rules that set txn.route, and txn.next_stage for a request that is relayed."""
    claim = "    http-request set-var(txn.claimed_scheme) req.hdr(x-forwarded-proto,1)\n"
    to_collector = f"set-var(txn.next_stage) str(to_collector{options.port})"
    return f"""\
    acl small_body var(txn.length) -m int le {_SMALL_BODY_BYTES}
    acl collectable {route.COLLECTED_MAX},sub(txn.length) -m int ge 0
{"" if options.tls else claim}\
    http-request set-var-fmt(txn.request) {_summary(options, client, _TRACE_HEADERS)}
{_STRICT_SYNTAX}
    http-request set-var(txn.length) req.hdr_val(content-length)
    http-request wait-for-body time 60s if !complete small_body
    http-request wait-for-body time 1h at-least 1 if relayed {{ var(txn.length) -m found }}
    http-request set-var(txn.route) var(txn.request),map_beg({SHORTCUTS_FILE}) if simple_path
    http-request set-var(txn.route) var(txn.request),lua.route unless routed
    http-request set-var(txn.next_stage) str(relay{options.port}) if {{ stopping }}
    http-request {to_collector} if !complete !small_body collectable !relayed
"""


def _serving_rules(header_bytes_max: int) -> str:
    """Return the rules that call Lua for a request that needs it, or that may exceed a limit."""
    return f"""\
    acl large_headers req.hdrs,length gt {header_bytes_max}
    acl needs_lua {route.SLOT} -m str serve
    acl needs_lua var(txn.has_large_headers) -m found
    acl limited {route.BODY_MAX} -m len 1:
    acl fits {route.BODY_MAX},sub(txn.length) -m int ge 0
    acl expects req.fhdr(expect) -m found
    http-request set-var(txn.has_large_headers) bool(1) if large_headers
    http-request lua.serve if needs_lua || !complete limited !fits || has_body limited !fits
    # This answers `Expect`, so that the pod sends no interim response.
    http-request wait-for-body time 60s at-least 1 if expects
    http-request track-sc0 {route.TARGET} table in_flight
    http-request set-pathq %[var(txn.new_target)] if {{ var(txn.new_target) -m found }}
    http-request set-header host %[var(txn.new_host)] if {{ var(txn.new_host) -m found }}
"""


def _response_rules() -> str:
    return f"""\
    acl stream status 101
    acl stream res.fhdr(content-type,1) -m beg text/event-stream application/grpc
    acl hsts {route.HSTS} -m len 1:
    acl has_hsts res.fhdr(strict-transport-security) -m found
    acl has_page var(txn.page_type) -m found
{htx.FALSE_END}\
    http-response set-var-fmt(txn.stream) %TR+%Tw+%Tc+%Tr if stream
    http-response lua.respond if {{ var(txn.respond) -m found }}
    http-after-response add-header strict-transport-security %[{route.HSTS}] if hsts !has_hsts
    http-after-response set-header content-type %[var(txn.page_type)] if has_page
"""


def _client_formats(options: RouterOptions) -> _ClientFormats:
    """Return the formats. Without a proxy in front, they are the same for a whole connection."""
    scheme, port = "https" if options.tls else "http", options.public_port
    if options.trusts_proxies or options.accepts_proxy_protocol:
        return _ClientFormats("%[src]", f"%[var(txn.scheme,{scheme})]", f"%[var(txn.port,{port})]")
    rule = "    tcp-request session set-var-fmt(sess.client) %[src]\n"
    return _ClientFormats("%[var(sess.client)]", scheme, str(port), rule)


def _client_rules(options: RouterOptions) -> str:
    """Return the rules that set a request's source, txn.scheme, txn.port and txn.certificate."""
    rules, relayed = [], {}
    if options.accepts_proxy_protocol:
        # The header of a health check may name no client.
        rules.append("set-src ipv4(0.0.0.0) unless { src -m found }")
        if not options.tls and options.public_port != 443:  # The proxy has terminated TLS.
            rules.append("set-var(txn.scheme) str(https) if { dst_port 443 }")
            rules.append("set-var(txn.port) str(443) if { dst_port 443 }")
    if options.trusts_proxies:
        rules.append("lua.identify_client unless relayed")
        relayed = {"client": "x-real-ip", "scheme": "x-forwarded-proto", "port": "x-forwarded-port"}
    if options.verifies_clients:
        rules.append(f"set-var-fmt(txn.certificate) {_CERTIFICATE} if {{ so_name -m beg v }}")
        relayed["certificate"] = "x-holdfast-client"
    rules += (f"set-var(txn.{key}) req.fhdr({name}) if relayed" for key, name in relayed.items())
    if options.trusts_proxies:
        rules.append("set-src var(txn.client)")
    return "".join(f"    http-request {rule}\n" for rule in rules)


def _forwarding_headers(client: _ClientFormats, condition: str = "") -> str:
    """Return the rules that tell a backend about the client."""
    return f"""\
    http-request add-header x-forwarded-for {client.address}{condition}
    http-request add-header x-real-ip {client.address}{condition}
    http-request add-header x-forwarded-host %[req.fhdr(host)]{condition}
    http-request add-header x-forwarded-proto {client.scheme}{condition}
    http-request add-header x-forwarded-port {client.port}{condition}
"""


def _new_trace_rules(acl: str) -> str:
    """Return the rules that start a trace with the request's unique ID, and tell a backend.

    `%ID` is empty until `unique-id` has been fetched. It is cheaper, because it is not escaped.
    """
    span = "%[unique-id,bytes(16)]"
    return f"""\
    http-request set-var(txn.trace) unique-id if {acl}
    http-request add-header traceparent 00-%ID-{span}-01 if {acl}
    http-request add-header b3 %ID-{span} if {acl}
"""


def _trace_rules() -> str:
    """Return the rules that continue or start a trace, and give a request an ID."""
    return f"""\
    acl new_trace var(txn.route) -m beg |
    acl has_id req.fhdr(x-request-id) -m len 1:
    http-request set-var(txn.trace) {route.TRACE} unless new_trace
{_new_trace_rules("new_trace")}\
    http-request set-header x-request-id %[unique-id] unless has_id
"""


def _draw_rule(ratio: float | None) -> str:
    """Return the rule that chooses the requests to trace, among those that are not traced yet."""
    if not ratio:
        return ""
    is_drawn = f"rand({_DRAWS}) -m int lt {round(ratio * _DRAWS)}"
    return f"    http-request set-var(txn.is_drawn) bool(1) if {{ {is_drawn} }}\n"


def _span_rules(ratio: float | None, scheme: str) -> str:
    """Return the rules that give a traced request a span, and add it to the logged trace ID."""
    if ratio is None:
        return ""
    header, trace = "req.fhdr(traceparent,-1)", "%[var(txn.trace)]"
    span_ids = f"{_RANDOM_ID}%[{header},field(3,-)]"
    return f"""\
    acl has_parent {header} -m reg '^00-(?!0{{32}})[0-9a-f]{{32}}-(?!0{{16}})[0-9a-f]{{16}}-..$'
    acl is_sampled {header} -m reg '[13579bdf]$'
    acl has_span var(txn.span) -m found
    http-request set-var-fmt(txn.span) {span_ids} if !new_trace is_sampled has_parent
    http-request set-var-fmt(txn.span) {span_ids} if !new_trace !is_sampled is_drawn has_parent
    http-request set-var(txn.span) var(txn.trace),bytes(16) if new_trace is_drawn
    http-request set-header traceparent 00-{trace}-%[var(txn.span),bytes(0,16)]-01 if has_span
    http-request set-var-fmt(txn.trace) {trace}+%[var(txn.span)]+%[date(0,us)]+{scheme} if has_span
"""
