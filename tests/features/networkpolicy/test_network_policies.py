"""Tests for the defaulting, validation, warnings and data format of NetworkPolicies.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.identity import Identity
from holdfast.api.networking.v1 import networking_pb2 as networking
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.network_policy import (
    DOMAINS_ANNOTATION,
    RESOURCE,
    DomainRule,
    domain_rules,
)
from holdfast.api.objects.rules import network_policies
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.support.registry import RegistryLab

ADMIN = Identity("admin", ("system:masters",))


def policy(domains: str = "", **spec: Any) -> networking.NetworkPolicy:
    """Return a policy with this spec. `domains` is the value of its egress domains annotation."""
    annotations = {DOMAINS_ANNOTATION: domains} if domains else {}
    metadata = {"name": "rules", "namespace": "default", "annotations": annotations}
    message, causes = codec.from_json(
        networking.NetworkPolicy, {"metadata": metadata, "spec": spec}
    )
    assert not causes
    return message


def port(**fields: Any) -> networking.NetworkPolicy:
    """Return a policy whose only ingress rule has one port with these fields."""
    return policy(ingress=[{"ports": [fields]}])


def block(cidr: str, *exceptions: str, **peer: Any) -> networking.NetworkPolicy:
    """Return a policy whose only egress peer has this ipBlock and the further fields in `peer`."""
    return policy(egress=[{"to": [{"ipBlock": {"cidr": cidr, "except": [*exceptions]}, **peer}]}])


def domains(text: str) -> networking.NetworkPolicy:
    """Return an egress policy whose egress domains annotation is `text`."""
    return policy(text, policyTypes=["Egress"])


@pytest.mark.parametrize(
    ("invalid", "expected"),
    [
        (port(protocol="ICMP"), 'ports[0].protocol: Unsupported value: "ICMP": supported values'),
        (port(port=0), "ports[0].port: Invalid value: 0: must be between 1 and 65535"),
        (port(port="80"), 'port: Invalid value: "80": must contain at least one letter'),
        (port(port=90, endPort=80), "endPort: Invalid value: 90: must be greater than or equal"),
        (port(port=90, endPort=70000), "endPort: Invalid value: 70000: must be between"),
        (port(port="http", endPort=80), "may not be specified when `port` is non-numeric"),
        (port(endPort=80), "may not be specified when `port` is not specified"),
        (policy(ingress=[{"from": [{}]}]), "spec.ingress[0].from[0]: Required value: must specify"),
        (block("10.0.0.0/8", podSelector={}), "to[0]: Forbidden: may not specify both ipBlock"),
        (block(""), "spec.egress[0].to[0].ipBlock.cidr: Required value"),
        (block("10.0.0.1"), "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)"),
        (block("10.0.0.0/255.0.0.0"), "must be a valid CIDR value"),
        (block("fe80::%eth0/64"), "must be a valid CIDR value"),
        (block("010.0.0.0/8"), "must not have leading 0s in IP or prefix length"),
        (block("10.0.0.0/08"), "must not have leading 0s in IP or prefix length"),
        (block("10.0.0.1/8"), "must not have bits set beyond the prefix length"),
        (block("::ffff:10.0.0.0/104"), "must not have an IPv4-mapped IPv6 address"),
        (block("10.0.0.0/8", "10.0.0.0/8"), "must be a strict subset of `cidr`"),
        (block("0.0.0.0/0", "::/64"), 'except[0]: Invalid value: "::/64": must be a strict subset'),
        (policy(policyTypes=["Both"]), 'spec.policyTypes[0]: Unsupported value: "Both"'),
        (policy(policyTypes=["Egress"] * 3), "may not specify more than two policyTypes"),
        (policy(podSelector={"matchLabels": {"a b": ""}}), "spec.podSelector.matchLabels: Invalid"),
        (policy("example.com"), 'requires "Egress" in spec.policyTypes'),
        (domains("https://example.com"), "must be a DNS name with an optional port"),
        (domains("*"), "may begin with '*.'"),
        (domains("a.*.com"), "may begin with '*.'"),
        (domains("10.0.0.1:80"), "use an ipBlock"),
        (domains("example.com:0"), "the port must be between 1 and 65535"),
        (domains("example.com:9-8"), "must not be less than the first"),
        (domains("example.com:80/HTTP"), "must be TCP, UDP or SCTP"),
        (domains("example.com " * 101), "Too many: 101: must have at most 100 items"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_invalid_policy_has_one_error(invalid: networking.NetworkPolicy, expected: str) -> None:
    errors = FieldErrors()
    network_policies.default(invalid)
    network_policies.validate(invalid, errors)
    assert len(errors) == 1
    assert expected in str(errors[0])


def test_domain_entries_are_normalized() -> None:
    assert domain_rules(domains("Example.COM., example.com\n*.a.org:443,b.org:1-9/udp")) == [
        DomainRule("example.com"),
        DomainRule("*.a.org", "TCP", 443),
        DomainRule("b.org", "UDP", 1, 9),
    ]


@pytest.mark.parametrize(
    ("accepted", "expected"),
    [
        (block("10.96.0.10/32"), []),
        (block("2001:0db8::/32"), []),
        (block("10.96.0.1/32"), ["only Service addresses"]),
        (block("10.0.0.0/8", "10.0.0.0/9", "10.128.0.0/9"), ["matches nothing"]),
        (policy(egress=[{}], policyTypes=["Ingress"]), ["spec.egress: ignored"]),
        (domains("db.shop.svc.cluster.local"), ["names a Service"]),
    ],
)
def test_rules_that_cannot_match_get_a_warning(
    accepted: networking.NetworkPolicy, expected: list[str]
) -> None:
    errors = FieldErrors()
    network_policies.validate(accepted, errors)
    assert not errors
    accepted.spec.policyTypes[:] = accepted.spec.policyTypes or ["Egress"]
    warnings = network_policies.warnings(accepted, ["10.96.0.0/16"], "10.96.0.10")
    assert all(part in warning for part, warning in zip(expected, warnings, strict=True))


async def test_update_of_the_spec_raises_the_generation_and_warns(env: RegistryLab) -> None:
    stored = (await env.create(RESOURCE, policy(egress=[{"ports": [{"port": 53}]}]))).message
    assert list(stored.spec.policyTypes) == ["Ingress", "Egress"]
    assert (stored.metadata.generation, stored.spec.egress[0].ports[0].protocol) == (1, "TCP")
    annotated = await env.update(
        RESOURCE, policy("example.com", egress=[{"ports": [{"port": 53}]}])
    )
    assert annotated.message.metadata.generation == 1
    ignored = policy(egress=[{}], policyTypes=["Ingress"])
    intent = Intent(IntentVerb.UPDATE, RESOURCE, "default", "rules", ignored)
    (result,) = await env.registry.commit([intent], ADMIN)
    assert not isinstance(result, ApiError)
    assert result.warnings == ('spec.egress: ignored, because spec.policyTypes lacks "Egress"',)
    assert env.cache.list(RESOURCE)[0].message.metadata.generation == 2
