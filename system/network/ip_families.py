"""The two IP families, and the flags that take one range or address of each.

In every list of families, ranges or addresses, the first belongs to the primary family.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network

IPV4, IPV6 = "IPv4", "IPv6"
FAMILIES = (IPV4, IPV6)
ALL_ADDRESSES = "0.0.0.0"  # noqa: S104
IpRange = IPv4Network | IPv6Network
IPV6_DISABLED = "IPv6 is disabled on this machine"
HOW_TO_ENABLE_IPV6 = (
    "set the sysctls net.ipv6.conf.all.disable_ipv6 and net.ipv6.conf.default.disable_ipv6 to 0, "
    "and boot without ipv6.disable=1"
)

SPECIAL_IPV6 = tuple(map(IPv6Network, ("::/8", "fe80::/10", "ff00::/8")))
"""The reserved range (with loopback and IPv4-mapped addresses), link-local and multicast."""


def family_of(address: object) -> str:
    """Return the family of a valid address or range, or of its text."""
    return IPV6 if ":" in str(address) else IPV4


def other(family: str) -> str:
    """Return the family that is not `family`."""
    return IPV6 if family == IPV4 else IPV4


def parse_address(text: str) -> IPv4Address | IPv6Address | None:
    """Return an IP address, or None if the text is not one."""
    try:
        return ip_address(text)
    except ValueError:
        return None


def parse_unicast(text: str) -> IPv4Address | IPv6Address | None:
    """Return an address that another machine may have, or None."""
    if (address := parse_address(text)) is None:
        return None
    is_special = (
        address.is_unspecified
        or address.is_loopback
        or address.is_link_local
        or address.is_multicast
        or address.is_reserved
    )
    return None if is_special or "%" in text else address


def canonical(address: str) -> str:
    """Return a valid address in the form of RFC 5952, so that equal addresses have equal text."""
    return str(ip_address(address)) if ":" in address else address


def canonical_address(text: str) -> str:
    """Return the canonical form of an IP address, or "" if the text is not a plain address."""
    try:
        # Python accepts any text as the zone of an IPv6 address.
        return "" if "%" in text else str(ip_address(text))
    except ValueError:
        return ""


def host_port(host: str, port: int | str) -> str:
    """Return "host:port", with an IPv6 address in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def host_of(address: str) -> str:
    """Return the host in "host:port", without brackets."""
    return address.rpartition(":")[0].strip("[]")


def is_routable(text: str) -> bool:
    """Return whether a text is an IP address at which one machine could reach another."""
    return parse_unicast(text) is not None


def is_public(text: str) -> bool:
    """Return whether a text is an IP address that is routed on the internet."""
    address = parse_unicast(text)
    return address is not None and address.is_global


def is_public_ipv4(text: str) -> bool:
    """Return whether a text is such an address of IPv4."""
    return ":" not in text and is_public(text)


def join(items: Iterable[object]) -> str:
    """Return addresses or ranges as the value of a flag."""
    return ",".join(map(str, items))


def parse_ranges(flag: str, text: str) -> tuple[IpRange, ...]:
    """Parse one range, or one of each family. Raises a ValueError that names the flag."""
    try:
        networks = tuple(ip_network(part.strip()) for part in text.split(","))
    except ValueError:
        networks = ()
    if not networks or "%" in text:
        raise ValueError(
            f"{flag} must be a range like 10.96.0.0/16, not {text or 'empty'} "
            "(for dual stack, write 10.96.0.0/16,fd00:96::/112)"
        )
    if len({network.version for network in networks}) < len(networks):
        raise ValueError(f"{flag} may have one range of each IP family, not {text}")
    for network in networks:
        if any(network.overlaps(special) for special in SPECIAL_IPV6):
            raise ValueError(f"{flag} must be a unicast range like fd00:96::/112, not {network}")
    return networks


def parse_addresses(flag: str, text: str) -> tuple[str, ...]:
    """Parse one address, or one of each family. Raises a ValueError that names the flag."""
    try:
        addresses = [ip_address(part.strip()) for part in text.split(",")]
    except ValueError:
        addresses = []
    if not addresses or "%" in text or len({ip.version for ip in addresses}) < len(addresses):
        raise ValueError(
            f'{flag} must be an IP address, or one of each family with a comma, not "{text}"'
        )
    for address in addresses:
        is_unusable = address.is_link_local or address.is_unspecified or address.is_multicast
        if address.version == 6 and (is_unusable or address.ipv4_mapped):
            raise ValueError(f"{flag} must be an address that other nodes can reach, not {address}")
    return tuple(map(str, addresses))


def parse_external(flag: str, text: str) -> tuple[str, ...] | None:
    """Parse "auto" (None), "none" or addresses. Raises a ValueError that names the flag."""
    if text in ("auto", "none"):
        return None if text == "auto" else ()
    with contextlib.suppress(ValueError):
        addresses = parse_addresses(flag, text)
        if all(map(is_routable, addresses)):
            return addresses
    raise ValueError(
        f'{flag} must be auto, none or an IP address that other machines can reach, not "{text}"'
    )


def check_same_families(pods: Iterable[IpRange], services: Iterable[IpRange]) -> None:
    """Raise ValueError unless pods and Services have the same families in the same order."""
    pod_families, service_families = list(map(family_of, pods)), list(map(family_of, services))
    if pod_families != service_families:
        raise ValueError(
            "--pod-cidr and --service-cidr must have the same IP families in the same order, "
            f"not {join(pod_families)} and {join(service_families)}"
        )


def is_subrange(inner: IpRange, outer: IpRange) -> bool:
    """Return whether a range lies within another, which may be of the other IP family."""
    return inner.network_address in outer and inner.prefixlen >= outer.prefixlen
