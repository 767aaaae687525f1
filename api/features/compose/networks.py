"""Convert a service's names, published ports and networks.

Each name is a headless Service, which resolves to the pods' own addresses, so every port works.
Each network is a pod label, and a NetworkPolicy that admits the pods with that label.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable

from holdfast.api.features.compose import names, short_forms
from holdfast.api.features.compose.context import ComposeConversion, PodDraft, Tree, compact
from holdfast.api.features.compose.errors import invalid
from holdfast.api.names import ip, search_domain, subdomain
from holdfast.api.objects import dns_service, network_policy

_SERVICE_NAME = re.compile(r"[a-z]([a-z0-9-]{0,61}[a-z0-9])?")
_HOSTNAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")


def convert(pod: PodDraft) -> None:
    """Add the Services and policies of a service, and the network fields of its pod."""
    mode = pod.service.get("network_mode", "")
    _add_names(pod)
    _check_links(pod)
    _set_resolver(pod)
    if mode == "host":
        pod.spec |= {"hostNetwork": True, "dnsPolicy": "ClusterFirstWithHostNet"}
        pod.is_exclusive = pod.holds_host_port = True
        for key in sorted(pod.service.keys() & {"ports", "hostname"}):
            pod.warn(key, "ignored, because the service uses the host's network")
        return
    if mode.startswith("service:"):
        return
    if mode.startswith("container:"):
        key = f"{pod.conversion.project.source}: services.{pod.name}.network_mode"
        raise invalid(key, "it can share only the network of a service: write service:NAME")
    if mode not in ("", "none", "bridge", "default"):
        reason = f'the service would not be confined to "{mode}"; name that under networks instead'
        pod.refuse("network_mode", reason)
    hostname = pod.service.get("hostname", "").lower()
    if _HOSTNAME.fullmatch(hostname):
        pod.spec["hostname"] = hostname
    elif hostname:
        pod.warn("hostname", "other services can use it, but it is not the pod's own host name")
    _isolate(pod, _publish(pod))


def tcp_ports(service: Tree) -> list[str]:
    """Return the single TCP ports that a service exposes or publishes."""
    published = (
        f"{port['target']}/{port.get('protocol', 'tcp')}" for port in service.get("ports", ())
    )
    numbers = (text.removesuffix("/tcp") for text in (*service.get("expose", ()), *published))
    return list(dict.fromkeys(filter(str.isdecimal, numbers)))


def _host_names(pod: PodDraft) -> set[str]:
    service = pod.service
    hosts = {pod.name, service.get("container_name"), service.get("hostname")}
    for attachment in service.get("networks", {}).values():
        hosts.update((attachment or {}).get("aliases", ()))
    for other in pod.conversion.project.services.values():
        links = (link.partition(":") for link in other.get("links", ()))
        hosts.update(alias for name, _, alias in links if name == pod.name)
    return {host.lower() for host in hosts if host}


def _add_names(pod: PodDraft) -> None:
    conversion, own_name = pod.conversion, names.object_name(pod.name)
    others = {names.object_name(name) for name in conversion.project.services} - {own_name}

    def headless(selector: Tree) -> Tree:
        # Compose resolves a container's name whether or not it is healthy.
        return {
            "spec": {"clusterIP": "None", "publishNotReadyAddresses": True, "selector": selector}
        }

    origin = f"services.{pod.name}"
    own = conversion.add(
        origin, "Service", own_name, headless(conversion.selector(pod.name)), pod.name
    )
    irregular: list[str] = []
    for host in sorted(_host_names(pod) - {own_name}):
        if host in others:
            conversion.warn(origin, f'the name "{host}" resolves only to the service of that name')
        elif _SERVICE_NAME.fullmatch(host):
            label = {names.ALIAS_LABEL_PREFIX + host: "true"}
            pod.labels |= label
            body = headless(conversion.labels() | label)
            conversion.add(f'the alias "{host}"', "Service", host, body, pod.name)
        elif dns_service.is_alias(host) and len(irregular) < dns_service.ALIASES_MAX:
            irregular.append(host)
        else:
            conversion.warn(origin, f'the name "{host}" does not resolve; use "{own_name}"')
    if irregular:
        own["metadata"]["annotations"] = {dns_service.ALIASES_ANNOTATION: ",".join(irregular)}


def _check_links(pod: PodDraft) -> None:
    """Refuse a link whose name would lead to another service, since all pods share the names."""
    if pod.service.keys().isdisjoint(("links", "external_links")):
        return
    services = pod.conversion.project.services
    links = (link.partition(":") for each in services.values() for link in each.get("links", ()))
    meanings = [*((alias, name) for name, _, alias in links), *((name, name) for name in services)]
    for key in ("links", "external_links"):
        for link in pod.service.get(key, ()):
            target, _, alias = link.partition(":")
            for other in (
                name for host, name in meanings if alias == host != "" and name != target
            ):
                pod.refuse(key, f'the name "{alias}" would lead to {other}; choose another one')


def _valid(
    pod: PodDraft, key: str, values: Iterable[str], check: Callable[[str], str]
) -> list[str]:
    """Return the values in lower case, and warn about those for which `check` has an error."""
    errors = {value.lower(): check(value.lower()) for value in values if value not in ("", ".")}
    for value in filter(errors.get, errors):
        pod.warn(key, f'"{value}" is ignored: it is not a valid name or address in a pod')
    return [value for value, error in errors.items() if not error]


def _set_resolver(pod: PodDraft) -> None:
    service = pod.service
    aliases: dict[str, list[str]] = {}
    for entry in service.get("extra_hosts", ()):
        hosts, _, address = map(str.strip, entry.partition("="))
        if ip(address):
            # A public name would still resolve, and lead to the real host instead.
            is_public = "." in hosts and not hosts.endswith((".internal", ".localhost", ".test"))
            report, verb = (pod.refuse, "cannot be set") if is_public else (pod.warn, "is ignored")
            report("extra_hosts", f'"{entry}" {verb}: give an IP address, such as a node\'s')
            continue
        for host in _valid(pod, "extra_hosts", hosts.removesuffix(".").split(), subdomain):
            aliases.setdefault(address, []).append(host)
    if servers := _valid(pod, "dns", service.get("dns", ()), ip):
        pod.warn("dns", "the cluster's DNS is asked first, and then at most two of these servers")
    options = [option.partition(":") for option in service.get("dns_opt", ())]
    resolver = {
        "nameservers": servers[:2],
        "searches": _valid(pod, "dns_search", service.get("dns_search", ()), search_domain),
        "options": [compact({"name": name, "value": value}) for name, _, value in options if name],
    }
    host_aliases = [{"ip": address, "hostnames": hosts} for address, hosts in aliases.items()]
    pod.spec |= compact({"hostAliases": host_aliases, "dnsConfig": compact(resolver)})


def _publish(pod: PodDraft) -> list[Tree]:
    """Publish a service's ports, and return those that other machines may connect to."""
    container_ports, node_ports, public = [], {}, {}
    taken: dict[tuple[str, str], set[int]] = {}
    for port in pod.service.get("ports", ()):
        target, protocol, host_ip = (
            port["target"],
            port.get("protocol", "tcp").upper(),
            port.get("host_ip", ""),
        )
        choices = short_forms.port_range(port.get("published", "0"))
        is_local = host_ip.startswith("127.") or host_ip == "::1"
        if choices[0] and (len(choices) == 1 or pod.replicas <= 1):
            host_ip = "" if host_ip == short_forms.ALL_ADDRESSES else host_ip
            number = _take_port(pod, choices, taken.setdefault((host_ip, protocol), set()))
            mapping = {"containerPort": target, "hostPort": number, "hostIP": host_ip}
            container_ports.append(compact(mapping | {"protocol": protocol}))
            if pod.replicas > 1:
                pod.warn("ports", f"each replica needs its own node for port {choices[0]}")
        elif host_ip not in ("", short_forms.ALL_ADDRESSES, "::"):
            pod.warn("ports", f"{target} is not published: {host_ip} needs one fixed host port")
            continue
        else:
            name = f"{protocol.lower()}-{target}"
            node_ports[name] = {"name": name, "port": target, "protocol": protocol}
            if choices[0]:
                pod.warn("ports", f"the replicas share a node port instead of {port['published']}")
        if not is_local:
            public[target, protocol] = {"port": target, "protocol": protocol}
    if container_ports:
        pod.container["ports"] = container_ports
        pod.is_exclusive = pod.holds_host_port = True
    if node_ports:
        selector = pod.conversion.labels(pod.name)
        spec = {"type": "NodePort", "selector": selector, "ports": [*node_ports.values()]}
        name = names.object_name(pod.name, "published")
        pod.conversion.add(f"services.{pod.name}.ports", "Service", name, {"spec": spec}, pod.name)
    return [*public.values()]


def _take_port(pod: PodDraft, choices: range, taken: set[int]) -> int:
    """Return the first host port of a range that is not in `taken`, and add it."""
    number = next((number for number in choices if number not in taken), None)
    if number is None:
        key = f"{pod.conversion.project.source}: services.{pod.name}.ports"
        raise invalid(key, f"the host port {choices[0]} is published twice")
    taken.add(number)
    return number


def _isolate(pod: PodDraft, public_ports: list[Tree]) -> None:
    conversion = pod.conversion
    keys = sorted(pod.service.get("networks", ()))
    networks = [conversion.project.model["networks"][key] for key in keys]
    peers = [_add_network(conversion, key) for key in keys]
    for peer in peers:
        pod.labels |= peer["podSelector"]["matchLabels"]
    spec: Tree = {}
    if pod.service.get("network_mode") == "none":
        spec = {"policyTypes": ["Ingress", "Egress"]}
    elif networks:
        if public_ports:
            spec = {"policyTypes": ["Ingress"], "ingress": [{"ports": public_ports}]}
        if all(network.get("internal") for network in networks):
            spec["policyTypes"] = [*spec.get("policyTypes", ()), "Egress"]
            spec["egress"] = [{"to": peers}, network_policy.dns_egress_rule()]
    if spec:
        spec["podSelector"] = {"matchLabels": conversion.labels(pod.name)}
        name = names.object_name(pod.name)
        conversion.add(f"services.{pod.name}", "NetworkPolicy", name, {"spec": spec}, pod.name)


def _add_network(conversion: ComposeConversion, key: str) -> Tree:
    """Add a network's policy, and return the peer that selects its members."""
    network = conversion.project.model["networks"][key]
    label = {names.NETWORK_LABEL_PREFIX + names.label_value(network["name"]): "true"}
    peer = {"podSelector": {"matchLabels": label}}
    if network.get("driver", "bridge") not in ("bridge", "overlay"):
        conversion.warn(f"networks.{key}.driver", "ignored: all pods use the cluster's network")
    if network.get("external"):
        conversion.warn(f"networks.{key}.external", "it joins only projects in the same namespace")
    spec = {
        "podSelector": {"matchLabels": conversion.labels() | label},
        "policyTypes": ["Ingress"],
        "ingress": [{"from": [peer]}],
    }
    name = names.object_name(conversion.project.name, "network", key)
    conversion.add(f"networks.{key}", "NetworkPolicy", name, {"spec": spec})
    return peer
