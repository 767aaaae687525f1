"""Test that a container's environment variables are resolved as in Kubernetes."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.node.specs import environment
from holdfast.node.specs.environment import ContainerConfigError, EnvSources


def pod():
    """Return a new pod and its only container."""
    message = core.Pod()
    message.metadata.name, message.metadata.namespace, message.metadata.uid = "web", "shop", "u"
    message.metadata.labels["app"] = "web"
    message.spec.nodeName = "node-1"
    return message, message.spec.containers.add(name="main", image="i")


def config_map(**data):
    message = core.ConfigMap()
    for key, value in data.items():
        message.data[key] = value
    return message


def secret(**data):
    message = core.Secret()
    for key, value in data.items():
        message.data[key] = value
    return message


def test_values_refer_to_earlier_ones_and_escape():
    test_pod, container = pod()
    container.env.add(name="A", value="1")
    container.env.add(name="B", value="$(A)-$(C)-$$(A)")
    container.env.add(name="C", value="3")
    env = environment.resolve(test_pod, container, EnvSources())
    assert env == {"A": "1", "B": "1-$(C)-$(A)", "C": "3"}


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("metadata.name", "web"),
        ("metadata.namespace", "shop"),
        ("metadata.uid", "u"),
        ("metadata.labels['app']", "web"),
        ("metadata.annotations['none']", ""),
        ("spec.nodeName", "node-1"),
        ("status.podIP", "10.0.0.9"),
        ("status.hostIP", "192.0.2.1"),
    ],
)
def test_field_ref_resolves_pod_fields(path, value):
    test_pod, container = pod()
    container.env.add(name="A").valueFrom.fieldRef.fieldPath = path
    sources = EnvSources(pod_ip="10.0.0.9", host_ip="192.0.2.1")
    assert environment.resolve(test_pod, container, sources) == {"A": value}
    assert "none" not in test_pod.metadata.annotations


def test_an_unknown_field_is_named():
    test_pod, container = pod()
    container.env.add(name="A").valueFrom.fieldRef.fieldPath = "spec.colour"
    with pytest.raises(ContainerConfigError, match=r'fieldPath "spec\.colour" is not supported'):
        environment.resolve(test_pod, container, EnvSources())


def test_config_map_and_secret_keys():
    test_pod, container = pod()
    map_ref = container.env.add(name="A").valueFrom.configMapKeyRef
    map_ref.localObjectReference.name, map_ref.key = "cfg", "k"
    secret_ref = container.env.add(name="B").valueFrom.secretKeyRef
    secret_ref.localObjectReference.name, secret_ref.key = "sec", "p"
    sources = EnvSources(config_maps={"cfg": config_map(k="v")}, secrets={"sec": secret(p=b"w")})
    assert environment.resolve(test_pod, container, sources) == {"A": "v", "B": "w"}
    assert environment.referenced_objects(test_pod, container) == ({"cfg"}, {"sec"})


@pytest.mark.parametrize(
    ("env_sources", "message"),
    [
        (EnvSources(), 'configmap "cfg" not found'),
        (
            EnvSources(config_maps={"cfg": config_map(x="y")}),
            "couldn't find key k in ConfigMap shop/cfg",
        ),
    ],
)
def test_missing_reference_is_an_error_unless_optional(env_sources, message):
    test_pod, container = pod()
    key_ref = container.env.add(name="A").valueFrom.configMapKeyRef
    key_ref.localObjectReference.name, key_ref.key = "cfg", "k"
    with pytest.raises(ContainerConfigError) as excinfo:
        environment.resolve(test_pod, container, env_sources)
    assert str(excinfo.value) == message
    key_ref.optional = True
    assert environment.resolve(test_pod, container, env_sources) == {}


def test_env_from_comes_first_with_prefix():
    test_pod, container = pod()
    source = container.envFrom.add(prefix="P_")
    source.configMapRef.localObjectReference.name = "cfg"
    container.env.add(name="P_a", value="mine")
    sources = EnvSources(config_maps={"cfg": config_map(a="1", b="2")})
    assert environment.resolve(test_pod, container, sources) == {"P_a": "mine", "P_b": "2"}


def test_variable_names_need_not_be_shell_identifiers():
    test_pod, container = pod()
    container.envFrom.add(prefix="1: ").configMapRef.localObjectReference.name = "cfg"
    container.env.add(name="B", value="$(1: a) $(date +%s)")
    sources = EnvSources(config_maps={"cfg": config_map(a="1")})
    assert environment.resolve(test_pod, container, sources) == {"1: a": "1", "B": "1 $(date +%s)"}


def test_resource_fields_use_the_divisor_and_default_to_allocatable():
    test_pod, container = pod()
    container.resources.limits["cpu"].string = "1500m"
    cpu = container.env.add(name="CPU").valueFrom.resourceFieldRef
    cpu.resource = "limits.cpu"
    memory = container.env.add(name="MEM").valueFrom.resourceFieldRef
    memory.resource, memory.divisor.string = "limits.memory", "1Mi"
    sources = EnvSources(allocatable={"memory": "2048Ki"})
    assert environment.resolve(test_pod, container, sources) == {"CPU": "2", "MEM": "2"}


def test_service_links():
    test_pod, container = pod()
    services = []
    for namespace, name in (("shop", "my-db"), ("other", "x"), ("default", "kubernetes")):
        service = core.Service()
        service.metadata.namespace, service.metadata.name = namespace, name
        service.spec.clusterIP = "10.96.0.7"
        service.spec.ports.add(name="sql", port=5432, protocol="TCP")
        services.append(service)
    sources = EnvSources(services=tuple(services))
    env = environment.resolve(test_pod, container, sources)
    assert env["MY_DB_SERVICE_HOST"] == "10.96.0.7"
    assert env["MY_DB_SERVICE_PORT_SQL"] == "5432"
    assert env["MY_DB_PORT_5432_TCP_ADDR"] == "10.96.0.7"
    assert not any(name.startswith("X_") for name in env)
    test_pod.spec.enableServiceLinks = False
    env = environment.resolve(test_pod, container, sources)
    assert {name.partition("_")[0] for name in env} == {"KUBERNETES"}
    test_pod.spec.automountServiceAccountToken = False
    assert environment.resolve(test_pod, container, sources) == env
    test_pod.metadata.labels[COMPOSE_PROJECT] = "shop"
    assert environment.resolve(test_pod, container, sources) == {}
    test_pod.spec.automountServiceAccountToken = True
    assert environment.resolve(test_pod, container, sources) == env


def test_whole_objects_and_keys_may_be_missing_when_optional():
    test_pod, container = pod()
    key_ref = container.env.add(name="A").valueFrom.secretKeyRef
    key_ref.localObjectReference.name, key_ref.key, key_ref.optional = "none", "k", True
    for kind in ("configMapRef", "secretRef"):
        source = getattr(container.envFrom.add(), kind)
        source.localObjectReference.name, source.optional = "none", True
    assert environment.resolve(test_pod, container, EnvSources()) == {}
    container.envFrom[1].secretRef.optional = False
    with pytest.raises(ContainerConfigError, match='secret "none" not found'):
        environment.resolve(test_pod, container, EnvSources())


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("# note\n\n A='1' # one\r\nB='two\nlines'\n", "two\nlines"),
        ("B='first'\nB='second'", "first"),
        ("A='$(X) \\n'\nB='$(A) \"'", '$(A) "'),
        ("B= 'empty'\n", ""),
        ("A='1'", ""),
        ("B='1'\nwrong", "1"),
        ("A\n", "line 1 does not begin with NAME="),
        ("\nA ='1'", "line 2 does not begin with NAME="),
        ("A=1", "line 1 has a value without single quotes"),
        ("A='1\n2", "line 1 has an unterminated quote"),
        ("A='1' 2", "line 1 has extra text after its value"),
    ],
)
def test_a_variable_from_a_file(text, value):
    """`value` is the expected value of the key B, or the error if it starts with "line"."""
    test_pod, container = pod()
    key_ref = container.env.add(name="X").valueFrom.fileKeyRef
    key_ref.volumeName, key_ref.path, key_ref.key = "v", "dir/env", "B"
    assert environment.files(container) == {("v", "dir/env")}
    sources = EnvSources(files={("v", "dir/env"): text})
    if value.startswith("line"):
        with pytest.raises(
            ContainerConfigError, match=f'the file "dir/env" of the volume "v": {value}'
        ):
            environment.resolve(test_pod, container, sources)
        return
    key_ref.optional = not value
    assert environment.resolve(test_pod, container, sources) == ({"X": value} if value else {})
    key_ref.optional, key_ref.key = False, "C"
    if "wrong" not in text:
        with pytest.raises(ContainerConfigError, match='key "C" not found in the file'):
            environment.resolve(test_pod, container, sources)
    with pytest.raises(ContainerConfigError, match="does not exist"):
        environment.resolve(test_pod, container, EnvSources())
