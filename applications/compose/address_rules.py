"""Find the rules of a served proxy that go by the client's address, and would get the gateway's.

The gateway connects from an address of the cluster, so `allow 10.0.0.0/8; deny all;` would admit
every visitor. Such a proxy must take the address from the gateway's header. This module reads what
the project shows of its configuration: the files that it mounts, and those that its Dockerfile
copies into the folder of nginx, Caddy or Apache. A machine that forwards a published port to pods
on other machines hides the client in the same way, and has no header.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
import ipaddress
import posixpath
import re
from collections.abc import Callable, Iterator, Mapping
from pathlib import PurePath
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.values.network_defaults import POD_CIDR
from holdfast.applications.model import descriptions, published_ports
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService
    from holdfast.applications.compose.reading import ServiceReading

SOURCES_MAX = 100
"""The most mounts and copies of one service that are read."""
_Network = ipaddress.IPv4Network | ipaddress.IPv6Network
_PODS = ipaddress.ip_network(POD_CIDR)
_FOLDER = re.compile(r"/(nginx|openresty|caddy|apache2|httpd)(/|$)")
_COMMENT = re.compile(r"(?:^|(?<=\s))#.*", re.MULTILINE)
_COPY = re.compile(r"^[ \t]*(?:COPY|ADD)[ \t]+(?!.*--from=)(.+)", re.IGNORECASE | re.MULTILINE)


class _Proxy(NamedTuple):
    """How one program's configuration speaks of addresses. Each pattern's group lists ranges."""

    rule: re.Pattern[str]
    trust: re.Pattern[str] | None
    """What makes it believe the gateway's header, if anything does for this rule."""
    remedy: Callable[[str], str]
    """Returns the advice, for the ranges from which the gateway may connect."""


def _directive(name: str) -> re.Pattern[str]:
    return re.compile(rf"(?<![\w.$-])(?:{name})[ \t]+([^;\n]{{1,500}})")


def _caddy_remedy(ranges: str) -> str:
    setting = f"trusted_proxies static {ranges}"
    return f"Match on `client_ip`, and add `{setting}` to the global option `servers`"


_PROXIES = (
    _Proxy(
        re.compile(r"(?<![\w.$-])(?:allow|deny)[ \t]+([0-9a-fA-F.:/]{1,50})[ \t]*;"),
        _directive("set_real_ip_from"),
        lambda ranges: (
            f"Add `{''.join(f'set_real_ip_from {each}; ' for each in ranges.split())}"
            "real_ip_header X-Forwarded-For;`"
        ),
    ),
    _Proxy(_directive("remote_ip"), None, _caddy_remedy),
    _Proxy(_directive("client_ip"), _directive("trusted_proxies"), _caddy_remedy),
    _Proxy(
        _directive("Require (?:not )?ip"),
        _directive("RemoteIPHeader"),
        lambda _: "Load mod_remoteip, and add `RemoteIPHeader X-Forwarded-For`",
    ),
)


def check(service: ServiceReading) -> None:
    """Refuse a served service whose rules would take the gateway for the visitor."""
    spec, reading = service.spec, service.reading
    is_served, replicas = spec.HasField("http"), reading.project.replicas(service.name)
    is_forwarded = reading.options.rolls_back and _is_forwarded(spec, replicas)
    if not (is_served or is_forwarded) or reading.options.promoted is not None:
        return
    texts = {
        path: _COMMENT.sub("", data.decode(errors="replace")) for path, data in _files(service)
    }
    if is_forwarded:
        _check_forwarded(service, texts)
    if not is_served:
        return
    for proxy in _PROXIES:
        found = _misled_rule(proxy.rule, None if spec.http.passthrough else proxy.trust, texts)
        if found is None:
            continue
        problem = f"{printable(found)} would see the gateway's address instead of each visitor's"
        if not spec.http.passthrough:
            # Whoever reaches a published port can send the header too.
            is_open = any(port.hostPort or port.nodePort for port in spec.ports)
            remedy = proxy.remedy(POD_CIDR if is_open else "0.0.0.0/0 ::/0")
            reading.refuse(f"services.{service.name}", f"{problem}. {remedy}")
        else:
            is_kept = reading.earlier_service(service.name).http.passthrough
            remedy = "End that with --no-passthrough, or `passthrough: false` in `x-holdfast`"
            report = reading.warn if is_kept else reading.refuse
            report(f"services.{service.name}", f"{problem}, as HTTPS is passed through. {remedy}")
        return


def _is_forwarded(service: ApplicationService, replicas: int) -> bool:
    """Return whether a published port is meant to lead to pods on other machines."""
    return any(
        port.mode == published_ports.PortMode.INGRESS or replicas > 1
        for port in service.ports
        if port.hostPort and not published_ports.reason_to_bind(service, port)
    )


def _check_forwarded(service: ServiceReading, texts: Mapping[str, str]) -> None:
    """Replicas that already run with their ports have one on each machine, and see the clients."""
    rules = (_misled_rule(proxy.rule, None, texts) for proxy in _PROXIES)
    if found := next(filter(None, rules), None):
        earlier = service.reading.earlier_service(service.name)
        replicas = service.reading.project.replicas(service.name)
        is_kept = (
            _is_forwarded(earlier, replicas) and descriptions.replicas_of(earlier) == replicas > 1
        )
        (service.warn if is_kept else service.refuse)(
            "ports",
            f"{printable(found)} would see a machine's address instead of each client's, if that"
            " forwards to a pod on another one. Give the ports `mode: host`",
        )


def _misled_rule(
    rule: re.Pattern[str], trust: re.Pattern[str] | None, texts: Mapping[str, str]
) -> str | None:
    """Return the first rule, with its file, that the trusted ranges do not put right."""
    named = [each for text in texts.values() for each in trust.findall(text)] if trust else []
    if any(not _networks(each) for each in named):  # A variable or a name may cover the gateway.
        return None
    # Nothing here knows the cluster's ranges, so any private one may be right.
    trusted = [
        each
        for text in named
        for each in _networks(text)
        if each.overlaps(_PODS) or not (each.is_global or each.is_loopback)
    ]
    for path, text in texts.items():
        for match in rule.finditer(text):
            for network in _networks(match[1]):
                is_covered = not network.overlaps(_PODS) or any(map(network.overlaps, trusted))
                if not (network.is_loopback or (trusted and is_covered)):
                    return f"`{match[0].strip()[:80]}` in {path}"
    return None


def _networks(text: str) -> list[_Network]:
    """Return the addresses and ranges among some words, without one that covers all."""
    found = []
    for word in text.replace("private_ranges", "10.0.0.0/8").split():
        with contextlib.suppress(ValueError):
            # Apache takes the first bytes of an address, such as "10", for a range.
            if re.fullmatch(r"\d+(\.\d+){0,2}", word):
                size = word.count(".") + 1
                found.append(ipaddress.ip_network(f"{word}{'.0' * (4 - size)}/{8 * size}"))
            else:
                found.append(ipaddress.ip_network(word, strict=False))
    return [each for each in found if each.prefixlen]


def _files(service: ServiceReading) -> Iterator[tuple[str, bytes]]:
    """Yield the path in the container, and the contents, of what may configure a proxy."""
    for mount in service.spec.mounts:
        for file in mount.files:
            yield _joined(mount.path, file.path), service.values.files.get(file.key, b"")
    binds = (each for each in service.model.get("volumes", ()) if each["type"] == "bind")
    sources = [*((each["source"], each["target"]) for each in binds), *_copies(service)]
    project = service.reading.project.directory
    own = [(s, t) for s, t in sources if _FOLDER.search(t) and PurePath(s).is_relative_to(project)]
    for source, target in own[:SOURCES_MAX]:
        for path, bound in (service.reading.files.snapshot(source) or {}).items():
            name = posixpath.basename(source) if target.endswith("/") else ""
            yield _joined(target, path or name), bound.data


def _joined(folder: str, path: str) -> str:
    return posixpath.normpath(posixpath.join(folder, path))


def _copies(service: ServiceReading) -> Iterator[tuple[str, str]]:
    """Yield the source and the target of each file or folder that the Dockerfile copies."""
    build, files = service.model.get("build", {}), service.reading.files
    context, text = build.get("context", ""), build.get("dockerfile_inline", "")
    found = files.snapshot(_joined(context, build["dockerfile"])) if "dockerfile" in build else None
    if found and "" in found:
        text = found[""].data.decode(errors="replace")
    for line in _COPY.findall(text.replace("\\\n", " ")):
        words = [word for word in re.findall(r'[^\s\[\]",]+', line) if not word.startswith("--")]
        for source in words[:-1]:
            yield _joined(context, source.lstrip("/")), words[-1]
