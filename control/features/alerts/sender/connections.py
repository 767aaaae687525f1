"""Decides how the sender connects: directly or through the HTTP proxy, and for a team, where to.

A proxy that resolved a team's host name could reach addresses that the team may not (I15). The
sender therefore resolves and checks the name itself, and asks the proxy for a tunnel to that
address. Plain HTTP uses a tunnel too, so that the proxy interprets no header that a team wrote.

Apprise offers no way to pass a session, so `install` changes requests and urllib3 for the whole
process. Call it only in a sender. The check of a direct connection depends on neither library: it
is an audit hook of Python's sockets.
"""

from __future__ import annotations

import http.client
import socket
import sys
from contextvars import ContextVar
from dataclasses import replace
from ipaddress import ip_address
from typing import Any
from urllib.parse import urlsplit
from urllib.request import getproxies

from requests.adapters import HTTPAdapter
from requests.utils import should_bypass_proxies
from urllib3.util import connection as urllib3_connection

from holdfast.control.features.alerts.sender import failures, restrictions
from holdfast.control.features.alerts.sender.destinations import CONNECT_TIMEOUT_S
from holdfast.control.features.alerts.sender.protocol import AddressPolicy
from holdfast.system.network.ip_families import host_port

_REQUEST_EVENTS = ("socket.connect", "socket.sendto", "syslog.syslog", "subprocess.Popen")
"""The audit events with which a message can leave the process."""


class SenderConnections:
    """The connections of one sender. The `policy` None stands for an administrator's URL."""

    def __init__(self, policy: AddressPolicy | None) -> None:
        self.attempts = 0
        """How often the process has tried to reach something."""
        self._policy = policy
        self._is_dialing_proxy = False

    def install(self) -> None:
        """Take control of all later connections of this process."""
        sys.addaudithook(self._audit)
        policy, send_request = self._policy, HTTPAdapter.send
        connect_directly = urllib3_connection.create_connection
        # The scheme selects the proxy, but urllib3 passes only the host and port to `connect`.
        scheme = ContextVar("scheme", default="https")

        def send(adapter: HTTPAdapter, request: Any, **options: Any) -> Any:
            scheme.set(urlsplit(request.url).scheme)
            proxy = "" if policy else proxy_for(request.url)
            options["proxies"] = {"all": proxy} if proxy else {}
            return send_request(adapter, request, **options)

        def connect(address: tuple[str, int], *arguments: Any, **options: Any) -> socket.socket:
            host, port = address
            host = host.rstrip(".").strip("[]")
            if policy and (proxy := proxy_for(f"{scheme.get()}://{host_port(host, port)}")):
                return self._tunnel(proxy, host, port, policy)
            return connect_directly(address, *arguments, **options)

        HTTPAdapter.send = send  # type: ignore[method-assign, assignment]
        urllib3_connection.create_connection = connect

    def _audit(self, event: str, arguments: tuple[Any, ...]) -> None:
        """Check each address at the moment of connecting, so that no DNS answer gets around it."""
        self.attempts += event in _REQUEST_EVENTS
        if event == "socket.connect" and self._policy and not self._is_dialing_proxy:
            connection, address = arguments
            _check(self._policy, connection.family, connection.type, address)

    def _tunnel(self, proxy: str, host: str, port: int, policy: AddressPolicy) -> socket.socket:
        """Return a tunnel to the first permitted address of a host that works. Raises OSError."""
        failure: OSError = failures.AddressDeniedError()
        for family, kind, _, _, address in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM):
            try:
                _check(policy, family, kind, address)
                with self._dial(proxy) as tunnel:
                    # To the proxy, its own address is a local one.
                    _check(replace(policy, denied=tunnel.getpeername()[:1]), family, kind, address)
                    _request_tunnel(tunnel, proxy, host_port(str(address[0]), port))
                    return tunnel.dup()
            except failures.AddressDeniedError:
                continue
            except OSError as error:
                failure = error
        raise failure

    def _dial(self, proxy: str) -> socket.socket:
        if not proxy.lower().startswith("http://"):
            raise failures.ProxySchemeError
        self._is_dialing_proxy = True
        try:
            parts = urlsplit(proxy)
            return socket.create_connection((parts.hostname, parts.port or 80), CONNECT_TIMEOUT_S)
        except (OSError, ValueError) as error:
            raise failures.ProxyUnreachableError from error
        finally:
            self._is_dialing_proxy = False


def proxy_for(url: str) -> str:
    """Return the URL of the proxy that the environment names for a URL, or ""."""
    parts, proxies = urlsplit(url), getproxies()
    # requests knows names, suffixes and IPv4 ranges, but no IPv6 ranges.
    exempt = proxies.get("no", "").replace(" ", "").split(",")
    if restrictions.is_in_ranges(parts.hostname or "", exempt) or should_bypass_proxies(url, None):
        return ""
    proxy = proxies.get(parts.scheme, "")
    return f"http://{proxy}" if proxy and "://" not in proxy else proxy


def _request_tunnel(connection: socket.socket, proxy: str, target: str) -> None:
    headers = {"Host": target, **HTTPAdapter().proxy_headers(proxy)}
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    connection.sendall(f"CONNECT {target} HTTP/1.1\r\n{lines}\r\n".encode())
    with http.client.HTTPResponse(connection, method="CONNECT") as response:
        response.begin()
    if response.status // 100 != 2:
        raise OSError(f"{failures.TUNNEL_FAILED}{response.status}")


def _check(policy: AddressPolicy, family: int, kind: int, address: tuple[Any, ...]) -> None:
    """Raise AddressDeniedError unless a team may connect a socket of this kind to an address."""
    is_ip = family in (socket.AF_INET, socket.AF_INET6)
    if not is_ip or not restrictions.may_connect(address[0], policy):
        raise failures.AddressDeniedError
    # The machine may have public addresses that the cluster does not know.
    ip = ip_address(address[0])
    own = replace(policy, denied=[str(getattr(ip, "ipv4_mapped", None) or ip)])
    is_probe = kind == socket.SOCK_DGRAM
    if not (is_probe or restrictions.may_connect(address[0], own)) and _is_own(family, address):
        raise failures.AddressDeniedError


def _is_own(family: int, address: tuple[Any, ...]) -> bool:
    """Return whether an address is this machine's. It sends nothing."""
    with socket.socket(family, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((address[0], 0))
            probe.connect(address)  # With ip_nonlocal_bind, only this fails for another's address.
        except OSError:
            return False
    return True
