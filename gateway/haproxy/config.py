"""Renders haproxy.cfg, for HAProxy 2.6 and later.

Only numbers, validated addresses and names that the agent made up appear in it. All paths are
relative to HAProxy's working directory, so its length and its parents' modes do not matter.

A TLS port has two stages. The first reads the server name, and passes the connection through or
hands it over a Unix socket to a frontend that terminates TLS. With the PROXY protocol, every
port has another stage in front, because HAProxy's own listeners cannot make that header optional.

A worker that a reload has replaced gets no more changes. It therefore relays the requests that
still reach it to the new worker, over a Unix socket, with what it knows about their clients.

With HAProxy 2.6, a download over HTTP/2 passes its frontend twice. The first pass only attaches
response_guard.lua, which cannot run in the same stream as the router.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from holdfast.gateway.dataplane import LOG_SOCKET
from holdfast.gateway.haproxy import targets, trust
from holdfast.gateway.haproxy.pool import HTTP, TCP, VERIFIER

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from holdfast.gateway.haproxy.pool import PoolServer

BUFFER_BYTES = 20480
"""The default size of HAProxy's buffers, which limits a request's headers and an admin command.

HAProxy copies a whole buffer for each request that it may retry, so larger ones cost time.
"""
SHORTCUTS_FILE = "shortcuts.map"
"""An empty file, which names the map that shortcuts.lua fills."""
INTERNAL_CERTIFICATE = "internal.pem"
"""A self-signed certificate, for TLS between two stages."""
_REWRITE_BYTES = 4096
_DESCRIPTORS_MAX = 65536
_MIRROR_TIMEOUT_MS = 10_000
_TIMEOUT_MS_MAX = 2_000_000_000
_GUARDED_BODY_BYTES_MAX = 8192
"""The guard sends a request in one piece, so that an early response cannot make the write fail."""
_PADDING = "0" * 64
"""The value of a response header that makes the router's first chunk overflow the guard's buffer.

HAProxy 2.6.12 can stop reading for good if a chunk ends exactly where its buffer is full (its
issue 2262). All stages have buffers of one size, so a large response would always begin that way.
"""
_DRAWS = 1_000_000
"""The resolution of the share of requests that are traced."""


class FrontendPort(NamedTuple):
    """The part of a frontend that is configuration."""

    port: int
    public_port: int
    tls: bool


class ProxyHost(NamedTuple):
    """What the configuration depends on in the machine."""

    account: tuple[int, int] | None
    """The workers' user and group IDs, or None to keep the agent's."""
    has_ipv6: bool
    descriptor_limit: int
    cpus: int


@dataclass(frozen=True, kw_only=True)
class ProxyFeatures:
    """The parts of the configuration that exist only while the table needs them."""

    trusts_proxies: bool = False
    accepts_proxy_protocol: bool = False
    tcp_ports: Sequence[int] = ()
    """The frontends that forward connections as they are."""
    terminators: Sequence[tuple[int, str]] = ()
    """The number and the bind options of each terminator that verifies clients."""
    files: Sequence[trust.TrustFile] = ()

    @property
    def digest(self) -> str:
        """Return a text that changes whenever the configuration does."""
        parts = self.trusts_proxies, self.accepts_proxy_protocol, *self.tcp_ports, *self.terminators
        return targets.digest(*map(str, parts), *(file.path for file in self.files))

    def render(
        self,
        host: ProxyHost,
        load: int,
        frontends: Iterable[FrontendPort],
        sizes: Mapping[str, int],
        servers: Iterable[PoolServer],
        trace_ratio: float | None = None,
        header_bytes: int = 0,
    ) -> str:
        """Return the configuration.

        `DataPlane.set_trace_ratio` explains `trace_ratio`, and `HttpRoute` `header_bytes`.
        """
        frontends = sorted(frontends)
        spare_descriptors = 200 + 8 * len(frontends) + len(self.terminators)
        connections = max(
            (min(host.descriptor_limit, _DESCRIPTORS_MAX) - spare_descriptors) // 2, 30
        )
        private = "mode 600" + (f" uid {host.account[0]}" if host.account else "")
        sections = [_global(host, load, connections, header_bytes)]
        if self.terminators:
            # With this shared cache, a terminator would resume a session that another has verified.
            sections.append("    tune.ssl.cachesize 0\n")
        sections.append(_SHARED.format(private=private))
        for frontend in frontends:
            binds = f"    bind ipv4@0.0.0.0:{frontend.port}\n"
            if host.has_ipv6:
                binds += f"    bind ipv6@:::{frontend.port} v6only\n"
            if frontend.port in self.tcp_ports:
                sections.append(_tcp_frontend(frontend.port, binds, connections // 6))
                continue
            if self.accepts_proxy_protocol:
                sections.append(_proxy_protocol_stage(frontend.port, binds, connections // 6))
                binds = f"    bind unix@proxied{frontend.port}.sock {private} accept-proxy\n"
            if frontend.tls:
                # The later stages need connections too.
                sections.append(_tls_stages(frontend.port, binds, private, connections // 3))
                binds = ""
                for number, options in [(frontend.port, ""), *self.terminators]:
                    if trust.port_of(number) == frontend.port:
                        sections.append(_TO_TERMINATOR.format(number=number))
                        binds += _tls_bind("https", number, private)
                        binds += f" alpn h2,http/1.1{options}\n"
            sections.append(_http_frontend(frontend, binds, private, trace_ratio, self))
        sections.append(_trust_files(self.files))
        sections.append(_pool(sizes, servers))
        return "\n".join(sections)


def admin_socket(load: int) -> str:
    """Return the admin socket of the worker that a start or reload creates.

    Each worker has its own, so that a replaced worker cannot receive a change.
    """
    return f"admin{load}.sock"


def render(
    host: ProxyHost,
    load: int,
    frontends: Iterable[FrontendPort],
    sizes: Mapping[str, int],
    servers: Iterable[PoolServer],
    trace_ratio: float | None = None,
    header_bytes: int = 0,
) -> str:
    """Return the configuration without any of the `ProxyFeatures`."""
    return ProxyFeatures().render(host, load, frontends, sizes, servers, trace_ratio, header_bytes)


def render_check(file: trust.TrustFile) -> str:
    """Return a configuration that is valid if HAProxy accepts a file."""
    return f"defaults internal\nfrontend none\n    bind unix@none.sock\n{_trust_files([file])}"


def _trust_files(files: Iterable[trust.TrustFile]) -> str:
    """Return an unused backend that loads files, because added servers can only refer to them."""
    lines = ["backend trust_files from internal\n"]
    for number, file in enumerate(files):
        mode = "required" if file.keyword == "ca-file" else "none"
        lines.append(f"    server f{number} unix@none.sock ssl verify {mode}{file.option}\n")
    return "".join(lines)


def _field(number: int) -> str:
    """Return the expression for a field of the router's result, which requests.lua describes."""
    return f"var(txn.route),field({number},|)"


_TRACE, _SLOT, _TARGET, _HOST, _TIMEOUT = map(_field, range(1, 6))
_RANDOM_ID = "uuid,xxh3,hex,lower"
"""16 hexadecimal digits. Samplers read only the right half of a trace ID."""
_LOG = "    log ring@requests len 1024 format raw local0 info\n"
_TCP_ROUTING = f"""\
{_LOG}\
    log-format "%[{_TARGET}]/%s 0 %Tt %B %ci - %[{_HOST}] - -"
    tcp-request content reject unless {{ var(txn.route) -m found }}
    tcp-request content set-log-level silent unless {{ {_TARGET} -m len 1: }}
    tcp-request content track-sc0 {_TARGET} table in_flight
    use_backend %[{_SLOT}]
"""


def _global(host: ProxyHost, load: int, connections: int, header_bytes: int) -> str:
    account = "    uid {}\n    gid {}\n".format(*host.account) if host.account else ""
    return f"""\
global
{account}\
    stats socket unix@{admin_socket(load)} mode 600 level admin expose-fd listeners
    stats timeout 1m
    maxconn {connections}
    # All threads share one Lua state, so more of them would mostly wait for its lock.
    nbthread {min(max(host.cpus // 2, 1), 4)}
    hard-stop-after 1h
    tune.bufsize {max(BUFFER_BYTES, header_bytes + _REWRITE_BYTES)}
    tune.maxrewrite {_REWRITE_BYTES}
    # No request may see half of a change.
    tune.lua.forced-yield 50000000
    tune.pattern.cache-size 0
    set-var proc.trace_prefix {_RANDOM_ID}
    ssl-default-bind-options ssl-min-ver TLSv1.2
    ssl-load-extra-files none
.if version_atleast(3.2)
    tune.lua.bool-sample-conversion normal
.endif
    lua-prepend-path ./lua/?.lua
    lua-load lua/main.lua
    lua-load-per-thread lua/filters.lua
"""


_STRICT_SYNTAX = r"""
    acl http1 fc_http_major eq 1
    acl valid_headers req.hdrs -m reg '^(?:[\w!#-\x27*+.^`|~-]++: [^\x00\r\n]*+\r\n)*+\r\n\z'
    acl origin_form url -m beg /
    acl same_authority 'url,field(3,/),field(1,?),lower,strcmp(req.host)' eq 0
    http-request deny deny_status 400 if { url -m sub '#' } || METH_CONNECT http1
    http-request deny deny_status 400 if http1 !valid_headers || !{ req.ver 1.0 1.1 } http1
    http-request set-var(req.host) req.fhdr(host),lower if !origin_form http1
    http-request deny deny_status 400 if !origin_form http1 !same_authority
"""
"""The checks that HAProxy's parser omits once it accepts raw UTF-8 in a target, as nginx does.

Without them, a backend could read another path, host or body length than the gateway did. Where
possible, a condition begins with the term that is false for an ordinary request.
"""

_TIMEOUTS = """\
    timeout connect 1s
    timeout server 60s
    timeout tunnel 1h
    retries 3
    option redispatch 1
    balance roundrobin
"""

_IDEMPOTENT = "method GET HEAD OPTIONS PUT DELETE"
_AT_MOST_ONCE = """\
    acl at_most_once var(txn.forwarded_at_ms) -m found
    acl has_response res.ver -m found
    tcp-response inspect-delay 24d
.if version_before(3.0)
    tcp-response content lua.await_event if at_most_once
.endif
    tcp-response content lua.reply_unanswered if at_most_once !has_response"""
"""The rules that call unanswered.lua before HAProxy itself notices that a response is missing.

They wait until a response arrives, valid or not, or the connection ends. Only the router's stage
sets the variable, because the stages with filters cannot call main.lua.
"""

_TO_FILTER = f"""\
    mode http
{_AT_MOST_ONCE}
    http-reuse never
    http-request set-header x-holdfast-route %[var(txn.route)]
    http-request set-header x-holdfast-server %[var(txn.server)]
    http-response set-var(txn.counted_server) res.fhdr(x-holdfast-server)
    http-response del-header x-holdfast-server
"""
_FROM_ROUTER = f"""\
    http-request set-var(txn.route) req.fhdr(x-holdfast-route)
    http-request set-var(txn.server) req.fhdr(x-holdfast-server)
    http-request del-header x-holdfast-route
    http-request del-header x-holdfast-server
    http-response set-header x-holdfast-server %[srv_name]
    use_backend %[{_SLOT}]
"""

_SHARED = f"""\
defaults http_frontend
    mode http
    timeout client 1h
    timeout client-fin 30s
    timeout http-request 30s
    timeout http-keep-alive 75s
    option idle-close-on-response
    option http-ignore-probes
.if version_atleast(3.1)
    option accept-unsafe-violations-in-http-request
.else
    option accept-invalid-http-request
.endif

defaults tcp_frontend
    mode tcp
    timeout client 1h
    timeout client-fin 30s

defaults {HTTP}
    mode http
{_TIMEOUTS}\
    http-reuse safe
    retry-on conn-failure empty-response
    acl idempotent {_IDEMPOTENT}
    http-request disable-l7-retry unless idempotent
    # Nobody retries these, so they avoid idle connections, which the pod may be closing.
    http-request set-var(txn.connection_key) uuid unless idempotent
    http-request add-header connection close if !idempotent !{{{{ req.fhdr(upgrade) -m found }}}}
    http-request set-timeout server {_TIMEOUT} if {{{{ {_TIMEOUT} -m len 1: }}}}

defaults {TCP}
    mode tcp
{_TIMEOUTS}
defaults internal
    timeout connect 5s
    timeout server 24d
    retries 3

ring requests
    format raw
    maxlen 1024
    size 2097152
    timeout connect 1s
    timeout server 24d
    server agent unix@{LOG_SOCKET} log-proto legacy

backend in_flight from internal
    stick-table type string len 20 size 100k expire 10s store conn_cur

frontend subrequests from http_frontend
    bind unix@subrequests.sock {{private}}
    http-request set-var(txn.slot) req.hdr(x-holdfast-slot)
    http-request del-header x-holdfast-slot
    use_backend %[var(txn.slot)]

frontend subrequests_to_mirrors from http_frontend
    bind unix@mirrors.sock {{private}}
    http-request set-var-fmt(txn.route) |%[req.hdr(x-holdfast-slot)]|||{_MIRROR_TIMEOUT_MS}
    http-request del-header x-holdfast-slot
    use_backend %[{_SLOT}]

frontend to_{VERIFIER} from tcp_frontend
    bind unix@{VERIFIER}.sock {{private}} ssl crt {INTERNAL_CERTIFICATE} alpn h2,http/1.1
    default_backend {VERIFIER}

# A filter costs time on every request of its section, so only bodies of unknown size come here.
backend counter from internal
    # Only this stage measures silence, because what a filter passes on renews no timeout.
    timeout server 60s
    http-request set-timeout server {_TIMEOUT} if {{{{ {_TIMEOUT} -m len 1: }}}}
    # An upgrade would turn the request into a tunnel.
    http-request del-header upgrade
    http-request set-header x-holdfast-limit %[var(txn.body_bytes_max)]
{_TO_FILTER}\
    # Over HTTP/2, HAProxy 2.6 would pass a body that was cut off on as complete.
    server next unix@counted.sock

backend copier from internal
    http-request set-header x-holdfast-mirrors %[var(txn.mirrors)]
{_TO_FILTER}\
    server next unix@copied.sock proto h2

# Over HTTP/2, the response would pass two guards, and each chunk would fill the second's buffer.
backend guarded_copier from internal
    http-request set-header x-holdfast-mirrors %[var(txn.mirrors)]
{_TO_FILTER}\
    server next unix@copied.sock

frontend counted from http_frontend
    bind unix@counted.sock {{private}}
    filter lua.count_body
    http-request set-var(txn.body_bytes_max) req.fhdr(x-holdfast-limit)
    http-request del-header x-holdfast-limit
    http-error status 400
    http-after-response set-status 413 if {{{{ var(txn.body_too_large) -m found }}}}
    http-request replace-header x-holdfast-route ^(.*[|]) \\1{_TIMEOUT_MS_MAX}
{_FROM_ROUTER}
frontend copied from http_frontend
    bind unix@copied.sock {{private}}
    filter lua.copy_request
.if version_before(2.7)
    filter lua.guard_response
.endif
    http-request set-var(txn.mirrors) req.fhdr(x-holdfast-mirrors)
    http-request del-header x-holdfast-mirrors
    # A refused connection or a timeout must still count against the pod.
    http-after-response set-header x-holdfast-server %[srv_name]
{_FROM_ROUTER}"""


_VERIFIER = f"""\
backend {VERIFIER} from internal
    timeout connect 1s
    retries 0
    filter lua.await_verification
    tcp-response inspect-delay 35s
    tcp-response content lua.verify_backend
    tcp-response content reject unless {{ var(txn.verified) -m found }}
    use-server %[ssl_fc_sni] if TRUE"""

_TO_TERMINATOR = """\
backend https{number} from internal
    server next unix@https{number}.sock send-proxy-v2
"""


def _proxy_protocol_stage(port: int, binds: str, connections: int) -> str:
    """Return the stage that passes a trusted PROXY header on, and adds one where there is none."""
    return f"""\
frontend edge{port} from tcp_frontend
{binds}\
    maxconn {connections}
    acl has_header req.payload(0,6) -m bin {b"PROXY ".hex()} 0d0a0d0a000d
    tcp-request inspect-delay 30s
    tcp-request content reject unless {{ req.len ge 6 }}
    tcp-request content reject if has_header !{{ src,lua.may_send_proxy_header -m str yes }}
    use_backend proxied{port} if has_header
    default_backend direct{port}

backend proxied{port} from internal
    server next unix@proxied{port}.sock

backend direct{port} from internal
    server next unix@proxied{port}.sock send-proxy-v2
"""


def _tcp_frontend(port: int, binds: str, connections: int) -> str:
    return f"""\
frontend tcp{port} from tcp_frontend
{binds}\
    maxconn {connections}
    tcp-request inspect-delay 35s
    tcp-request content lua.forward_tcp {port}
{_TCP_ROUTING}"""


def _tls_bind(name: str, port: int, private: str) -> str:
    return f"    bind unix@{name}{port}.sock {private} accept-proxy ssl crt-list {port}.list"


def _tls_stages(port: int, binds: str, private: str, connections: int) -> str:
    return f"""\
frontend tls{port} from tcp_frontend
{binds}\
    maxconn {connections}
    tcp-request inspect-delay 10s
    tcp-request content reject unless {{ req.ssl_hello_type 1 }}
    tcp-request content lua.select_tls_host {port}
{_TCP_ROUTING}
backend decrypt{port} from internal
    server next unix@decrypt{port}.sock send-proxy-v2

frontend decrypted{port} from tcp_frontend
{_tls_bind("decrypt", port, private)}
    tcp-request inspect-delay 35s
    tcp-request content lua.forward_decrypted {port}
{_TCP_ROUTING}"""


def _span_rules(ratio: float | None, scheme: str) -> str:
    """Return the rules that give a traced request a span, and add it to the logged trace ID."""
    if ratio is None:
        return ""
    header, trace = "req.fhdr(traceparent,-1)", "%[var(txn.trace)]"
    span_ids = f"%[{_RANDOM_ID}]%[{header},field(3,-)]"
    return f"""\
    acl has_parent {header} -m reg '^00-(?!0{{32}})[0-9a-f]{{32}}-(?!0{{16}})[0-9a-f]{{16}}-..$'
    acl is_sampled {header} -m reg '[13579bdf]$'
    acl is_drawn rand({_DRAWS}) -m int lt {round(ratio * _DRAWS)}
    acl has_span var(txn.span) -m found
    http-request set-var-fmt(txn.span) {span_ids} if !new_trace is_sampled has_parent
    http-request set-var-fmt(txn.span) {span_ids} if !new_trace !is_sampled is_drawn has_parent
    http-request set-var(txn.span) var(txn.trace),bytes(16) if new_trace is_drawn
    http-request unset-var(txn.span) if has_span {{ {_SLOT} -m beg relay }}
    http-request set-header traceparent 00-{trace}-%[var(txn.span),bytes(0,16)]-01 if has_span
    http-request set-var-fmt(txn.trace) {trace}+%[var(txn.span)]+%[date(0,us)]+{scheme} if has_span
"""


_CERTIFICATE = (
    "%[so_name,bytes(1)]|%[ssl_c_verify],%[ssl_c_err],%[ssl_c_ca_err]"
    "|%[lua.count_intermediates]"
    "|%[ssl_c_s_dn(,0,rfc2253),base64]|%[ssl_c_i_dn(,0,rfc2253),base64]|%[ssl_c_der,base64]"
)
"""The variable that client_certificates.lua describes."""
_OWN_HEADERS = (
    "^(?:forwarded|proxy|x-real-ip|x-forwarded-(?:for|host|proto|port|scheme|ssl)"
    "|ssl-client-(?:verify|cert|subject-dn|issuer-dn)|x-holdfast-client)$"
).replace("-", "[-_]")
"""The headers that no client may set. CGI takes "_" for "-", and "proxy" for HTTP_PROXY."""


class _ClientFormats(NamedTuple):
    """The log formats for what a request's client has connected from and to."""

    address: str
    scheme: str
    port: str
    rule: str = ""
    """The line that they need in the frontend."""


def _client_formats(frontend: FrontendPort, features: ProxyFeatures) -> _ClientFormats:
    """Return the formats. Without a proxy in front, they are the same for a whole connection."""
    scheme, port = "https" if frontend.tls else "http", frontend.public_port
    if features.trusts_proxies or features.accepts_proxy_protocol:
        return _ClientFormats("%[src]", f"%[var(txn.scheme,{scheme})]", f"%[var(txn.port,{port})]")
    rule = "    tcp-request session set-var-fmt(sess.client) %[src]\n"
    return _ClientFormats("%[var(sess.client)]", scheme, str(port), rule)


def _client_rules(frontend: FrontendPort, features: ProxyFeatures) -> str:
    """Return the rules that set a request's source, txn.scheme, txn.port and txn.certificate."""
    rules, relayed = [], {}
    if features.accepts_proxy_protocol:
        # The header of a health check may name no client.
        rules.append("set-src ipv4(0.0.0.0) unless { src -m found }")
        if not frontend.tls and frontend.public_port != 443:  # The proxy has terminated TLS.
            rules.append("set-var(txn.scheme) str(https) if { dst_port 443 }")
            rules.append("set-var(txn.port) str(443) if { dst_port 443 }")
    if features.trusts_proxies:
        rules.append("lua.identify_client unless relayed")
        relayed = {"client": "x-real-ip", "scheme": "x-forwarded-proto", "port": "x-forwarded-port"}
    if frontend.tls and features.terminators:
        rules.append(f"set-var-fmt(txn.certificate) {_CERTIFICATE} if {{ so_name -m beg v }}")
        rules.append("set-var(txn.certificate) req.fhdr(x-holdfast-client) if { so_name guarded }")
        relayed["certificate"] = "x-holdfast-client"
    rules += (f"set-var(txn.{key}) req.fhdr({name}) if relayed" for key, name in relayed.items())
    if features.trusts_proxies:
        rules.append("set-src var(txn.client)")
    if not frontend.tls:
        rules.append("set-var(txn.claimed_scheme) req.hdr(x-forwarded-proto,1)")
    return "".join(f"    http-request {rule}\n" for rule in rules)


def _header_rules(client: _ClientFormats) -> str:
    """Return the rules that tell a backend about the client and the trace."""
    trace, span = "%[var(txn.trace)]", "%[var(txn.trace),bytes(16)]"
    return f"""\
    acl has_id req.fhdr(x-request-id) -m len 1:
    http-request del-header '{_OWN_HEADERS}' -m reg
    http-request add-header x-forwarded-for {client.address}
    http-request add-header x-real-ip {client.address}
    http-request add-header x-forwarded-host %[req.fhdr(host)]
    http-request add-header x-forwarded-proto {client.scheme}
    http-request add-header x-forwarded-port {client.port}
    http-request set-header x-request-id {trace} if new_trace !has_id
    http-request set-header x-request-id %[{_RANDOM_ID}]%[{_RANDOM_ID}] if !new_trace !has_id
    http-request add-header traceparent 00-{trace}-{span}-01 if new_trace
    http-request add-header b3 {trace}-{span} if new_trace
"""


def _guard_rules(port: int, private: str) -> str:
    """Return the first rules of a frontend, which send a download over HTTP/2 to the guard.

    gRPC needs none, because its clients miss the status in the trailers. The socket exists with
    every version, because the agent restarts a HAProxy that lacks one of the configured sockets.
    """
    return f"""\
    bind unix@guarded{port}.sock {private} accept-proxy name guarded
.if version_before(2.7)
    acl http2 fc_http_major eq 2
    acl download method GET
    acl download req.hdr_val(content-length) le {_GUARDED_BODY_BYTES_MAX}
    acl unguarded req.fhdr(content-type) -m beg application/grpc
    acl unguarded req.fhdr(upgrade) -m found
    acl unguarded so_name relayed
    acl unguarded stopping
    http-request allow if http2 download !unguarded
    use_backend guard{port} if http2 !{{ var(txn.request) -m found }}
    acl has_length res.fhdr(content-length) -m found
    http-response add-header x-holdfast-padding {_PADDING} if {{ so_name guarded }} !has_length
.endif
"""


def _guard_backend(port: int) -> str:
    certificate = _CERTIFICATE.replace("count_intermediates", "count_intermediates_in_thread")
    return f"""\
backend guard{port} from internal
    mode http
    option abortonclose
    option http-no-delay
    filter lua.guard_response
    http-request set-log-level silent
    http-request del-header x-holdfast-client
    http-request set-header x-holdfast-client {certificate} if {{ so_name -m beg v }}
    http-request wait-for-body time 1h
    http-response del-header x-holdfast-padding
    server next unix@guarded{port}.sock send-proxy-v2 proxy-v2-options authority
"""


def _http_frontend(
    frontend: FrontendPort,
    binds: str,
    private: str,
    trace_ratio: float | None,
    features: ProxyFeatures,
) -> str:
    port = frontend.port
    summary = (
        str(port),
        "%[stopping]",
        "%[method]",
        # The first stage cannot validate the name in a ClientHello that has several records.
        "%[ssl_fc_sni,url_enc]%[fc_pp_authority,url_enc]" if frontend.tls else "",
        "%[req.fhdr(host)]",
        "%[req.fhdr(traceparent)]%[req.fhdr(b3)]%[req.fhdr(x-b3-traceid)]",
        "%[path]",
        "",
    )
    summary_format = "\\n".join(summary)
    status = "%ST:%ts:%[var(txn.stream)] %Ta %B"
    client = _client_formats(frontend, features)
    server = "%[var(txn.counted_server)]%s"  # "-SERVER", or "SERVERnext" after a filter.
    request = f"{client.address} %HM %[{_HOST}] %[var(txn.trace)] %HPO"
    relay = f"unix@relayed{port}.sock send-proxy-v2 proxy-v2-options authority"
    return f"""\
frontend http{port} from http_frontend
{binds}\
    bind unix@relayed{port}.sock {private} accept-proxy name relayed
    # For the workers of older releases, which pass on headers that only we may set.
    bind unix@relay{port}.sock {private} accept-proxy
{_LOG}\
    log-format "%[{_TARGET}]/{server} {status} {request}"
{client.rule}\
    acl relayed so_name relayed
    acl has_hsts res.fhdr(strict-transport-security) -m found
    acl hsts var(txn.hsts) -m found
    acl new_trace var(txn.route) -m beg |
    acl simple_path path -m reg '^(?:/(?![/.])[^/%\\\\]*+)++$'
    acl stream status 101
    acl stream res.fhdr(content-type) -m beg text/event-stream application/grpc
{_guard_rules(port, private)}\
{_client_rules(frontend, features)}\
{_STRICT_SYNTAX}
    http-request set-var-fmt(txn.request) "{summary_format}"
    http-request set-var(txn.route) var(txn.request),map_beg({SHORTCUTS_FILE}) if simple_path
    http-request set-var(txn.route) var(txn.request),lua.route unless {{ var(txn.route) -m found }}
    http-request set-var(txn.trace) {_TRACE} unless new_trace
    http-request set-var-fmt(txn.trace) %[var(proc.trace_prefix)]%[{_RANDOM_ID}] if new_trace
{_header_rules(client)}\
{_span_rules(trace_ratio, client.scheme)}\
    http-request lua.serve if {{ {_SLOT} -m str serve }}
    http-request track-sc0 {_TARGET} table in_flight
    http-request set-pathq %[var(txn.new_target)] if {{ var(txn.new_target) -m found }}
    http-request set-header host %[var(txn.new_host)] if {{ var(txn.new_host) -m found }}
    http-request set-var(txn.forwarded_at_ms) date(0,ms) unless {{ {_IDEMPOTENT} }}
    http-response set-var-fmt(txn.stream) %TR+%Tw+%Tc+%Tr if stream
    http-response lua.respond if {{ var(txn.respond) -m found }}
    http-after-response set-header strict-transport-security %[var(txn.hsts)] if hsts !has_hsts
    use_backend counter if {{ var(txn.body_bytes_max) -m found }}
    use_backend guarded_copier if {{ var(txn.mirrors) -m found }} {{ so_name guarded }}
    use_backend copier if {{ var(txn.mirrors) -m found }}
    use_backend %[{_SLOT}]

{_guard_backend(port)}
backend relay{port} from internal
    mode http
    http-reuse never
    http-request set-log-level silent
    http-request set-header x-holdfast-client %[var(txn.certificate)]
    use-server upgrade if {{ req.hdr(upgrade) -m found }}
    server next {relay} proto h2
    server upgrade {relay} weight 0
"""


def _pool(sizes: Mapping[str, int], servers: Iterable[PoolServer]) -> str:
    by_slot = defaultdict(list)
    for server in servers:
        by_slot[server.slot].append(f"    server {server.name} {server.address}{server.options}")
    lines = [_VERIFIER, *by_slot[VERIFIER]]
    for kind, size in sizes.items():
        for number in range(size):
            lines.append(f"backend {kind}{number} from {kind}")
            if kind == HTTP:
                lines.append("    use-server %[var(txn.server)] if { var(txn.server) -m found }")
                lines.append(_AT_MOST_ONCE)
            lines += by_slot.get(f"{kind}{number}", ())
    return "\n".join(lines) + "\n"
