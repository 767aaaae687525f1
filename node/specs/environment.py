"""Resolve a container's environment variables as Kubernetes does.

envFrom is applied first and then env, with later entries winning. Service variables fill in names
that are still unset. `$(NAME)` in values, commands and arguments expands to a variable that was
defined earlier, `$$` escapes it, and an undefined name is left as it is.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from fractions import Fraction

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import task_templates
from holdfast.api.objects.application_labels import is_application_pod
from holdfast.api.values import quantity
from holdfast.system.network import ip_families

_REFERENCE = re.compile(r"\$(\$|\(([^$)]+)\))")
_SUBSCRIPT = re.compile(r"metadata\.(labels|annotations)\['([^']+)'\]\Z")


class ContainerConfigError(Exception):
    """A container's configuration cannot be resolved. The text becomes its status message."""


@dataclass(frozen=True, slots=True)
class EnvSources:
    """Everything besides the Pod that a container's environment can refer to."""

    pod_ip: str = ""
    host_ip: str = ""
    config_maps: Mapping[str, core.ConfigMap | None] = field(default_factory=dict)
    """The ConfigMaps of the pod's namespace by name, with None for missing ones."""
    secrets: Mapping[str, core.Secret | None] = field(default_factory=dict)
    """The Secrets of the pod's namespace by name, with None for missing ones."""
    services: tuple[core.Service, ...] = ()
    allocatable: Mapping[str, str] = field(default_factory=dict)
    """The node's allocatable resources as quantity strings."""
    files: Mapping[tuple[str, str], str] = field(default_factory=dict)
    """The contents of the env files that exist, by volume name and path."""
    additional_pod_ips: tuple[str, ...] = ()
    """The pod's address of the other IP family, in a dual-stack cluster."""
    additional_host_ips: tuple[str, ...] = ()
    """The node's address of the other IP family, in a dual-stack cluster."""


def resolve(pod: core.Pod, container: core.Container, env_sources: EnvSources) -> dict[str, str]:
    """Return the variables by name. Raises ContainerConfigError that names what is missing."""
    service_env = service_variables(pod, env_sources.services)
    variables: dict[str, str] = {}
    for source in container.envFrom:
        variables.update(_from_source(source, env_sources))
    for variable in container.env:
        if variable.HasField("valueFrom"):
            value = _value_from(pod, container, variable, env_sources)
            if value is None:
                continue
        else:
            value = expand(variable.value, lambda name: variables.get(name, service_env.get(name)))
        variables[variable.name] = value
    return {
        **{name: value for name, value in service_env.items() if name not in variables},
        **variables,
        **task_templates.variables_of(pod, variables),
    }


def expand(text: str, look_up: Callable[[str], str | None]) -> str:
    """Replace each `$(NAME)`; `$$` becomes `$`."""

    def replace(match: re.Match[str]) -> str:
        if match[1] == "$":
            return "$"
        value = look_up(match[2])
        return match[0] if value is None else value

    return _REFERENCE.sub(replace, text) if "$" in text else text


def expand_all(texts: Iterable[str], variables: Mapping[str, str]) -> tuple[str, ...]:
    """Expand the variable references in a command or its arguments."""
    return tuple(expand(text, variables.get) for text in texts)


def referenced_objects(_pod: core.Pod, container: core.Container) -> tuple[set[str], set[str]]:
    """Return the names of the ConfigMaps and the Secrets that a container's environment uses."""
    config_maps, secrets = set(), set()
    for source in container.envFrom:
        if source.HasField("configMapRef"):
            config_maps.add(source.configMapRef.localObjectReference.name)
        if source.HasField("secretRef"):
            secrets.add(source.secretRef.localObjectReference.name)
    for variable in container.env:
        origin = variable.valueFrom
        if origin.HasField("configMapKeyRef"):
            config_maps.add(origin.configMapKeyRef.localObjectReference.name)
        if origin.HasField("secretKeyRef"):
            secrets.add(origin.secretKeyRef.localObjectReference.name)
    return config_maps, secrets


def files(container: core.Container) -> set[tuple[str, str]]:
    """Return the volume and path of each env file that a container refers to."""
    selectors = (
        entry.valueFrom.fileKeyRef for entry in container.env if entry.HasField("valueFrom")
    )
    return {(entry.volumeName, entry.path) for entry in selectors if entry.path}


def _from_source(source: core.EnvFromSource, env_sources: EnvSources) -> Mapping[str, str]:
    data: Mapping[str, str]
    if source.HasField("configMapRef"):
        reference = source.configMapRef
        name = reference.localObjectReference.name
        config_map = env_sources.config_maps.get(name)
        if config_map is None:
            if reference.optional:
                return {}
            raise ContainerConfigError(f'configmap "{name}" not found')
        data = config_map.data
    else:
        name = source.secretRef.localObjectReference.name
        secret = env_sources.secrets.get(name)
        if secret is None:
            if source.secretRef.optional:
                return {}
            raise ContainerConfigError(f'secret "{name}" not found')
        data = {key: _text(value, name, key) for key, value in secret.data.items()}
    return {source.prefix + key: value for key, value in sorted(data.items())}


def _value_from(
    pod: core.Pod, container: core.Container, variable: core.EnvVar, env_sources: EnvSources
) -> str | None:
    origin = variable.valueFrom
    namespace = pod.metadata.namespace
    if origin.HasField("fieldRef"):
        return field_value(pod, origin.fieldRef.fieldPath, env_sources)
    if origin.HasField("resourceFieldRef"):
        return resource_value(pod, container, origin.resourceFieldRef, env_sources)
    if origin.HasField("configMapKeyRef"):
        selector = origin.configMapKeyRef
        name = selector.localObjectReference.name
        config_map = env_sources.config_maps.get(name)
        text = config_map.data.get(selector.key) if config_map is not None else None
        if text is not None:
            return text
        _raise_unless_optional(
            "configmap", f"ConfigMap {namespace}/{name}", selector, config_map is not None
        )
        return None
    if origin.HasField("secretKeyRef"):
        reference = origin.secretKeyRef
        name = reference.localObjectReference.name
        secret = env_sources.secrets.get(name)
        value = secret.data.get(reference.key) if secret is not None else None
        if value is not None:
            return _text(value, name, reference.key)
        _raise_unless_optional(
            "secret", f"Secret {namespace}/{name}", reference, secret is not None
        )
        return None
    if origin.HasField("fileKeyRef"):
        return _from_file(origin.fileKeyRef, env_sources)
    raise ContainerConfigError(f'env "{variable.name}": valueFrom has no source')


def _from_file(selector: core.FileKeySelector, env_sources: EnvSources) -> str | None:
    location = f'the file "{selector.path}" of the volume "{selector.volumeName}"'
    text = env_sources.files.get((selector.volumeName, selector.path))
    try:
        value = find_variable(text or "", selector.key)
    except ValueError as error:
        raise ContainerConfigError(f"{location}: {error}") from None
    if value or selector.optional:
        return value or None
    if text is None:
        raise ContainerConfigError(f"{location} does not exist")
    raise ContainerConfigError(f'environment variable key "{selector.key}" not found in {location}')


def _raise_unless_optional(
    kind: str,
    location: str,
    reference: core.ConfigMapKeySelector | core.SecretKeySelector,
    exists: bool,
) -> None:
    """Raise ContainerConfigError for a missing object or key, unless it is optional."""
    if reference.optional:
        return
    if exists:
        raise ContainerConfigError(f"couldn't find key {reference.key} in {location}")
    raise ContainerConfigError(f'{kind} "{reference.localObjectReference.name}" not found')


def _text(value: bytes, secret: str, key: str) -> str:
    try:
        return value.decode()
    except UnicodeDecodeError:
        raise ContainerConfigError(f'key {key} of secret "{secret}" is not text (UTF-8)') from None


def field_value(pod: core.Pod, path: str, env_sources: EnvSources) -> str:
    """Return the value of a fieldRef. Raises ContainerConfigError for an unsupported path."""
    subscript = _SUBSCRIPT.match(path)
    if subscript:
        table = pod.metadata.labels if subscript[1] == "labels" else pod.metadata.annotations
        return table.get(subscript[2], "")
    getter = _FIELDS.get(path)
    if getter is None:
        raise ContainerConfigError(f'fieldPath "{path}" is not supported')
    return getter(pod, env_sources)


_FIELDS: dict[str, Callable[[core.Pod, EnvSources], str]] = {
    "metadata.name": lambda pod, _: pod.metadata.name,
    "metadata.namespace": lambda pod, _: pod.metadata.namespace,
    "metadata.uid": lambda pod, _: pod.metadata.uid,
    "spec.nodeName": lambda pod, _: pod.spec.nodeName,
    "spec.serviceAccountName": lambda pod, _: pod.spec.serviceAccountName,
    "status.hostIP": lambda _, env_sources: env_sources.host_ip,
    "status.hostIPs": lambda _, env_sources: ",".join(
        (env_sources.host_ip, *env_sources.additional_host_ips)
    ),
    "status.podIP": lambda _, env_sources: env_sources.pod_ip,
    "status.podIPs": lambda _, env_sources: ",".join(
        (env_sources.pod_ip, *env_sources.additional_pod_ips)
    ),
}


def resource_value(
    pod: core.Pod,
    container: core.Container,
    reference: core.ResourceFieldSelector,
    env_sources: EnvSources,
) -> str:
    """Return the value of a resourceFieldRef.

    `container` is used if the reference has no containerName. An unset limit defaults to the
    pod-level limit, or else to the node's allocatable amount.
    """
    if reference.containerName:
        containers = (*pod.spec.containers, *pod.spec.initContainers)
        container = next(
            (item for item in containers if item.name == reference.containerName), container
        )
    limits_or_requests, _, name = reference.resource.partition(".")
    resources = container.resources
    table = resources.limits if limits_or_requests == "limits" else resources.requests
    amount = table.get(name)
    text = amount.string if amount is not None else ""
    if not text and limits_or_requests == "limits":
        pod_limit = pod.spec.resources.limits.get(name)
        text = env_sources.allocatable.get(name, "") if pod_limit is None else pod_limit.string
    divisor = reference.divisor.string or "1"
    in_divisor_units = Fraction(quantity.parse(text or "0")) / (
        Fraction(quantity.parse(divisor)) or 1
    )
    return str(math.ceil(in_divisor_units))


def service_variables(pod: core.Pod, services: Iterable[core.Service]) -> dict[str, str]:
    """Return the variables for the Services in the pod's namespace and for `kubernetes`."""
    spec = pod.spec
    links_enabled = spec.enableServiceLinks if spec.HasField("enableServiceLinks") else True
    if not links_enabled and _expects_docker(pod):
        return {}
    variables: dict[str, str] = {}
    for service in services:
        meta = service.metadata
        is_api_service = meta.namespace == "default" and meta.name == "kubernetes"
        if is_api_service or (links_enabled and meta.namespace == pod.metadata.namespace):
            variables.update(_links(service))
    return variables


def _expects_docker(pod: core.Pod) -> bool:
    """Return whether a pod is of an application from `deploy` or Compose, and has no API token.

    Frameworks such as Spring Boot change their defaults if they find KUBERNETES_SERVICE_HOST.
    """
    if not is_application_pod(pod.metadata.labels, pod.metadata.annotations):
        return False
    spec = pod.spec
    if spec.automountServiceAccountToken or not spec.HasField("automountServiceAccountToken"):
        return False
    sources = (each for volume in spec.volumes for each in volume.volumeSource.projected.sources)
    return not any(source.HasField("serviceAccountToken") for source in sources)


def _links(service: core.Service) -> dict[str, str]:
    """Return one Service's Docker-link-style variables, such as NAME_SERVICE_HOST."""
    address, ports = service.spec.clusterIP, service.spec.ports
    if not address or address == "None" or not ports:
        return {}
    prefix = service.metadata.name.upper().replace("-", "_")
    variables = {
        f"{prefix}_SERVICE_HOST": address,
        f"{prefix}_SERVICE_PORT": str(ports[0].port),
    }
    for index, port in enumerate(ports):
        protocol = port.protocol or "TCP"
        if port.name:
            suffix = port.name.upper().replace("-", "_")
            variables[f"{prefix}_SERVICE_PORT_{suffix}"] = str(port.port)
        url = f"{protocol.lower()}://{ip_families.host_port(address, port.port)}"
        link = f"{prefix}_PORT_{port.port}_{protocol}"
        if index == 0:
            variables[f"{prefix}_PORT"] = url
        variables[link] = url
        variables[f"{link}_PROTO"] = protocol.lower()
        variables[f"{link}_PORT"] = str(port.port)
        variables[f"{link}_ADDR"] = address
    return variables


def find_variable(text: str, name: str) -> str:
    """Return a variable's value in the env file of a `fileKeyRef`, or "" if it is not set.

    The format is the kubelet's subset of shell syntax: NAME='value', where the value is literal and
    may span lines. A # starts a comment.

    Raises ValueError with the line number if a line up to the variable's definition is malformed.
    """
    lines = iter(enumerate((line.removesuffix("\r") for line in text.split("\n")), 1))
    for number, line in lines:
        line = line.lstrip(" \t")
        if not line or line.startswith("#"):
            continue
        key, separator, value = line.partition("=")
        if not separator or not key or key != key.rstrip(" \t"):
            raise ValueError(f"line {number} does not begin with NAME=")
        if value.startswith((" ", "\t")):
            value = "''"  # As in a shell, text after the space is not the value.
        if not value.startswith("'"):
            raise ValueError(f"line {number} has a value without single quotes")
        value = value[1:]
        while "'" not in value:
            _, next_line = next(lines, (0, None))
            if next_line is None:
                raise ValueError(f"line {number} has an unterminated quote")
            value += f"\n{next_line}"
        value, _, rest = value.partition("'")
        rest = rest.lstrip(" \t")
        if rest and not rest.startswith("#"):
            raise ValueError(f"line {number} has extra text after its value")
        if key == name:
            return value
    return ""
