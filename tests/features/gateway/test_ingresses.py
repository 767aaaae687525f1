"""Tests for the default IngressClass and for the validation of Ingresses.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache.
"""

from __future__ import annotations

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.gateway.ingress.classes import DEFAULT_CLASS
from holdfast.api.meta.v1 import meta_pb2 as meta
from holdfast.api.networking.v1 import networking_pb2 as networking
from tests.support.registry import RegistryLab

CLASSES, INGRESSES = "ingressclasses.networking.k8s.io", "ingresses.networking.k8s.io"


def ingress(name: str) -> networking.Ingress:
    message = networking.Ingress(metadata=meta.ObjectMeta(name=name, namespace="default"))
    backend = message.spec.defaultBackend.service
    backend.name, backend.port.number = "web", 80
    return message


async def test_ingress_without_a_class_gets_the_default(env: RegistryLab) -> None:
    assert not (await env.create(INGRESSES, ingress("before"))).message.spec.ingressClassName
    for name, default in (("other", "false"), ("usual", "true")):
        ingress_class = networking.IngressClass(metadata=meta.ObjectMeta(name=name))
        ingress_class.metadata.annotations[DEFAULT_CLASS] = default
        ingress_class.spec.controller = "example.com/controller"
        await env.create(CLASSES, ingress_class)
    assert (await env.create(INGRESSES, ingress("a"))).message.spec.ingressClassName == "usual"
    with_class = ingress("b")
    with_class.spec.ingressClassName = "other"
    assert (await env.create(INGRESSES, with_class)).message.spec.ingressClassName == "other"


async def test_paths_and_hosts_are_checked(env: RegistryLab) -> None:
    invalid = ingress("c")
    rule = invalid.spec.rules.add(host="*.*.example.com")
    path = rule.ingressRuleValue.http.paths.add(path="a//b", pathType="Prefix")
    path.backend.service.name = "web"
    with pytest.raises(ApiError) as excinfo:
        await env.create(INGRESSES, invalid)
    assert [cause.field for cause in excinfo.value.causes] == [
        "spec.rules[0].host",
        "spec.rules[0].http.paths[0].path",
        "spec.rules[0].http.paths[0].path",
        "spec.rules[0].http.paths[0].backend",
    ]
