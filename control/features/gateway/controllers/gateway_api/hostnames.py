"""The hostnames of listeners and routes: a name, a wildcard such as "*.example.com", or "" for all.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence


def covers(pattern: str, hostname: str) -> bool:
    """Return whether `pattern` matches every name that `hostname` matches."""
    return pattern in ("", hostname) or (pattern[0] == "*" and hostname.endswith(pattern[1:]))


def intersection(listener_hostname: str, route_hostnames: Sequence[str]) -> list[str]:
    """Return the hostnames that match both a listener and a route, which may have none."""
    shared = {
        hostname if covers(listener_hostname, hostname) else listener_hostname
        for hostname in route_hostnames or ("",)
        if covers(listener_hostname, hostname) or covers(hostname, listener_hostname)
    }
    return sorted(shared)


def covering(hostname: str) -> Iterator[str]:
    """Yield the hostnames that cover `hostname`, starting with the most specific."""
    yield hostname
    labels = hostname.split(".")
    for start in range(1, len(labels)):
        yield ".".join(("*", *labels[start:]))
    yield ""
