"""Defaulting and validation of Services, after Kubernetes' defaults.go and ValidateService.

The registry chooses the IP families and allocates cluster IPs and node ports after defaulting, and
keeps those that are already set.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` and `errors.name` report that result as a field error; `errors.name` also requires the
value to be set.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api.objects import dns_service, intorstring, labels, stable_addresses, topology
from holdfast.api.objects.external_ips import is_externally_accessible
from holdfast.api.objects.rules.endpoints import validate_ip
from holdfast.api.values import names
from holdfast.api.values.network_defaults import NODE_PORT_MAX, NODE_PORT_MIN
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors

TYPES = ("ClusterIP", "ExternalName", "LoadBalancer", "NodePort")
PROTOCOLS = ("SCTP", "TCP", "UDP")
AFFINITIES = ("ClientIP", "None")
POLICIES = ("Cluster", "Local")
"""The values of `externalTrafficPolicy` and `internalTrafficPolicy`."""
INGRESS_MODES = ("Proxy", "VIP")
"""The values of a load balancer ingress's `ipMode`."""
HEADLESS = "None"
SINGLE_STACK = "SingleStack"
PREFER_DUAL_STACK = "PreferDualStack"
REQUIRE_DUAL_STACK = "RequireDualStack"
FAMILY_POLICIES = (PREFER_DUAL_STACK, REQUIRE_DUAL_STACK, SINGLE_STACK)
AFFINITY_TIMEOUT_S = 10800
AFFINITY_TIMEOUT_S_MAX = 86400

_EXTERNAL = ("NodePort", "LoadBalancer")  # the types that are reachable from outside the cluster


def default(service: core.Service) -> None:
    """Fill in a Service's defaults: ClusterIP, TCP, targetPort = port, Cluster policies."""
    spec = service.spec
    if not spec.type:
        spec.type = "ClusterIP"
    if not spec.sessionAffinity:
        spec.sessionAffinity = "None"
    if spec.sessionAffinity == "ClientIP":
        client_ip_config = spec.sessionAffinityConfig.clientIP
        if not client_ip_config.HasField("timeoutSeconds"):
            client_ip_config.timeoutSeconds = AFFINITY_TIMEOUT_S
    else:
        spec.ClearField("sessionAffinityConfig")
    for port in spec.ports:
        if not port.protocol:
            port.protocol = "TCP"
        target = port.targetPort
        if not target.strVal and not target.intVal:
            intorstring.set_number(target, port.port)
    if is_externally_accessible(service):
        spec.externalTrafficPolicy = spec.externalTrafficPolicy or "Cluster"
    elif spec.externalTrafficPolicy == "Cluster":
        spec.ClearField("externalTrafficPolicy")  # left over from a previous type
    if spec.type == "LoadBalancer" and not spec.HasField("allocateLoadBalancerNodePorts"):
        spec.allocateLoadBalancerNodePorts = True
    if spec.type != "ExternalName":
        _default_addressing(spec)


def _default_addressing(spec: core.ServiceSpec) -> None:
    if not spec.HasField("internalTrafficPolicy"):
        spec.internalTrafficPolicy = "Cluster"
    if spec.clusterIP and not spec.clusterIPs:
        spec.clusterIPs.append(spec.clusterIP)


def validate(service: core.Service, errors: FieldErrors) -> None:
    """Validate a Service's spec."""
    spec = service.spec
    errors.one_of("spec.type", spec.type, TYPES)
    if spec.type == "ExternalName":
        _external_name(spec, errors)
    elif not spec.ports and spec.clusterIP != HEADLESS:
        errors.required("spec.ports")
    _ports(spec.ports, spec, errors)
    if spec.selector:
        labels.validate(spec.selector, "spec.selector", errors)
    errors.one_of("spec.sessionAffinity", spec.sessionAffinity, AFFINITIES)
    timeout_s = spec.sessionAffinityConfig.clientIP.timeoutSeconds
    if spec.sessionAffinity == "ClientIP" and not 0 < timeout_s <= AFFINITY_TIMEOUT_S_MAX:
        detail = f"must be greater than 0 and less than {AFFINITY_TIMEOUT_S_MAX}"
        errors.invalid("spec.sessionAffinityConfig.clientIP.timeoutSeconds", timeout_s, detail)
    for field in ("internalTrafficPolicy", "externalTrafficPolicy"):
        if value := getattr(spec, field):
            errors.one_of(f"spec.{field}", value, POLICIES)
    if spec.externalTrafficPolicy and not is_externally_accessible(service):
        detail = "may only be set for externally-accessible services"
        errors.invalid("spec.externalTrafficPolicy", spec.externalTrafficPolicy, detail)
    if spec.healthCheckNodePort and not needs_health_check(service):
        detail = (
            "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'"
        )
        errors.invalid("spec.healthCheckNodePort", spec.healthCheckNodePort, detail)
    for index, address in enumerate(spec.externalIPs):
        validate_ip(address, f"spec.externalIPs[{index}]", errors)
    _topology(service, errors)
    _load_balancer(spec, errors)
    _cluster_ip(spec, errors)
    dns_service.validate(service, errors)
    stable_addresses.validate(service, errors)


def _topology(service: core.Service, errors: FieldErrors) -> None:
    distribution, supported = service.spec.trafficDistribution, topology.TRAFFIC_DISTRIBUTIONS
    if service.spec.HasField("trafficDistribution") and distribution not in supported:
        errors.unsupported("spec.trafficDistribution", distribution, supported)
    annotations, deprecated = service.metadata.annotations, topology.DEPRECATED_MODE_ANNOTATION
    mode = annotations.get(topology.MODE_ANNOTATION)
    if mode is not None and annotations.get(deprecated, mode) != mode:
        detail = f"must match annotations[{deprecated}] when both are specified"
        errors.invalid(f"metadata.annotations[{topology.MODE_ANNOTATION}]", mode, detail)


def validate_update(old: core.Service, new: core.Service, errors: FieldErrors) -> None:
    """Reject changes to a Service's cluster IPs, load balancer class and health check node port.

    The primary cluster IP may change only when the type changes to or from ExternalName. A
    secondary one may be added or removed, but not replaced.
    """
    before, after = old.spec, new.spec
    if before.type == after.type == "LoadBalancer" and (
        before.loadBalancerClass != after.loadBalancerClass
    ):
        errors.invalid("spec.loadBalancerClass", after.loadBalancerClass, "may not change once set")
    both_need_check = needs_health_check(old) and needs_health_check(new)
    if both_need_check and before.healthCheckNodePort != after.healthCheckNodePort:
        errors.forbidden("spec.healthCheckNodePort", "field is immutable")
    if "ExternalName" in (before.type, after.type):
        return
    if before.clusterIP and after.clusterIP != before.clusterIP:
        errors.invalid("spec.clusterIP", after.clusterIP, "may not change once set")
    elif before.clusterIPs[1:] and after.clusterIPs[1:] not in ([], before.clusterIPs[1:]):
        errors.invalid("spec.clusterIPs[1]", list(after.clusterIPs), "may not change once set")


def _external_name(spec: core.ServiceSpec, errors: FieldErrors) -> None:
    name = spec.externalName.removesuffix(".")
    errors.name("spec.externalName", spec.externalName, names.subdomain(name) if name else "")
    if spec.clusterIP and spec.clusterIP != HEADLESS:
        detail = "may not be set when `type` is 'ExternalName'"
        errors.forbidden("spec.clusterIP", detail)
    for field in ("ipFamilies", "ipFamilyPolicy"):
        if getattr(spec, field):
            errors.forbidden(f"spec.{field}", "may not be set for ExternalName services")


def needs_health_check(service: core.Service) -> bool:
    """Return whether load balancers must probe `healthCheckNodePort` for a node's endpoints."""
    spec = service.spec
    return spec.type == "LoadBalancer" and spec.externalTrafficPolicy == "Local"


def _load_balancer(spec: core.ServiceSpec, errors: FieldErrors) -> None:
    if spec.type != "LoadBalancer":
        for field, present in (
            ("allocateLoadBalancerNodePorts", spec.HasField("allocateLoadBalancerNodePorts")),
            ("loadBalancerClass", spec.HasField("loadBalancerClass")),
            ("loadBalancerSourceRanges", len(spec.loadBalancerSourceRanges) > 0),
        ):
            if present:
                errors.forbidden(f"spec.{field}", "may only be used when `type` is 'LoadBalancer'")
        return
    if spec.HasField("loadBalancerClass"):
        value = spec.loadBalancerClass
        errors.rule("spec.loadBalancerClass", value, names.qualified(value))
    for index, text in enumerate(spec.loadBalancerSourceRanges):
        # Kubernetes allows spaces around a range.
        errors.rule(f"spec.loadBalancerSourceRanges[{index}]", text, names.cidr(text.strip()))


def validate_status(service: core.Service, errors: FieldErrors) -> None:
    """Validate the ingress addresses that a load balancer provider wrote to the status."""
    ingress = service.status.loadBalancer.ingress
    if ingress and service.spec.type != "LoadBalancer":
        detail = "may only be used when `spec.type` is 'LoadBalancer'"
        errors.forbidden("status.loadBalancer.ingress", detail)
        return
    for index, item in enumerate(ingress):
        path = f"status.loadBalancer.ingress[{index}]"
        if item.ip:
            errors.rule(f"{path}.ip", item.ip, names.ip(item.ip))
            errors.one_of(f"{path}.ipMode", item.ipMode, INGRESS_MODES)
        elif item.HasField("ipMode"):
            errors.forbidden(f"{path}.ipMode", "may not be specified when `ip` is not set")
        if item.hostname:
            errors.rule(f"{path}.hostname", item.hostname, names.subdomain(item.hostname))


def default_status(service: core.Service) -> None:
    """Default the `ipMode` of each load balancer address to VIP."""
    for item in service.status.loadBalancer.ingress:
        if item.ip and not item.HasField("ipMode"):
            item.ipMode = "VIP"


def _cluster_ip(spec: core.ServiceSpec, errors: FieldErrors) -> None:
    address = spec.clusterIP
    if address == HEADLESS and spec.type in _EXTERNAL:
        detail = "may not be set to 'None' for NodePort and LoadBalancer services"
        errors.invalid("spec.clusterIP", address, detail)
    if spec.type != "ExternalName":
        validate_cluster_ips(spec, errors)


def validate_cluster_ips(spec: core.ServiceSpec, errors: FieldErrors) -> None:
    """Validate the cluster IPs, IP families and family policy, regardless of the Service CIDRs."""
    for index, family in enumerate(spec.ipFamilies):
        if family not in ip_families.FAMILIES:
            errors.unsupported(f"spec.ipFamilies[{index}]", family, ip_families.FAMILIES)
        elif family in spec.ipFamilies[: min(index, 2)]:
            errors.duplicate(f"spec.ipFamilies[{index}]", family)
    if spec.HasField("ipFamilyPolicy") and spec.ipFamilyPolicy not in FAMILY_POLICIES:
        errors.unsupported("spec.ipFamilyPolicy", spec.ipFamilyPolicy, FAMILY_POLICIES)
    addresses = list(spec.clusterIPs)
    if not addresses:
        return
    if not spec.clusterIP:
        detail = "must be empty when `clusterIP` is not specified"
        errors.invalid("spec.clusterIPs", addresses, detail)
    elif addresses[0] != spec.clusterIP:
        errors.invalid("spec.clusterIPs[0]", addresses[0], "first value must match `clusterIP`")
    elif len(addresses) > 2:
        errors.invalid("spec.clusterIPs", addresses, "may only hold up to 2 values")
    elif addresses[0] != HEADLESS:
        _addresses_match_families(addresses, list(spec.ipFamilies), errors)
    elif len(addresses) > 1:
        errors.invalid("spec.clusterIPs", addresses, "'None' must be the first and only value")


def cluster_ip_path(index: int) -> str:
    """Return the field under which errors about a Service's first or second IP are reported."""
    return f"spec.clusterIPs[{index}]" if index else "spec.clusterIP"


def _addresses_match_families(
    addresses: list[str], families: list[str], errors: FieldErrors
) -> None:
    for index, address in enumerate(addresses):
        if problem := names.unmapped_ip(address):
            errors.invalid(cluster_ip_path(index), address, problem)
            return
    actual = list(map(ip_families.family_of, addresses))
    if len(set(actual)) < len(actual):
        detail = "may specify no more than one IP for each IP family"
        errors.invalid("spec.clusterIPs", addresses, detail)
    for index, (family, expected) in enumerate(zip(actual, families, strict=False)):
        if expected == ip_families.other(family):
            detail = f"expected an {expected} value as indicated by `ipFamilies[{index}]`"
            errors.invalid(f"spec.clusterIPs[{index}]", addresses[index], detail)


def _ports(ports: Iterable[core.ServicePort], spec: core.ServiceSpec, errors: FieldErrors) -> None:
    is_multi_port = len(spec.ports) > 1
    seen: set[tuple[str, object]] = set()

    def check_unique(port_key: tuple[str, object], path: str, value: object) -> None:
        if port_key in seen:
            errors.duplicate(path, value)
        seen.add(port_key)

    for index, port in enumerate(ports):
        port_path = f"spec.ports[{index}]"
        if port.name:
            errors.rule(f"{port_path}.name", port.name, names.label(port.name))
            check_unique(("name", port.name), f"{port_path}.name", port.name)
        elif is_multi_port:
            errors.required(f"{port_path}.name")
        errors.rule(f"{port_path}.port", port.port, names.port(port.port))
        check_unique((port.protocol, port.port), port_path, f"{port.port}/{port.protocol}")
        errors.one_of(f"{port_path}.protocol", port.protocol, PROTOCOLS)
        _target(port, f"{port_path}.targetPort", errors)
        if port.nodePort:
            _node_port(port, spec.type, f"{port_path}.nodePort", errors)
            check_unique(
                ("node " + port.protocol, port.nodePort), f"{port_path}.nodePort", port.nodePort
            )


def _target(port: core.ServicePort, path: str, errors: FieldErrors) -> None:
    target = port.targetPort
    if intorstring.is_text(target):
        errors.name(path, target.strVal, names.port_name(target.strVal) if target.strVal else "")
    elif problem := names.port(target.intVal):
        errors.invalid(path, target.intVal, problem)


def _node_port(port: core.ServicePort, service_type: str, path: str, errors: FieldErrors) -> None:
    if service_type not in TYPES:
        return  # the invalid type has already been reported
    if service_type not in _EXTERNAL:
        errors.forbidden(path, f"may not be used when `type` is '{service_type}'")
    elif not NODE_PORT_MIN <= port.nodePort <= NODE_PORT_MAX:
        detail = (
            "provided port is not in the valid range. The range of valid ports is "
            f"{NODE_PORT_MIN}-{NODE_PORT_MAX}"
        )
        errors.invalid(path, port.nodePort, detail)
