"""The stage that reads the server name of a connection before anything terminates TLS.

It passes the connection through, decrypts it for a TLSRoute, or hands it to the router's socket
that verifies the host's clients. tls.lua decides.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.gateway.haproxy.stages import edge, route

if TYPE_CHECKING:
    from collections.abc import Iterable


def https_options(terminator: int) -> str:
    """Return the options of a bind line that terminates TLS for the router."""
    return f" ssl crt-list {terminator}.list alpn h2,http/1.1"


def server_name_stage(
    port: int, binds: Iterable[str], private: str, connections: int, terminators: Iterable[int]
) -> str:
    """Return the stage of one port. `private` has the options of an internal socket."""
    bind_lines = "\n".join(binds)
    backends = "".join(
        f"backend https{number} from internal\n"
        f"    server next unix@https{number}.sock send-proxy-v2\n\n"
        for number in terminators
    )
    return f"""\
frontend tls{port} from tcp_frontend
{bind_lines}
{edge.KEEPALIVE}\
    maxconn {connections}
    tcp-request inspect-delay 10s
    tcp-request content reject unless {{ req.ssl_hello_type 1 }}
    tcp-request content lua.select_tls_host {port}
{route.TCP_ROUTING}
{backends}\
backend decrypt{port} from internal
    server next unix@decrypt{port}.sock send-proxy-v2

frontend decrypted{port} from tcp_frontend
    bind unix@decrypt{port}.sock {private} accept-proxy ssl crt-list {port}.list
    tcp-request inspect-delay 35s
    tcp-request content lua.forward_decrypted {port}
{route.TCP_ROUTING}"""
