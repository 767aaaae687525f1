"""Finds the references of an object that lead nowhere, and words the warnings about them.

The API server checks written objects against the stored ones, `holdfast plan` against its
simulation, and `holdfast apply` against the other manifests. All use the same sentences, which
lets a client recognize a warning that a later object of the same apply makes obsolete.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from difflib import SequenceMatcher, get_close_matches
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.objects import dependencies as depends_on
from holdfast.api.objects import intorstring
from holdfast.api.objects.pods import sources

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

CLAIMS, SERVICES, ACCOUNTS = "persistentvolumeclaims", "services", "serviceaccounts"
INGRESSES = "ingresses.networking.k8s.io"
STORAGE_CLASSES = "storageclasses.storage.k8s.io"
PRIORITY_CLASSES = "priorityclasses.scheduling.k8s.io"
RUNTIME_CLASSES = "runtimeclasses.node.k8s.io"
INGRESS_CLASSES = "ingressclasses.networking.k8s.io"
POD_SOURCES = (
    "deployments.apps",
    "statefulsets.apps",
    "daemonsets.apps",
    "cronjobs.batch",
    "jobs.batch",
    "replicationcontrollers",
    "replicasets.apps",
    "pods",
)
"""The resources that are pods or have a pod template."""
CHECKED = frozenset((*POD_SOURCES, CLAIMS, SERVICES, INGRESSES))
COMPARED_MAX = 100
"""The most names or label sets among which a suggestion is sought."""
SIMILAR_MIN = 0.5
"""How alike a pod's labels and a selector must be, from 0 to 1, to suggest a mistake."""
SUGGESTION = "; did you mean "
CLAIMS_PENDING = "its claims stay pending"

_NAMESPACED = {
    sources.CONFIG_MAPS: "ConfigMap",
    sources.SECRETS: "Secret",
    CLAIMS: "PersistentVolumeClaim",
    SERVICES: "Service",
    ACCOUNTS: "ServiceAccount",
    **{resource: kind for kind, resource in depends_on.WORKLOADS.items()},
}
_KINDS = _NAMESPACED | {
    STORAGE_CLASSES: "StorageClass",
    PRIORITY_CLASSES: "PriorityClass",
    RUNTIME_CLASSES: "RuntimeClass",
    INGRESS_CLASSES: "IngressClass",
}
_WARNING = re.compile(r"[a-z]+/\S*: (.* until the [A-Z]|its selector |its targetPort |the \w+ of )")
_ISSUANCE = re.compile("issuer|acme|certificate")
"""Matches the annotations that ask a controller to create an Ingress's TLS Secrets."""


class ObjectDependency(NamedTuple):
    """A reference to an object that must exist."""

    resource: str
    name: str
    part: str = ""
    """A key that the ConfigMap or Secret must have, or a port that the Service must have."""
    effect: str = "its pods cannot start"
    """What goes wrong while it is missing."""

    def namespace(self, referrer_namespace: str) -> str:
        """Return the namespace of the referenced object."""
        return referrer_namespace if self.resource in _NAMESPACED else ""

    def absence(self) -> str:
        """Return the sentence for a missing object."""
        return f'{self.effect} until the {_KINDS[self.resource]} "{self.name}" exists'

    def missing_part(self) -> str:
        """Return the sentence for an object without `part`."""
        noun = "port" if self.resource == SERVICES else "key"
        kind = _KINDS[self.resource]
        return f'{self.effect} until the {kind} "{self.name}" has the {noun} "{self.part}"'

    def problem_in(self, target: Any) -> str:
        """Return the sentence about what the existing object lacks, or ""."""
        if not self.part or (self.resource != SERVICES and self.part in target.data):
            return ""
        if self.resource != SERVICES:
            parts = sources.keys_of(target)
        elif target.spec.type == "ExternalName":
            return ""
        else:
            parts = [str(part) for port in target.spec.ports for part in (port.name, port.port)]
        return "" if self.part in parts else self.missing_part() + suggestion(self.part, parts)


def subject(singular: str, message: Any) -> str:
    """Return the start of each warning about an object of the kind `singular`."""
    return f"{singular}/{message.metadata.name or message.metadata.generateName}: "


def is_reference_warning(text: str) -> bool:
    """Return whether a warning of the API server consists of this module's sentences."""
    return _WARNING.match(text) is not None


def suggestion(name: str, candidates: Iterable[str]) -> str:
    """Return the end of a sentence that suggests a similar name, or "" if there is none."""
    closest = get_close_matches(name, sorted(candidates)[:COMPARED_MAX], n=1, cutoff=0.75)
    return f'{SUGGESTION}"{closest[0]}"?' if closest else ""


def pod_of(resource: str, message: Any) -> Any:
    """Return the pod or pod template of an object of one of `POD_SOURCES`."""
    if resource == "pods":
        return message
    spec = message.spec.jobTemplate.spec if resource == "cronjobs.batch" else message.spec
    return spec.template


def dependencies(resource: str, message: Any) -> list[ObjectDependency]:
    """Return the required references of an object of one of `CHECKED`, without duplicates."""
    references: list[ObjectDependency] = []
    if resource in POD_SOURCES:
        references += _pod_dependencies(pod_of(resource, message).spec)
        references += (ObjectDependency(*node) for node in depends_on.required_objects(message))
    if resource == "pods":
        references = [reference._replace(effect="it cannot start") for reference in references]
    elif resource == "statefulsets.apps":
        claims = message.spec.volumeClaimTemplates
        references += [_class_of(claim.spec, CLAIMS_PENDING) for claim in claims]
    elif resource == CLAIMS:
        references.append(_class_of(message.spec, "it stays pending"))
    elif resource == INGRESSES:
        references += _ingress_dependencies(message)
    return [*dict.fromkeys(reference for reference in references if reference.name)]


def _pod_dependencies(spec: core.PodSpec) -> Iterator[ObjectDependency]:
    for use in sources.source_uses(spec):
        if not use.optional:
            yield from (ObjectDependency(use.resource, use.name, key) for key in use.keys or ("",))
    for volume in spec.volumes:
        source = volume.volumeSource
        yield ObjectDependency(CLAIMS, source.persistentVolumeClaim.claimName)
        yield _class_of(source.ephemeral.volumeClaimTemplate.spec, "its pods cannot start")
    if spec.serviceAccountName != "default":
        yield ObjectDependency(ACCOUNTS, spec.serviceAccountName)
    if not spec.priorityClassName.startswith("system-"):
        yield ObjectDependency(PRIORITY_CLASSES, spec.priorityClassName)
    yield ObjectDependency(RUNTIME_CLASSES, spec.runtimeClassName)


def _class_of(claim: core.PersistentVolumeClaimSpec, effect: str) -> ObjectDependency:
    """A claim that names or selects its volume needs no StorageClass object."""
    is_static = claim.volumeName or claim.HasField("selector")
    return ObjectDependency(
        STORAGE_CLASSES, "" if is_static else claim.storageClassName, "", effect
    )


def _ingress_dependencies(ingress: Any) -> Iterator[ObjectDependency]:
    spec = ingress.spec
    yield ObjectDependency(INGRESS_CLASSES, spec.ingressClassName, "", "it is not served")
    paths = [path for rule in spec.rules for path in rule.ingressRuleValue.http.paths]
    for backend in (spec.defaultBackend, *(path.backend for path in paths)):
        port = str(backend.service.port.name or backend.service.port.number)
        yield ObjectDependency(SERVICES, backend.service.name, port, "its requests fail")
    if not asks_for_issuance(ingress):
        for tls in spec.tls:
            yield ObjectDependency(sources.SECRETS, tls.secretName, "", "it has no certificate")


def asks_for_issuance(message: Any) -> bool:
    """Return whether an Ingress or Gateway asks any controller to create its TLS Secrets."""
    return any(map(_ISSUANCE.search, message.metadata.annotations))


def probe_problems(spec: core.PodSpec) -> Iterator[str]:
    """Yield a sentence for each probe that names a port which its container does not declare."""
    for container in (*spec.initContainers, *spec.containers):
        for field in ("startupProbe", "readinessProbe", "livenessProbe"):
            if not container.HasField(field):
                continue
            handler = getattr(container, field).handler
            name = handler.httpGet.port.strVal or handler.tcpSocket.port.strVal
            declared = [port.name for port in container.ports]
            if name and name not in declared:
                yield (
                    f'the {field} of its container "{container.name}" uses the port "{name}", '
                    f"which that container does not declare{suggestion(name, declared)}"
                )


def selector_of(service: core.Service) -> dict[str, str]:
    """Return the selector of a Service, which is empty if the Service uses none."""
    return {} if service.spec.type == "ExternalName" else dict(service.spec.selector)


def selects(selector: Mapping[str, str], labels: Mapping[str, str]) -> bool:
    """Return whether a Service's selector matches the labels."""
    return all(labels.get(key) == value for key, value in selector.items())


def format_labels(labels: Mapping[str, str]) -> str:
    """Return labels or a selector as "a=b,c=d"."""
    return ",".join(f"{key}={value}" for key, value in sorted(labels.items()))


def similarity(selector: Mapping[str, str], labels: Mapping[str, str]) -> float:
    """Return how nearly a selector matches the labels, from 0 to 1."""

    def alike(key: str, value: str) -> float:
        if key not in labels:
            return SIMILAR_MIN if value in labels.values() else 0.0
        return SequenceMatcher(None, value, labels.get(key, "")).ratio()

    return sum(alike(key, value) for key, value in selector.items()) / len(selector)


def empty_selection(selector: Mapping[str, str], pods: Sequence[Any] = ()) -> str:
    """Return the sentence for a selector that matches none of `pods`, which may be templates."""
    text = f"its selector {format_labels(selector)} matches no pod and no workload's template"
    label_sets = (pod.metadata.labels for pod in pods[: COMPARED_MAX // len(selector)])
    labels = max(label_sets, key=lambda labels: similarity(selector, labels), default=None)
    if labels is None or similarity(selector, labels) < SIMILAR_MIN:
        return text
    corrected = {
        key: value for key, value in labels.items() if key in selector or value in selector.values()
    }
    return f"{text}{SUGGESTION}{format_labels(corrected)}?"


def named_targets(service: core.Service) -> list[str]:
    """Return the names among a Service's target ports."""
    targets = (port.targetPort for port in service.spec.ports)
    return [*dict.fromkeys(target.strVal for target in targets if intorstring.is_text(target))]


def target_problem(name: str, pods: Sequence[Any]) -> str:
    """Return the sentence for a named target port that none of the selected pods has, or ""."""
    declared = {
        port.name
        for pod in pods
        for container in (*pod.spec.initContainers, *pod.spec.containers)
        for port in container.ports
    }
    if name in declared:
        return ""
    return f'its targetPort "{name}" is no port of the pods that it selects' + suggestion(
        name, declared
    )
