"""Decides which addresses, services and parameters a team's URL may use (I15).

Services and parameters are listed if they are known to be harmless, so that a newer Apprise cannot
add a way to the control node's files or programs.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network

from holdfast.control.features.alerts.sender.protocol import AddressPolicy, SendError

_HOST_RANGES = (
    *("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "192.0.0.0/24", "::/127", "fe80::/10"),
    *("168.63.129.16", "100.100.100.200", "fd00:ec2::254"),
)
"""The machine itself and the clouds' metadata services, which no wider allowed range opens."""
_NAT64 = ip_network("64:ff9b::/96")
_GLOBAL_UNICAST = ip_network("2000::/3")
_COMMON = "user pass password port verify format overflow image to token priority mode"
_PARAMETERS = {
    scheme: frozenset(f"{_COMMON} {parameters}".split())
    for schemes, parameters in {
        "mailto mailtos": "from name smtp cc bcc reply",
        "slack": "blocks footer timestamp",
        "tgram": "detect preview silent thread topic",
        "ntfy ntfys": "auth click delay email tags xtags",
        "pagerduty": "apikey integrationkey region severity source component group class click",
        "discord": "avatar botname footer ping thread",
        "mmost mmosts": "botname channel channels team",
        "gchat": "key thread threadkey workspace",
        "workflow workflows": "api-version pa powerautomate route routeid sig sp sv wrap",
        "gotify gotifys": "",
        "pover": "expire interval sound",
        "json jsons": "method",
    }.items()
    for scheme in schemes.split()
}


def may_connect(host: str, policy: AddressPolicy) -> bool:
    """Return whether a team may reach an IP address. The narrowest range that has it decides."""
    try:
        address = _unwrap(ip_address(host))
    except ValueError:
        return False
    allowed = _longest_prefix(address, policy.allowed)
    denied = _longest_prefix(address, (*_HOST_RANGES, *policy.denied))
    if max(allowed, denied) >= 0:
        return allowed >= denied
    is_unicast = address in _GLOBAL_UNICAST if address.version == 6 else not address.is_multicast
    return is_unicast and address.is_global


def is_in_ranges(host: str, ranges: Iterable[str]) -> bool:
    """Return whether a host is an IP address in one of the ranges. Names match nothing."""
    try:
        return _longest_prefix(ip_address(host), ranges) >= 0
    except ValueError:
        return False


def check_service(scheme: str, parameters: Iterable[str] = ()) -> None:
    """Raise SendError unless a team may use an Apprise service with these query parameters."""
    if scheme not in _PARAMETERS:
        schemes = ", ".join(sorted((*_PARAMETERS, "http", "https")))
        raise SendError(f"the URL of a namespace's receiver must begin with one of {schemes}")
    # The prefixes mark headers and fields, which Apprise only passes on.
    if any(name not in _PARAMETERS[scheme] and name[:1] not in "+-:" for name in parameters):
        names = ", ".join(sorted(_PARAMETERS[scheme]))
        raise SendError(f"the URL of a namespace's receiver may have only the parameters {names}")


def _unwrap(address: IPv4Address | IPv6Address) -> IPv4Address | IPv6Address:
    """Return the IPv4 address to which an IPv6 address leads, or else the address."""
    if isinstance(address, IPv4Address):
        return address
    if address in _NAT64:
        return IPv4Address(address.packed[-4:])
    return address.ipv4_mapped or address.sixtofour or address


def _longest_prefix(address: IPv4Address | IPv6Address, ranges: Iterable[str]) -> int:
    longest = -1
    for text in ranges:
        try:
            network = ip_network(text, strict=False)
        except ValueError:  # A node's addresses include its host name.
            continue
        if address in network:
            longest = max(longest, network.prefixlen)
    return longest
