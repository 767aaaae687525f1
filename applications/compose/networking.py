"""Describe a service's names, ports, networks and hosts.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterable

from holdfast.api.objects.pods.spec import HOSTNAME_BYTES_MAX
from holdfast.api.values.names import ip, search_domain, subdomain
from holdfast.applications.compose import extension, short_forms
from holdfast.applications.compose.reading import ProjectReading, ServiceReading, Tree
from holdfast.applications.compose.schema import StatedMode
from holdfast.applications.model.http_ports import parse_port, usual_port
from holdfast.applications.model.published_ports import PortMode
from holdfast.system.network.ip_families import ALL_ADDRESSES

_HOST_GATEWAY = "host-gateway"
_MODES = {mode.lower(): mode for mode in PortMode}
_PRIVATE_RANGES = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7")
"""A DNS server at such an address is named for what only it knows, or for what it filters."""


def describe(service: ServiceReading) -> None:
    """Fill in how a service is reached, and how it resolves names."""
    model, spec = service.model, service.spec
    mode, ports = model.get("network_mode", ""), _describe_hosts(service)
    spec.aliases.extend(sorted(_host_names(service) - {service.name.lower()}))
    if "container_name" in model:
        spec.containerName = model["container_name"]
    _describe_endpoint_mode(service)
    _check_links(service)
    _check_aliases(service)
    _describe_extra_hosts(service)
    _describe_resolver(service)
    for key in sorted(model.get("networks", ())):
        spec.networks.append(key)
        _describe_network(service.reading, key)
    for port in _exposed(model):
        spec.ports.add(port=port)
    if mode == "host" or mode.startswith("service:"):
        spec.networkMode = mode
        for entry in ports:
            spec.ports.add(port=entry["target"], protocol=_protocol(entry))
        given = {"hostname": model.get("hostname"), "ports": ports} if mode == "host" else {}
        for key in filter(given.get, given):
            service.warn(key, "ignored, because the service uses the host's network")
        return
    if mode.startswith("container:"):
        reason = "it can share only the network of a service: write service:NAME"
        service.refuse("network_mode", reason)
    elif mode not in ("", "none", "bridge", "default"):
        reason = f'the service would not be confined to "{mode}"; name that under networks instead'
        service.refuse("network_mode", reason)
    elif not spec.networks:
        spec.networkMode = "none" if mode == "none" else "bridge"
    hostname = model.get("hostname", "").lower()
    if hostname and (subdomain(hostname) or len(hostname) > HOSTNAME_BYTES_MAX):
        reason = f"it must have at most {HOSTNAME_BYTES_MAX} letters, digits, hyphens and dots"
        service.refuse("hostname", f"{reason}; put other names under the aliases of a network")
    elif hostname:
        spec.pod.hostname = hostname
    _publish(service, ports)


def _describe_endpoint_mode(service: ServiceReading) -> None:
    mode = service.model.get("deploy", {}).get("endpoint_mode", "vip")
    if mode == "dnsrr":
        service.spec.headless = True
    elif mode != "vip":
        service.refuse("deploy.endpoint_mode", "it must be vip or dnsrr")


def _exposed(model: Tree) -> list[int]:
    """Return the single TCP ports of `expose`."""
    ports = (parse_port(text.removesuffix("/tcp")) for text in model.get("expose", ()))
    return [port for port in ports if port]


def _protocol(port: Tree) -> str:
    return str(port.get("protocol", "tcp")).upper()


def _describe_hosts(service: ServiceReading) -> list[Tree]:
    """Fill in `http`, and return the entries of `ports` but for the one that the gateway serves."""
    settings, model = extension.settings_of(service.model), service.model
    ports: list[Tree] = model.get("ports", [])
    if not settings.hosts:
        return ports
    http = service.spec.http
    http.hosts[:], http.redirects[:] = settings.hosts, settings.redirects
    http.issuer = settings.issuer
    if own_https := service.reading.own_https.get(service.name):
        http.MergeFrom(own_https)
    if settings.passthrough:
        http.passthrough = True
    if settings.health_path:
        http.healthPath = settings.health_path
    published = (port["target"] for port in ports if _protocol(port) == "TCP")
    declared = [*dict.fromkeys((*_exposed(model), *published))]
    if not (settings.port or declared):
        return ports
    own = parse_port(model.get("environment", {}).get("PORT"))
    if served := settings.port or own or usual_port(declared):
        http.port = served
    else:
        listed = ", ".join(map(str, declared))
        service.refuse("x-holdfast.port", f"it must name one of the ports {listed}")
    return [port for port in ports if (port["target"], _protocol(port)) != (served, "TCP")]


def _describe_network(reading: ProjectReading, key: str) -> None:
    if any(network.name == key for network in reading.spec.networks):
        return
    network = reading.project.model["networks"][key]
    if network.get("driver", "bridge") not in ("bridge", "overlay"):
        reason = "all pods use the cluster's network; use ports, or network_mode: host"
        reading.refuse(f"networks.{key}.driver", reason)
    if network.get("external"):
        reading.warn(f"networks.{key}.external", "it joins only projects in the same namespace")
    is_internal = network.get("internal") or None
    reading.spec.networks.add(name=key, sharedName=network["name"], internal=is_internal)


def _publish(service: ServiceReading, ports: Iterable[Tree]) -> None:
    taken: dict[tuple[str, str], set[int]] = {}
    replicas = service.reading.project.replicas(service.name)
    for port in ports:
        entry = service.spec.ports.add(port=port["target"], protocol=_protocol(port))
        choices = short_forms.port_range(port.get("published", "0"))
        host_ip = port.get("host_ip", "")
        host_ip = "" if host_ip == ALL_ADDRESSES else host_ip
        if choices[0] and (len(choices) == 1 or replicas <= 1):
            used = taken.setdefault((host_ip, entry.protocol), set())
            entry.hostPort = next((number for number in choices if number not in used), 0)
            used.add(entry.hostPort)
            if host_ip:
                entry.hostIP = host_ip
            elif mode := _mode_of(service, port):
                entry.mode = mode
            if not entry.hostPort:
                service.refuse("ports", f"the host port {choices[0]} is published twice")
        elif host_ip not in ("", "::"):
            reason = f"{entry.port} would not be published; give {host_ip} one fixed host port"
            service.refuse("ports", reason)
        else:
            entry.nodePort = True
            if choices[0]:
                reason = f"the replicas share a node port instead of {port['published']}"
                service.warn("ports", reason)


def _mode_of(service: ServiceReading, port: Tree) -> PortMode | None:
    """Only a file that itself says "ingress" asks for every machine."""
    if not isinstance(mode := port.get("mode"), StatedMode):
        return None
    if (known := _MODES.get(mode)) is None:
        service.warn("ports", f'the mode "{mode}" is ignored: only host and ingress work')
    return known


def _host_names(service: ServiceReading) -> set[str]:
    model = service.model
    hosts = {service.name, model.get("container_name"), model.get("hostname")}
    for attachment in model.get("networks", {}).values():
        hosts.update((attachment or {}).get("aliases", ()))
    hosts.update(service.reading.project.link_aliases.get(service.name, ()))
    return {host.lower() for host in hosts if host}


def _check_links(service: ServiceReading) -> None:
    """Refuse a link whose name would lead to another service, since all pods share the names."""
    if "links" not in service.model:
        return
    services = service.reading.project.services
    links = (link.partition(":") for each in services.values() for link in each.get("links", ()))
    meanings = [*((alias, name) for name, _, alias in links), *((name, name) for name in services)]
    for link in service.model["links"]:
        target, _, alias = link.partition(":")
        for other in (name for host, name in meanings if alias == host != "" and name != target):
            service.refuse("links", f'the name "{alias}" would lead to {other}; choose another one')


def _check_aliases(service: ServiceReading) -> None:
    """Refuse an alias that is another service's name, which leads only to that one."""
    for key, attachment in service.model.get("networks", {}).items():
        for alias in (attachment or {}).get("aliases", ()):
            others = (name for name in service.reading.services if name != service.name)
            if alias.lower() in map(str.lower, others):
                reason = f'"{alias}" would lead only to the service of that name; rename that one'
                service.refuse(f"networks.{key}.aliases", reason)


def _is_private(address: str) -> bool:
    return any(ipaddress.ip_address(address) in ipaddress.ip_network(n) for n in _PRIVATE_RANGES)


def _valid(
    service: ServiceReading, key: str, values: Iterable[str], check: Callable[[str], str]
) -> list[str]:
    """Return the values in lower case, and warn about those for which `check` has an error."""
    errors = {value.lower(): check(value.lower()) for value in values if value not in ("", ".")}
    for value in filter(errors.get, errors):
        service.warn(key, f'"{value}" is ignored: it is not a valid name or address in a pod')
    return [value for value, error in errors.items() if not error]


def _describe_extra_hosts(service: ServiceReading) -> None:
    model = service.model
    aliases: dict[str, list[str]] = {}
    for entry in model.get("extra_hosts", ()):
        hosts, _, address = map(str.strip, entry.partition("="))
        if address != _HOST_GATEWAY and ip(address):
            # A public name would still resolve, and lead to the real host instead.
            is_public = "." in hosts and not hosts.endswith((".internal", ".localhost", ".test"))
            report, verb = (
                (service.refuse, "cannot be set") if is_public else (service.warn, "is ignored")
            )
            report("extra_hosts", f'"{entry}" {verb}: give an IP address or {_HOST_GATEWAY}')
            continue
        for host in dict.fromkeys(hosts.removesuffix(".").lower().split()):
            if subdomain(host):
                reason = "choose a name of letters, digits, hyphens and dots"
                service.refuse("extra_hosts", f'"{host}" cannot be set: {reason}')
            aliases.setdefault(address, []).append(host)
    settings = service.spec.pod
    for host in sorted(set(aliases.pop(_HOST_GATEWAY, ()))):
        settings.nodeAliases.append(host)
    for address, hostnames in aliases.items():
        settings.hostAliases.add(ip=address, hostnames=hostnames)


def _describe_resolver(service: ServiceReading) -> None:
    model, settings = service.model, service.spec.pod
    servers = _valid(service, "dns", model.get("dns", ()), ip)
    if private := next(filter(_is_private, servers), ""):
        service.refuse(
            "dns",
            f"the cluster's DNS would answer instead of {private}; remove it, and name that server"
            " in the annotation holdfast.dev/dns-forward of the Service kube-dns, or on the nodes",
        )
    elif servers:
        service.warn(
            "dns", "the cluster's DNS is asked first, and then at most two of these servers"
        )
    for server in servers[:2]:
        settings.dnsConfig.nameservers.append(server)
    for domain in _valid(service, "dns_search", model.get("dns_search", ()), search_domain):
        settings.dnsConfig.searches.append(domain)
    for name, _, value in (option.partition(":") for option in model.get("dns_opt", ())):
        if name:
            settings.dnsConfig.options.add(name=name, value=value or None)
