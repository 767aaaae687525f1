"""Compile the names, published ports and networks of a service.

Each name is a Service without ports, through which every port works. Each network is a pod label,
and a NetworkPolicy that admits the pods with that label.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api import codec
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of
from holdfast.api.networking.v1 import networking_pb2 as networking
from holdfast.api.objects import dns_service, machine_ports, network_policy, stable_addresses
from holdfast.applications.compiler.context import Compilation, PodDraft, selecting
from holdfast.applications.model import descriptions, names, published_ports, task_values
from holdfast.applications.model.descriptions import hostname_field

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationNetwork,
        ApplicationService,
        ServicePort,
    )

_SERVICE_NAME = re.compile(r"[a-z]([a-z0-9-]{0,61}[a-z0-9])?")


def compile_network(pod: PodDraft) -> None:
    """Add the Services and policies of a service, and the network fields of its pod."""
    service, spec = pod.service, pod.spec
    spec.hostAliases.extend(service.pod.hostAliases)
    if service.pod.dnsConfig.ByteSize():
        spec.dnsConfig.CopyFrom(service.pod.dnsConfig)
    if hostname := service.pod.hostname:
        setattr(spec, hostname_field(hostname), hostname)
    if not descriptions.has_names(service):
        return
    _add_names(pod)
    if service.networkMode == "host":
        spec.hostNetwork, spec.dnsPolicy = True, "ClusterFirstWithHostNet"
        pod.is_exclusive = pod.holds_host_port = True
    elif descriptions.pod_of(service) == pod.name:
        _publish(pod)
        _isolate(pod)


def _name_service(pod: PodDraft, alias: str, selector: Mapping[str, str]) -> core.Service:
    """Return the Service of a name. Its address is stable unless one of its services objects."""
    # Compose resolves a container's name whether or not it is healthy.
    spec = core.ServiceSpec(clusterIP="None", publishNotReadyAddresses=True, selector=selector)
    service, compilation = core.Service(spec=spec), pod.compilation
    is_headless = pod.service.headless or alias in compilation.headless_aliases
    if not (is_headless or compilation.facts.is_portable):
        service.metadata.annotations[stable_addresses.ANNOTATION] = "true"
    return service


def _add_names(pod: PodDraft) -> None:
    compilation, own_name = pod.compilation, pod.container.name
    own = compilation.add(pod.key, own_name, _name_service(pod, "", pod.selector), pod.name)
    hosts = sorted({host.lower() for host in (pod.name, *pod.service.aliases)} - {own_name})
    irregular: list[str] = []
    for host in hosts:
        if host in compilation.object_names:
            reason = f'the name "{host}" resolves only to the service of that name'
            compilation.warn(pod.key, reason)
        elif _SERVICE_NAME.fullmatch(host):
            label = {names.ALIAS_LABEL_PREFIX + host: "true"}
            pod.labels |= label
            alias = _name_service(pod, host, {**compilation.layout.pod_labels, **label})
            compilation.add(f'the alias "{host}"', host, alias, pod.name, is_shared=True)
        elif dns_service.is_alias(host) and len(irregular) < dns_service.ALIASES_MAX:
            irregular.append(host)
        else:
            compilation.warn(pod.key, f'the name "{host}" does not resolve; use "{own_name}"')
    if descriptions.replicas_of(pod.service) == 1 and not compilation.facts.is_portable:
        # Docker resolves the name of a container too, and its host name, which programs announce.
        numbered = {f"{compilation.spec.name}-{pod.name}-1".lower(), f"{own_name}-1"} - {*hosts}
        irregular += sorted(filter(dns_service.is_alias, numbered))
    swarm_name = task_values.swarm_name(compilation.spec.name, pod.name).lower()
    if dns_service.is_alias(swarm_name) and not compilation.facts.is_portable:
        irregular = [*dict.fromkeys((*irregular, swarm_name))]
    del irregular[dns_service.ALIASES_MAX :]
    if pod.service.templates.hostname:
        own.metadata.annotations[dns_service.HOSTNAMES_ANNOTATION] = "true"
    if irregular:
        own.metadata.annotations[dns_service.ALIASES_ANNOTATION] = ",".join(irregular)


def _publish(pod: PodDraft) -> None:
    node_ports = {}
    balanced: dict[str, list[ServicePort]] = {}
    for port in pod.service.ports:
        if pod.compilation.facts.is_confined and published_ports.is_forwardable(port):
            flags = f"-a {pod.compilation.spec.name} -n {pod.compilation.facts.namespace}"
            command = f"holdfast app forward {pod.name} {port.hostPort}:{port.port} {flags}"
            pod.warn("ports", f"{published_ports.text_of(port)} is reached with `{command}`")
        elif port.hostPort and _is_balanced(pod, port):
            balanced.setdefault(published_ports.class_of(port), []).append(port)
        elif port.hostPort:
            _bind(pod, port)
        elif port.nodePort:
            name = f"{port.protocol.lower()}-{port.port}"
            node_ports[name] = core.ServicePort(name=name, port=port.port, protocol=port.protocol)
    for balancer_class, ports in balanced.items():
        _add_balancer(pod, balancer_class, ports)
    if node_ports:
        spec = core.ServiceSpec(type="NodePort", selector=pod.selector, ports=node_ports.values())
        name = names.object_name(pod.name, "published")
        pod.compilation.add(f"{pod.key}.ports", name, core.Service(spec=spec), pod.name)


def _is_balanced(pod: PodDraft, port: ServicePort) -> bool:
    """In `compose up` a port belongs to its container, and is free while that is stopped.

    One that lacks its grant stays in the pod too, so that Pod Security refuses the release.
    """
    facts = pod.compilation.facts
    if facts.is_confined and str(published_ports.key_of(port)) not in facts.granted_ports:
        return False
    is_deployed = facts.rolls_back and facts.has_machine_ports and not facts.is_portable
    is_lasting = descriptions.is_lasting(pod.service)
    return is_deployed and is_lasting and not published_ports.reason_to_bind(pod.service, port)


def _bind(pod: PodDraft, port: ServicePort) -> None:
    pod.container.ports.add(
        containerPort=port.port,
        hostPort=port.hostPort,
        hostIP=port.hostIP or None,
        protocol=port.protocol,
    )
    pod.is_exclusive = pod.holds_host_port = True
    reason = published_ports.reason_to_bind(pod.service, port)
    because = reason and f", because {reason}"
    if descriptions.replicas_of(pod.service) > 1:
        pod.warn("ports", f"each replica needs its own node for port {port.hostPort}{because}")
    elif reason and port.mode == published_ports.PortMode.INGRESS:
        pod.warn("ports", f"port {port.hostPort} is open only on its pod's node{because}")


def _add_balancer(pod: PodDraft, balancer_class: str, ports: Sequence[ServicePort]) -> None:
    spec = core.ServiceSpec(
        type="LoadBalancer",
        loadBalancerClass=balancer_class,
        allocateLoadBalancerNodePorts=False,
        ipFamilyPolicy="PreferDualStack",
        publishNotReadyAddresses=True,  # As in Docker, an unhealthy container still has its port.
        selector=pod.selector,
    )
    for port in ports:
        name = f"{port.protocol.lower()}-{port.hostPort}"
        target = spec.ports.add(name=name, port=port.hostPort, protocol=port.protocol).targetPort
        target.type, target.intVal = 0, port.port
    suffix = "host-ports" if balancer_class == machine_ports.ONE_MACHINE else "ingress-ports"
    name = names.object_name(pod.name, suffix)
    pod.compilation.add(f"{pod.key}.ports", name, core.Service(spec=spec), pod.name)


def _public_ports(service: ApplicationService) -> list[networking.NetworkPolicyPort]:
    """Return the published ports that other machines may connect to."""
    ports = {}
    for port in service.ports:
        if (port.hostPort or port.nodePort) and not published_ports.is_loopback(port.hostIP):
            entry = ports[port.port, port.protocol] = networking.NetworkPolicyPort()
            entry.protocol, entry.port.type, entry.port.intVal = port.protocol, 0, port.port
    return [*ports.values()]


def _isolate(pod: PodDraft) -> None:
    compilation, spec = pod.compilation, networking.NetworkPolicySpec()
    networks = [each for each in compilation.spec.networks if each.name in pod.service.networks]
    networks.sort(key=lambda each: each.name)
    peers = [_add_network(compilation, network) for network in networks]
    for peer in peers:
        pod.labels.update(peer.podSelector.matchLabels)
    if pod.service.networkMode == "none":
        spec.policyTypes.extend(("Ingress", "Egress"))
    if networks and all(network.internal for network in networks):
        spec.policyTypes.append("Egress")
        spec.egress.add(to=peers)
        to_dns = network_policy.dns_egress_rule()
        spec.egress.append(codec.from_json(networking.NetworkPolicyEgressRule, to_dns)[0])
    if spec.policyTypes and not compilation.facts.is_portable:
        _isolate_one_offs(pod, copy_of(spec))
    if networks and (ports := _public_ports(pod.service)):
        spec.policyTypes.insert(0, "Ingress")
        spec.ingress.add(ports=ports)
    if spec.policyTypes:
        spec.podSelector.matchLabels.update(pod.selector)
        compilation.add(pod.key, pod.container.name, networking.NetworkPolicy(spec=spec), pod.name)


def _isolate_one_offs(pod: PodDraft, spec: networking.NetworkPolicySpec) -> None:
    """Confine the pods of `run` and of the release command, which have another service label.

    The policy is shared, so that it does not wait for a change of the service's pods.
    """
    compilation, label = pod.compilation, names.one_off_label(names.label_value(pod.name))
    if label in compilation.services:
        reason = f'its one-off pods would be taken for those of "{label}"; rename one of the two'
        compilation.refuse(pod.key, reason)
    spec.podSelector.matchLabels.update(pod.selector | {names.SERVICE_LABEL: label})
    policy = networking.NetworkPolicy(spec=spec)
    compilation.add(pod.key, names.one_off_policy(pod.name), policy, pod.name, is_shared=True)


def _add_network(
    compilation: Compilation, network: ApplicationNetwork
) -> networking.NetworkPolicyPeer:
    """Add a network's policy, and return the peer that selects its members."""
    label = {names.NETWORK_LABEL_PREFIX + names.label_value(network.sharedName): "true"}
    peer = networking.NetworkPolicyPeer(podSelector=selecting(label))
    members = selecting({**compilation.layout.pod_labels, **label})
    spec = networking.NetworkPolicySpec(podSelector=members, policyTypes=["Ingress"])
    getattr(spec.ingress.add(), "from").append(peer)
    name = names.object_name(compilation.spec.name, "network", network.name)
    compilation.add(f"networks.{network.name}", name, networking.NetworkPolicy(spec=spec))
    return peer
