"""Resolves the two ends of `holdfast why connection` to pods, addresses and ports.

A workload stands for its pods, or for its template while it has none. A Service stands for its
endpoints at their target ports. Addresses and DNS names are traced to the Services and pods that
have them, as far as the caller may read those. No name is looked up outside the cluster.

A check from `api.values.names`, such as `names.ip`, returns the violated rule, or "" for a valid
value. So `not names.ip(text)` means that the text is an IP address.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from ipaddress import ip_address
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import kinds
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason, not_found
from holdfast.api.features.networkpolicy import connectivity
from holdfast.api.features.networkpolicy.connectivity import ConnectionEnd
from holdfast.api.objects import intorstring, network_policy, readiness, stable_addresses
from holdfast.api.values import names
from holdfast.control.cache.indexes import SERVICE
from holdfast.control.features.networkpolicy import health as network_policies
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import services
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.timeslice import Slices, collect
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.api.rpc.v1 import planning_pb2 as wire
    from holdfast.control.cache import CacheEntry

MEMBERS_MAX = 50
"""The most pods or endpoints that are examined at each end."""
ALIASES_MAX = 5
"""The most ExternalName Services that are followed."""
_CLUSTER_SUFFIX = re.compile(r"\.svc(\.cluster\.local)?$")


class TargetMember(NamedTuple):
    """One pod or address that an end of the connection stands for."""

    display_name: str
    end: ConnectionEnd
    pod: core.Pod | None = None
    port: int = 0
    """For a destination, the port on which the connection arrives."""


@dataclass(slots=True)
class ResolvedTarget:
    """What one end of the connection stands for."""

    members: list[TargetMember] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    """Sentences on how the members were found."""
    diagnosis: Diagnosis = field(default_factory=Diagnosis)
    """The problems of a Service."""
    fails: bool = False
    """Whether the connection fails regardless of policies."""
    is_incomplete: bool = False
    """Whether a part was not examined, because the caller may not read it."""
    needs_dns: bool = False
    """Whether a client must resolve a name first."""
    ip_version: int | None = None
    """The IP version of the cluster IP that names a Service, or None if a name does."""


class TargetResolver:
    """Resolves the ends of one request. Its methods raise ApiError for an unusable end."""

    def __init__(
        self, context: DiagnosisContext, request: wire.ConnectionRequest, dns_address: str
    ) -> None:
        self._context = context
        self._request = request
        self._dns_address = dns_address
        self._slices = Slices()

    async def source(self) -> ResolvedTarget:
        """Resolve the source: a pod, a workload, an address or the gateway.

        A bare name is a pod's. "gateway" means the gateway unless a pod has that name.
        """
        party, target = self._request.source, ResolvedTarget()
        if not party.resource and not names.ip(party.name):
            await self._add_addresses({party.name: 0}, target)
        elif (party.resource, party.name) == ("", "gateway") and not self._context.get(
            "pods", party.namespace, party.name
        ):
            ends = network_policies.gateway_ends(self._context, 4)
            ends = ends or network_policies.gateway_ends(self._context, 6)
            if not ends:
                raise _bad_request("the cluster has no gateway node")
            target.members += [TargetMember("the gateway", end) for end in ends]
        elif party.resource in ("", "pods", *workloads.OWNERS):
            entry = self._get(party.resource or "pods", party.namespace, party.name)
            await self._add_pods(entry, target)
        else:
            raise _bad_request("the source must be a pod, a workload or an address")
        return target

    async def destination(self) -> ResolvedTarget:
        """Resolve the destination: a pod, a workload, a Service, an address or a DNS name."""
        party, target = self._request.destination, ResolvedTarget()
        if party.resource == "services":
            target.needs_dns = True
            await self._add_service(party.namespace, party.name, target)
        elif party.resource in ("pods", *workloads.OWNERS):
            await self._add_pods(self._get(party.resource, party.namespace, party.name), target)
        elif party.resource:
            raise _bad_request(
                "the destination must be a pod, a workload, a Service, an address or a DNS name"
            )
        elif names.ip(party.name):
            target.needs_dns = True
            await self._add_name(party.name, party.namespace, target)
        elif str(ip_address(party.name)) == self._dns_address:
            target.members.append(self.cluster_dns()._replace(port=0))
        elif service := await self._service_at(str(ip_address(party.name))):
            target.ip_version = ip_address(party.name).version
            await self._add_service(service.key.namespace, service.key.name, target)
        else:
            await self._add_addresses({party.name: 0}, target)
        target.members = [
            member._replace(port=member.port or self._requested_port(member))
            for member in target.members
        ]
        return target

    def cluster_dns(self) -> TargetMember:
        """Return the cluster DNS as a destination."""
        end = network_policies.cluster_dns(self._context, self._dns_address)
        return TargetMember("the cluster DNS", end, port=network_policy.DNS_PORT)

    def _get(self, resource: str, namespace: str, name: str) -> CacheEntry:
        if not self._context.may_read(resource, namespace, name):
            message = f'you may not get {resource} "{name}" in the namespace "{namespace}"'
            raise ApiError(Reason.FORBIDDEN, message, resource, name)
        entry = self._context.get(resource, namespace, name)
        if entry is None:
            raise not_found(resource, name)
        return entry

    def _member(self, pod: core.Pod, port: int = 0, ip_version: int | None = None) -> TargetMember:
        meta = pod.metadata
        labels = network_policies.namespace_labels(self._context, meta.namespace)
        end = connectivity.pod_end(pod, labels, ip_version)
        return TargetMember(f"pod {meta.namespace}/{meta.name}", end, pod, port)

    async def _add_pods(self, entry: CacheEntry, target: ResolvedTarget) -> None:
        """Add a pod, or a workload's pods, or else a pod made from the workload's template."""
        if entry.key.resource == "pods":
            target.members.append(self._member(entry.message))
            return
        resource, namespace, name = entry.key
        pods: list[CacheEntry[core.Pod]] = []
        if self._context.may("list", "pods", namespace):
            owned = workloads.pods_of(self._context.cluster, entry)
            active = (pod if readiness.pod_active(pod.message) else None for pod in owned)
            pods = await collect(active, self._slices)
        target.members += [self._member(pod.message) for pod in _sample(pods, target)]
        if not pods:
            spec = entry.message.spec
            template = (spec.jobTemplate.spec if resource == workloads.CRON_JOBS else spec).template
            pod = core.Pod(metadata=template.metadata, spec=template.spec)
            pod.metadata.namespace, pod.metadata.name = namespace, name
            display_name = f"a new pod of {kinds.by_resource(resource).singular}/{name}"
            target.members.append(self._member(pod)._replace(display_name=display_name))

    async def _add_addresses(self, ports: dict[str, int], target: ResolvedTarget) -> None:
        """Add each address, or the pod that has it. `ports` maps addresses to ports or to 0."""
        wanted = {str(ip_address(text)): port for text, port in ports.items()}
        pods: dict[str, core.Pod] = {}
        for entry in self._context.list("pods"):
            await self._slices.pause()
            pods |= {text: entry.message for text in _addresses(entry.message) if text in wanted}
        for text, port in wanted.items():
            address = ip_address(text)
            target.members.append(
                self._member(pods[text], port, address.version)
                if text in pods
                else TargetMember(text, ConnectionEnd(address), port=port)
            )
        unknown = [text for text in wanted if text not in pods]
        if unknown and not self._context.may("list", "pods"):
            target.notes.append(
                "this assumes that nothing that you may not list has the address "
                f"{format_names(unknown)}"
            )

    async def _service_at(self, address: str) -> CacheEntry[core.Service] | None:
        holders = (
            entry if address in stable_addresses.service_ips(entry.message) else None
            for entry in self._context.list("services")
        )
        return next(iter(await collect(holders, self._slices)), None)

    async def _add_name(
        self, text: str, namespace: str, target: ResolvedTarget, aliases: int = 0
    ) -> None:
        """Add what a DNS name means to a pod in `namespace`: a Service, a pod or another host."""
        name = text.lower().removesuffix(".")
        if problem := names.search_domain(name):
            raise _bad_request(f'"{text[:80]}" is neither an address nor a DNS name: {problem}')
        short_name = _CLUSTER_SUFFIX.sub("", name)
        first, *rest = short_name.split(".")
        context, is_qualified = self._context, short_name != name
        if not rest or (
            len(rest) == 1 and (is_qualified or context.get("services", rest[0], first))
        ):
            await self._add_service(rest[0] if rest else namespace, first, target, aliases)
            return
        pod_namespace = rest[1] if len(rest) == 2 else namespace
        pod = context.get("pods", pod_namespace, first) if len(rest) <= 2 else None
        if is_qualified or (pod is not None and pod.message.spec.subdomain == rest[0]):
            await self._add_pods(self._get("pods", pod_namespace, first), target)
        else:
            target.members.append(TargetMember(name, ConnectionEnd(domain_name=name)))
            if len(rest) <= 2 and not context.may_read("services", rest[-1], first):
                target.notes.append(f"this assumes that {name} is outside the cluster")

    async def _add_service(
        self, namespace: str, name: str, target: ResolvedTarget, aliases: int = 0
    ) -> None:
        if (namespace, name) == (network_policy.DNS_NAMESPACE, "kube-dns"):
            target.needs_dns = False
            target.members.append(self.cluster_dns()._replace(port=0))
            return
        entry = self._get("services", namespace, name)
        spec: core.ServiceSpec = entry.message.spec
        if spec.type == "ExternalName":
            if aliases == ALIASES_MAX:
                raise _bad_request(f"the destination has more than {ALIASES_MAX} DNS aliases")
            target.notes.append(f"service/{name} is a DNS alias for {spec.externalName}")
            await self._add_name(spec.externalName, namespace, target, aliases + 1)
            return
        port = self._service_port(entry, target)
        if port is None:
            return
        listed = "pods" if spec.selector else services.SLICES
        if not self._context.may("list", listed, namespace):
            target.is_incomplete = True
            target.notes.append(
                f"the endpoints of service/{name} were not checked, because you may not list "
                f"{listed} in {namespace}"
            )
        elif spec.selector:
            await self._add_selected_pods(entry, port, target)
        else:
            await self._add_slice_endpoints(entry, port, target)
        if target.members:
            numbers = format_names(map(str, sorted({member.port for member in target.members})))
            endpoints = format_count(len(target.members), "endpoint")
            target.notes.append(f"service/{name} leads to port {numbers} of {endpoints}")

    def _service_port(self, entry: CacheEntry, target: ResolvedTarget) -> core.ServicePort | None:
        """Return the requested port of a Service, or else record that it has none."""
        spec: core.ServiceSpec = entry.message.spec
        text, protocol = self._request.port, self._request.protocol
        is_headless = spec.clusterIP == "None"
        if is_headless and text.isdecimal():  # clients connect to the pods without translation
            name = next((port.name for port in spec.ports if port.port == int(text)), "")
            return core.ServicePort(name=name, port=int(text), protocol=protocol)
        for port in spec.ports:
            if port.protocol == protocol and text in (port.name, str(port.port)):
                return port
        offered = format_names(f"{port.port}/{port.protocol}" for port in spec.ports) or "none"
        target.fails = True
        target.diagnosis.note("PortNotFound", f"it has no port {text}/{protocol}; it has {offered}")
        for port in spec.ports:
            if port.protocol == protocol and intorstring.to_text(port.targetPort) == text:
                target.diagnosis.suggest(f"connect to its port {port.port}, which leads to {text}")
        return None

    async def _add_selected_pods(
        self, entry: CacheEntry[core.Service], port: core.ServicePort, target: ResolvedTarget
    ) -> None:
        """Add a Service's ready pods. If there are none, add those that may become ready."""
        selected = await collect(services.selected_pods(self._context, entry), self._slices)
        if not selected:
            target.diagnosis = services.diagnose_configuration(self._context, entry, ())
            target.fails = True
            return
        publishes_all = entry.message.spec.publishNotReadyAddresses
        ready = [pod for pod in selected if readiness.pod_ready(pod.message)]
        # A stable address leads to pods that are not ready only while no pod is.
        if publishes_all and not (ready and stable_addresses.allocated(entry.message)):
            ready = selected
        if not ready:
            target.fails = True
            target.diagnosis.note(
                "NoReadyPods",
                f"it has no endpoints: no pod that it selects is ready (0 of {len(selected)})",
                "find out why its pods are not ready",
                f"holdfast why service/{entry.key.name} -n {entry.key.namespace}",
            )
        pods = [pod.message for pod in _sample(ready or selected, target)]
        if port.HasField("targetPort"):
            services.check_target_port(entry, port, pods, target.diagnosis)
        ip_version = target.ip_version or (
            6 if entry.message.spec.ipFamilies[:1] == ["IPv6"] else 4
        )
        for pod in pods:
            if intorstring.is_text(port.targetPort):
                number = _named_port(pod, port.targetPort.strVal, port.protocol)
            else:
                number = port.targetPort.intVal or port.port
            if number:
                target.members.append(self._member(pod, number, ip_version))
        target.fails |= not target.members

    async def _add_slice_endpoints(
        self, entry: CacheEntry[core.Service], port: core.ServicePort, target: ResolvedTarget
    ) -> None:
        """Add the ready endpoints of a Service without a selector."""
        _, namespace, name = entry.key
        is_headless = entry.message.spec.clusterIP == "None"
        ports: dict[str, int] = {}
        for slice_entry in self._context.by_index(services.SLICES, SERVICE, f"{namespace}/{name}"):
            endpoint_slice = slice_entry.message
            port_numbers = [
                offered.port for offered in endpoint_slice.ports if offered.name == port.name
            ]
            number = port.port if is_headless else next(iter(port_numbers), 0)
            for endpoint in endpoint_slice.endpoints:
                is_ready = endpoint.conditions.ready or not endpoint.conditions.HasField("ready")
                is_usable = number and is_ready and not names.ip(endpoint.addresses[0])
                if is_usable and len(ports) < MEMBERS_MAX:
                    ports[endpoint.addresses[0]] = number
        await self._add_addresses(ports, target)
        if not target.members:
            target.fails = True
            target.diagnosis.note(
                "NoEndpoints",
                "it has no selector, and no EndpointSlice gives it a ready endpoint for this port",
            )

    def _requested_port(self, member: TargetMember) -> int:
        text, protocol = self._request.port, self._request.protocol
        if text.isdecimal():
            return int(text)
        if member.pod is not None:
            number = _named_port(member.pod, text, protocol)
        else:
            ports = member.end.named_ports
            number = next((port[2] for port in ports if port[:2] == (text, protocol)), 0)
        if not number:
            raise _bad_request(f'{member.display_name} has no {protocol} port named "{text}"')
        return number


def _sample(pods: list[CacheEntry], target: ResolvedTarget) -> list[CacheEntry[core.Pod]]:
    if len(pods) > MEMBERS_MAX:
        target.notes.append(f"only {MEMBERS_MAX} of {len(pods)} pods were examined")
    return pods[:MEMBERS_MAX]


def _addresses(pod: core.Pod) -> list[str]:
    """Return the addresses that belong to a pod alone."""
    if pod.spec.hostNetwork or readiness.pod_finished(pod):
        return []
    return [pod.status.podIP, *(entry.ip for entry in pod.status.podIPs)]


def _named_port(pod: core.Pod, name: str, protocol: str) -> int:
    """Return the number of a pod's named port, or 0 if it has none."""
    for port in connectivity.container_ports(pod):
        if (port.name, port.protocol or "TCP") == (name, protocol):
            return port.containerPort
    return 0


def _bad_request(message: str) -> ApiError:
    return ApiError(Reason.BAD_REQUEST, message)
