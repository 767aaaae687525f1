"""The public sockets, the frontends of TCPRoutes, and the stage for the PROXY protocol.

That protocol needs a stage because HAProxy's own listeners cannot make its header optional.

A client may leave packets unanswered for 50 s, and the kernel starts that time again when the pod
sends something. A strict minute would need 30 s, which would end a phone's connections after a
short loss of signal.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.gateway.haproxy.stages import route
from holdfast.system.network import ip_families

KEEPALIVE = """\
    option clitcpka
    clitcpka-idle 30s
    clitcpka-intvl 8s
    clitcpka-cnt 3
"""
"""Ends the quiet connection of a client that has vanished."""
ACKNOWLEDGEMENT_TIMEOUT = " tcp-ut 50s"
"""The bind option that does the same while data is in flight, or while the client reads none."""


def public_bind(port: int, closed_family: str, *, has_ipv6: bool) -> str:
    """Return the start of a bind line. HAProxy loads all certificates once for each line."""
    ipv4 = "127.0.0.1" if closed_family == ip_families.IPV4 else "0.0.0.0"  # noqa: S104
    # A node port never answers on ::1, so a closed IPv6 needs no socket.
    if not has_ipv6 or closed_family == ip_families.IPV6:
        return f"    bind ipv4@{ipv4}:{port}"
    return f"    bind ipv4@{ipv4}:{port},ipv6@:::{port} v6only"


def proxy_protocol_stage(port: int, bind: str, connections: int) -> str:
    """Return the stage that passes a trusted PROXY header on, and adds one where there is none."""
    return f"""\
frontend edge{port} from tcp_frontend
{bind}
{KEEPALIVE}\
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


def tcp_frontend(port: int, bind: str, connections: int) -> str:
    """Return the frontend of a port that forwards connections as they are."""
    return f"""\
frontend tcp{port} from tcp_frontend
{bind}
{KEEPALIVE}\
    maxconn {connections}
    tcp-request inspect-delay 35s
    tcp-request content lua.forward_tcp {port}
{route.TCP_ROUTING}"""
