"""Defaulting, validation and warnings for NetworkPolicies.

The errors are those of Kubernetes' pkg/apis/networking/validation, with strict CIDR validation.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import TYPE_CHECKING

from holdfast.api.messages import set_defaults
from holdfast.api.objects import baseline_policies, intorstring, labels, network_policy
from holdfast.api.objects.network_policy import DOMAINS_ANNOTATION, EGRESS, INGRESS
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.networking.v1 import networking_pb2 as networking
    from holdfast.api.objects.field_errors import FieldErrors

_ANNOTATION_PATH = f"metadata.annotations[{DOMAINS_ANNOTATION}]"
_CIDR = re.compile(r"[0-9a-fA-F.:]+/[0-9]+")
"""Excludes netmasks and zones, which Python accepts and Go does not."""
_LEADING_ZEROS = re.compile(r"(?<![^./])0+(?=[0-9]+([./]|$))")
_SERVICE_NAME = re.compile(r"\.svc(\.cluster\.local)?$")


def default(policy: networking.NetworkPolicy) -> None:
    """Default each port's protocol to TCP, and `policyTypes` to Ingress.

    If the policy has egress rules, the default `policyTypes` include Egress too.
    """
    spec = policy.spec
    if not spec.policyTypes:
        spec.policyTypes.extend((INGRESS, EGRESS) if spec.egress else (INGRESS,))
    for rule in network_policy.written_rules(policy):
        for port in rule.ports:
            set_defaults(port, protocol="TCP")


def validate(policy: networking.NetworkPolicy, errors: FieldErrors) -> None:
    """Validate a NetworkPolicy's spec, its egress rules by DNS name and its tier."""
    spec = policy.spec
    labels.validate_selector(spec.podSelector, "spec.podSelector", errors)
    for rule in network_policy.written_rules(policy):
        for index, port in enumerate(rule.ports):
            _validate_port(port, f"{rule.path}.ports[{index}]", errors)
        for index, peer in enumerate(rule.peers):
            _validate_peer(peer, rule.peer_path(index), errors)
    if len(spec.policyTypes) > 2:
        detail = "may not specify more than two policyTypes"
        errors.invalid("spec.policyTypes", list(spec.policyTypes), detail)
    else:
        for index, policy_type in enumerate(spec.policyTypes):
            errors.among(f"spec.policyTypes[{index}]", policy_type, (INGRESS, EGRESS))
    _validate_domains(policy, errors)
    baseline_policies.validate(policy, errors)


def _validate_port(port: networking.NetworkPolicyPort, path: str, errors: FieldErrors) -> None:
    if port.HasField("protocol") and port.protocol not in network_policy.PROTOCOLS:
        errors.unsupported(f"{path}.protocol", port.protocol, network_policy.PROTOCOLS)
    has_end, end_path = port.HasField("endPort"), f"{path}.endPort"
    if not port.HasField("port"):
        if has_end:
            detail = "may not be specified when `port` is not specified"
            errors.invalid(end_path, port.endPort, detail)
    elif intorstring.is_text(port.port):
        if has_end:
            detail = "may not be specified when `port` is non-numeric"
            errors.invalid(end_path, port.endPort, detail)
        errors.rule(f"{path}.port", port.port.strVal, names.port_name(port.port.strVal))
    else:
        number = port.port.intVal
        errors.rule(f"{path}.port", number, names.port(number))
        if has_end and port.endPort < number:
            errors.invalid(end_path, number, "must be greater than or equal to `port`")
        if has_end and (problem := names.port(port.endPort)):
            errors.invalid(end_path, port.endPort, problem)


def _validate_peer(peer: networking.NetworkPolicyPeer, path: str, errors: FieldErrors) -> None:
    if peer.HasField("podSelector"):
        labels.validate_selector(peer.podSelector, f"{path}.podSelector", errors)
    if peer.HasField("namespaceSelector"):
        labels.validate_selector(peer.namespaceSelector, f"{path}.namespaceSelector", errors)
    has_selector = peer.HasField("podSelector") or peer.HasField("namespaceSelector")
    if peer.HasField("ipBlock"):
        _validate_ip_block(peer.ipBlock, f"{path}.ipBlock", errors)
        if has_selector:
            errors.forbidden(path, "may not specify both ipBlock and another peer")
    elif not has_selector:
        errors.required(path, "must specify a peer")


def _validate_ip_block(ip_block: networking.IPBlock, path: str, errors: FieldErrors) -> None:
    if not ip_block.cidr:
        errors.required(f"{path}.cidr")
        return
    block = _parse_cidr(ip_block.cidr, f"{path}.cidr", errors)
    if block is None:
        return
    for index, text in enumerate(getattr(ip_block, "except")):
        except_path = f"{path}.except[{index}]"
        gap = _parse_cidr(text, except_path, errors)
        if gap and (gap.network_address not in block or gap.prefixlen <= block.prefixlen):
            errors.invalid(except_path, text, "must be a strict subset of `cidr`")


def _parse_cidr(text: str, path: str, errors: FieldErrors) -> IPv4Network | IPv6Network | None:
    """Report an invalid or ambiguous CIDR. Return its network, or None if it cannot be parsed."""
    plain = _LEADING_ZEROS.sub("", text) if _CIDR.fullmatch(text) else ""
    try:
        network = ip_network(plain, strict=False)
    except ValueError:
        errors.invalid(path, text, names.cidr(""))
        return None
    address = ip_address(plain.partition("/")[0])
    if plain != text:
        errors.invalid(path, text, "must not have leading 0s in IP or prefix length")
    elif getattr(address, "ipv4_mapped", None) is not None:
        errors.invalid(path, text, "must not have an IPv4-mapped IPv6 address")
    elif address != network.network_address:
        errors.invalid(path, text, "must not have bits set beyond the prefix length")
    return network


def _validate_domains(policy: networking.NetworkPolicy, errors: FieldErrors) -> None:
    entries = network_policy.domain_entries(policy)
    if len(entries) > network_policy.DOMAINS_MAX:
        errors.too_many(_ANNOTATION_PATH, len(entries), network_policy.DOMAINS_MAX)
        return
    if entries and EGRESS not in policy.spec.policyTypes:
        errors.forbidden(_ANNOTATION_PATH, 'requires "Egress" in spec.policyTypes')
    for entry in entries:
        try:
            network_policy.parse_domain_rule(entry)
        except ValueError as error:
            errors.invalid(_ANNOTATION_PATH, entry, str(error))


def warnings(
    policy: networking.NetworkPolicy, service_cidrs: Sequence[str], dns_address: str
) -> Iterator[str]:
    """Yield a warning for each part of a valid policy that can never allow a connection."""
    spec = policy.spec
    for direction, rules in ((INGRESS, spec.ingress), (EGRESS, spec.egress)):
        if rules and direction not in spec.policyTypes:
            yield f'spec.{direction.lower()}: ignored, because spec.policyTypes lacks "{direction}"'
    service_ranges = [ip_network(cidr, strict=False) for cidr in service_cidrs]
    for rule in network_policy.written_rules(policy):
        for index, peer in enumerate(rule.peers):
            if peer.HasField("ipBlock") and (
                problem := _ip_block_problem(peer.ipBlock, service_ranges, dns_address)
            ):
                yield f"{rule.peer_path(index)}.ipBlock: {problem}"
    for domain in network_policy.domain_rules(policy):
        if _SERVICE_NAME.search(domain.name):
            yield f"{_ANNOTATION_PATH}: {domain.name} names a Service; select its pods instead"


def _ip_block_problem(
    ip_block: networking.IPBlock,
    service_ranges: Sequence[IPv4Network | IPv6Network],
    dns_address: str,
) -> str:
    if not network_policy.allowed_ranges(ip_block):
        return "its exceptions cover the whole range, so it matches nothing"
    block = ip_network(ip_block.cidr)
    has_dns = dns_address and ip_address(dns_address) in block
    if not has_dns and any(
        block[0] in services and block[-1] in services for services in service_ranges
    ):
        return (
            f"{block} has only Service addresses, which are translated before policies apply; "
            "allow the Service's endpoints instead"
        )
    return ""
