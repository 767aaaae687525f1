"""Serve a project whose files name no hosts, as `deploy --host` asks.

It chooses the service and the port, and writes them into the model as `x-holdfast`, so that the
rest of the reading treats both alike. Later descriptions keep the result.

A port that the files keep from other machines may be an unprotected tool's. It is chosen only if
its service is clearly the project's main one, and never in preference to a public port.

A service with its own HTTPS is served on that port, wherever its hosts come from. One that is
already served keeps its port and the way in which the gateway speaks to it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.applications.v1.applications_pb2 import ServiceHttp
from holdfast.api.objects import port_grants
from holdfast.api.objects.port_grants import HostPortKey
from holdfast.applications.compose import extension
from holdfast.applications.compose.sections import EXTENSION
from holdfast.applications.model import published_ports
from holdfast.applications.model.descriptions import ISSUER
from holdfast.applications.model.http_ports import USUAL_PORTS, parse_port, usual_port
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService
    from holdfast.applications.compose.reading import ProjectReading, Tree

NO_HOST = "none"
"""The value of --host that ends what an earlier one has begun."""
_GATEWAY_PORTS = ("80", "443")
_TLS_PORTS = (443, 8443, 9443)
_OTHER_PROTOCOLS = frozenset(
    {
        21,
        22,
        23,
        25,
        53,
        110,
        143,
        389,
        465,
        587,
        636,
        993,
        995,
        1025,
        1433,
        1883,
        1935,
        2222,
        3306,
        3478,
        5432,
        5672,
        6379,
        8883,
        9092,
        11211,
        27017,
    }
)
"""The usual ports of mail, SSH, DNS, databases, brokers and the like."""
_MAIN_NAMES = ("app", "frontend", "web", "www")
_NAMED_MAX = 10


class _WebPort(NamedTuple):
    """A port of a service that may speak HTTP or HTTPS."""

    service: str
    number: int
    published: str = ""
    is_public: bool = False
    is_tls: bool = False


class _ChoiceError(Exception):
    """Nothing can be served. `ports` are those of which the user must choose one."""

    def __init__(self, message: str, ports: Sequence[_WebPort] = ()) -> None:
        super().__init__(message)
        self.ports = ports


def add_hosts(reading: ProjectReading) -> None:
    """Give the reading a project with the hosts of the flags, and of those of earlier deploys."""
    flags, project = reading.options.host_flags, reading.project
    previous = reading.options.previous.services if reading.options.previous else ()
    named = {h for each in project.services.values() for h in extension.settings_of(each).hosts}
    settings = {
        each.name: _kept_settings(each)
        for each in previous
        if each.http.fromFlags
        and each.name in reading.services
        and named.isdisjoint(each.http.hosts)
        if not extension.settings_of(project.services[each.name]).hosts
    }
    services = dict(project.services)
    try:
        if [*flags.hosts] == [NO_HOST]:
            settings = {
                name: settings[name] for name in settings if flags.service not in ("", name)
            }
        elif flags.is_given:
            settings = _with_flags(reading, settings)
        for name, given in settings.items():
            services[name] = _served(reading, name, given)
            reading.flagged[name] = "port" in given
    except _ChoiceError as error:
        reading.refuse("--host", f"{error}{_about_the_others(reading, error.ports)}")
        for port in error.ports:  # Nobody should ask for the grant of what may be the web port.
            entries = services[port.service].get("ports", ())
            others = [each for each in entries if each["target"] != port.number]
            services[port.service] = services[port.service] | {"ports": others}
    for name in reading.services:
        if extension.settings_of(project.services[name]).hosts:
            services[name] = _served_by_file(reading, name)
    reading.project = replace(project, model=project.model | {"services": services})


def _about_the_others(reading: ProjectReading, ports: Sequence[_WebPort]) -> str:
    """Return a further sentence if the ports that the user does not choose will need grants."""
    policy, numbers = reading.options.policy, (p.published for p in ports if p.is_public)
    keys = [HostPortKey("TCP", int(text)) for text in numbers if text.isdecimal()]
    keys = [k for k in keys if k not in policy.granted_ports and not port_grants.reserved_for(k)]
    if not policy.is_confined or len(keys) < 2:
        return ""
    command = port_grants.grant_command(keys[1:], reading.options.namespace)
    return (
        ". Each of the other ports needs the address 127.0.0.1, or an administrator's grant."
        f" If you choose the first, that is `{command}`"
    )


def mark_hosts(reading: ProjectReading) -> None:
    """Record in the spec which hosts came from flags, and keep the ports that are published."""
    previous = reading.options.previous.services if reading.options.previous else ()
    earlier, policy = {each.name: each.ports for each in previous}, reading.options.policy
    for service in (each for each in reading.spec.services if each.name in reading.flagged):
        http = service.http
        http.fromFlags = True
        if reading.flagged[service.name]:
            http.portFromFlag = True
        entries = reading.project.services[service.name].get("ports", ())
        stated = {(e["target"], e.get("published"), _is_public(e)) for e in entries}
        for port in earlier.get(service.name, ()):
            is_public = not published_ports.is_loopback(port.hostIP)
            is_served = (port.port, port.protocol) == (http.port, "TCP")
            is_stated = (port.port, str(port.hostPort), is_public) in stated
            if is_served and is_stated and not published_ports.lacks_grant(port, policy):
                service.ports.append(port)


def _kept_settings(service: ApplicationService) -> Tree:
    http = service.http
    settings: Tree = {"hosts": [*http.hosts], "redirects": [*http.redirects], "issuer": http.issuer}
    if http.healthPath:
        settings["health_path"] = http.healthPath
    return settings | {"port" if http.portFromFlag else "earlier_port": http.port}


def _with_flags(reading: ProjectReading, kept: dict[str, Tree]) -> dict[str, Tree]:
    """Return the settings of each served service. A host that is given again moves."""
    flags, services = reading.options.host_flags, reading.project.services
    if flags.service and flags.service not in reading.services:
        listed = phrases.join_first(reading.services, _NAMED_MAX)
        raise _ChoiceError(f'there is no service "{flags.service}", only {listed}')
    for name in filter(None, [flags.service]) if flags.service else reading.services:
        if extension.settings_of(services[name]).hosts:
            raise _ChoiceError(
                f"the file has the hosts: change services.{name}.{EXTENSION} instead"
            )
    owners = [name for name in kept if {*kept[name]["hosts"]} & {*flags.hosts}] or [*kept]
    if not flags.service and len(owners) > 1:
        raise _ChoiceError(
            f"several services have hosts: add --service with one of {', '.join(kept)}"
        )
    if not (flags.hosts or flags.service in kept or (owners and not flags.service)):
        raise _ChoiceError("it is needed once, such as --host shop.example.com")
    name = flags.service or next(iter(owners), "") or _choose_service(reading)
    given: Tree = {
        "hosts": [*flags.hosts] or None,
        "redirects": [*flags.redirects] or None,
        "issuer": flags.issuer,
        "port": flags.port,
        "health_path": flags.health_path,
        "passthrough": flags.passthrough,
    }
    settings = kept.get(name, {}) | {key: given[key] for key in given if given[key] is not None}
    settings["redirects"] = [h for h in settings.get("redirects", ()) if h not in flags.hosts]
    result = {}
    for other in kept.keys() - {name}:
        if hosts := [host for host in kept[other]["hosts"] if host not in flags.hosts]:
            result[other] = kept[other] | {"hosts": hosts}
        else:
            settings.setdefault("issuer", kept[other]["issuer"])
    return result | {name: settings}


def _choose_service(reading: ProjectReading) -> str:
    services, number = reading.project.services, reading.options.host_flags.port
    ports = [port for name in reading.services for port in _web_ports(name, services[name])]
    ports = [port for port in ports if port.number == number] or ports
    public = [port for port in ports if port.is_public]
    public = [port for port in public if port.published in _GATEWAY_PORTS] or public
    names = {port.service for port in public}
    usual = {p.service for p in public if p.number in USUAL_PORTS or p.published in _GATEWAY_PORTS}
    # What depends on a web server is a proxy in front of it only if it has a usual port itself.
    names -= {
        other
        for name in names
        for other in reading.project.select([name])
        if other != name and (name in usual or other not in usual)
    }
    if len(names) != 1:
        silent = (n for n in reading.services if services[n].keys().isdisjoint(("ports", "expose")))
        names = _main_services(reading, names or {port.service for port in ports} or {*silent})
    if len(names) == 1:
        return names.pop()
    if not (choices := public or ports):
        raise _ChoiceError("no service shows a web port: add --service NAME and --port NUMBER")
    choices = sorted(choices, key=lambda port: port.number not in USUAL_PORTS)
    listed = [*dict.fromkeys(f"--service {port.service} --port {port.number}" for port in choices)]
    problem = "the file does not show which service is the site"
    raise _ChoiceError(f"{problem}: add {', or '.join(listed[:_NAMED_MAX])}", choices)


def _main_services(reading: ProjectReading, names: Collection[str]) -> set[str]:
    """Return those of some services that need all others, or else those with a usual name."""
    everything, project = {*reading.services}, reading.project.name
    usual = {project, *_MAIN_NAMES, *(f"{project}-{name}" for name in _MAIN_NAMES)}
    complete = {name for name in names if everything <= {*reading.project.select([name])}}
    if complete or usual & everything:
        return complete or usual & {*names}
    return {name for name in names if _has_only_workers(reading, name)}


def _has_only_workers(reading: ProjectReading, name: str) -> bool:
    """Return whether a service has a usual web port, and those it does not need run its image."""
    services = reading.project.services
    others, image = (
        {*reading.services} - {*reading.project.select([name])},
        services[name].get("image"),
    )
    is_web = any(port.number in USUAL_PORTS for port in _web_ports(name, services[name]))
    return bool(is_web and image) and all(services[each].get("image") == image for each in others)


def _web_ports(name: str, service: Tree) -> list[_WebPort]:
    """Return the ports of a service on which it may serve HTTP.

    A port that also takes UDP is one of DNS, calls or file sharing, unless it is for HTTP/3.
    """
    entries = service.get("ports", ())
    udp = {each["target"] for each in entries if each.get("protocol") == "udp"} - {443}
    exposed = (parse_port(text.removesuffix("/tcp")) for text in service.get("expose", ()))
    private: list[Tree] = [{"target": number, "host_ip": "::1"} for number in exposed if number]
    found = []
    for entry in (*entries, *private):
        number, stated = entry["target"], entry.get("app_protocol", "").lower()
        is_other = number in _OTHER_PROTOCOLS or number in udp
        is_web = stated in ("http", "https") if stated else not is_other
        if is_web and entry.get("protocol", "tcp") == "tcp":
            published = entry.get("published", "")
            is_tls = stated == "https" if stated else number in _TLS_PORTS or published == "443"
            found.append(_WebPort(name, number, published, _is_public(entry), is_tls))
    return found


def _is_public(entry: Tree) -> bool:
    return not published_ports.is_loopback(entry.get("host_ip", ""))


def _served(reading: ProjectReading, name: str, given: Tree) -> Tree:
    """Return a service with the hosts and the other settings of the flags."""
    service, earlier = reading.project.services[name], reading.earlier_service(name).http
    settings, ports = service.get(EXTENSION, {}) | given, _web_ports(name, service)
    earlier_port = settings.pop("earlier_port", 0)
    if not settings.get("port") and earlier_port in {port.number for port in ports}:
        settings["port"] = earlier_port
    if not settings.get("port") and service.keys() & {"ports", "expose"}:
        settings["port"] = _choose_port(name, service, ports)
    if earlier.passthrough and settings.get("port") in (earlier.port, *_tls_ports(ports)):
        settings.setdefault("passthrough", True)
    is_opened = settings.get("health_path") or settings.get("issuer") not in (None, ISSUER)
    if settings.get("passthrough") and is_opened:
        problem = f"{name} gets HTTPS unopened, and has its own certificate"
        raise _ChoiceError(f"{problem}: add --no-passthrough, or omit --issuer and --health-path")
    _note_own_https(reading, name, settings, ports)
    return _without_gateway_ports(service | {EXTENSION: settings}, ports)


def _served_by_file(reading: ProjectReading, name: str) -> Tree:
    """Return a service whose file has its hosts, with the port for its own HTTPS, if any."""
    service, earlier = reading.project.services[name], reading.earlier_service(name)
    settings, ports = dict(service[EXTENSION]), _web_ports(name, service)
    published = [port.number for port in ports if port.is_public and port.published == "443"]
    if published and not settings.get("port"):
        is_kept = earlier.http.port in {port.number for port in ports}
        settings["port"] = earlier.http.port if is_kept else published[0]
    _note_own_https(reading, name, settings, ports)
    served = service | {EXTENSION: settings}
    is_bound = any(str(port.hostPort) in _GATEWAY_PORTS for port in earlier.ports)
    return _without_gateway_ports(served, ports) if published and not is_bound else served


def _without_gateway_ports(service: Tree, ports: Sequence[_WebPort]) -> Tree:
    """Return a service without its ports 80 and 443, if the gateway takes their place."""
    replaced = {port.number for port in ports if port.published in _GATEWAY_PORTS}
    if service[EXTENSION].get("port") not in replaced:
        return service
    others = [
        each
        for each in service["ports"]
        if each["target"] not in replaced or each.get("published") not in _GATEWAY_PORTS
    ]
    return service | {"ports": others}


def _tls_ports(ports: Sequence[_WebPort]) -> list[int]:
    """Return the ports that speak HTTPS. The first entry for each decides."""
    is_tls = {port.number: port.is_tls for port in reversed(ports)}
    return [port.number for port in ports if is_tls[port.number]]


def _note_own_https(
    reading: ProjectReading, name: str, settings: Tree, ports: Sequence[_WebPort]
) -> None:
    """Record on which port a served service has HTTPS, and on which it answers challenges."""
    served, earlier = settings.get("port") or 0, reading.earlier_service(name).http
    was_plain = earlier.port and not (earlier.httpsPort or earlier.passthrough)
    if was_plain and served in (0, earlier.port) and "passthrough" not in settings:
        return
    is_unlisted = all(port.number != served for port in ports)
    is_passed = bool(settings.get("passthrough"))
    secure = [served] if is_passed or (is_unlisted and served == 443) else _tls_ports(ports)
    if not secure:
        return
    http = reading.own_https[name] = ServiceHttp(httpsPort=secure[0])
    if served in secure:
        plain = [port for port in ports if port.number not in secure]
        listed = [port.number for port in plain if port.published == "80"]
        listed += (port.number for port in plain if port.number == 80)
        http.httpsPort = served
        # Without passthrough, a server that proves its name on port 443 must fall back to port 80.
        if listed or not is_passed:
            http.challengePort = listed[0] if listed else 80


def _choose_port(name: str, service: Tree, ports: Sequence[_WebPort]) -> int:
    """Return the port to which the gateway is to send a service's requests.

    A service with its own HTTPS on 443 comes first: its port 80 may only redirect there.
    """
    ports = [port for port in ports if port.is_public] or ports
    own = parse_port(service.get("environment", {}).get("PORT"))
    numbers = [*dict.fromkeys(port.number for port in ports)]
    preferences = (
        [port.number for port in ports if port.published == "443"],
        [port.number for port in ports if port.published == "80"],
        [number for number in numbers if number == own],
        numbers if len(numbers) == 1 else [],
        # Beside a port for HTTPS, a usual one for HTTP may be a redirect or an API.
        [] if any(port.is_tls for port in ports) else [usual_port(numbers)],
    )
    if chosen := next((each[0] for each in preferences if each), None):
        return chosen
    if not numbers:
        raise _ChoiceError(f"{name} shows no web port: add --port NUMBER")
    listed = phrases.join_first([*map(str, numbers)], _NAMED_MAX)
    raise _ChoiceError(f"{name} has several ports: add --port with one of {listed}", ports)
