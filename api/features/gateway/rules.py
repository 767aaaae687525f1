"""Defaulting and validation of Ingresses and IngressClasses.

The rules follow Kubernetes' pkg/apis/networking/validation. What the built-in gateway makes of a
valid Ingress is in `api.features.gateway.ingress`.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` and `errors.name` report that result as a field error; `errors.name` also requires the
value to be set.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.objects.field_errors import IMMUTABLE
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.networking.v1 import networking_pb2 as networking
    from holdfast.api.objects.field_errors import FieldErrors


CLASS_ANNOTATION = "kubernetes.io/ingress.class"
"""The legacy annotation that `spec.ingressClassName` replaces."""
PATH_TYPES = ("Exact", "ImplementationSpecific", "Prefix")
SCOPES = ("Cluster", "Namespace")
_CONTROLLER_BYTES_MAX = 250
_FORBIDDEN_IN_PATH = ("//", "/./", "/../", "%2f", "%2F")
_FORBIDDEN_PATH_SUFFIXES = ("/..", "/.")


def default_class(item: networking.IngressClass) -> None:
    """Default the scope of an IngressClass's parameters to Cluster."""
    if item.spec.HasField("parameters") and not item.spec.parameters.scope:
        item.spec.parameters.scope = "Cluster"


def validate_class(item: networking.IngressClass, errors: FieldErrors) -> None:
    """Validate an IngressClass's controller name and parameters reference."""
    spec = item.spec
    if len(spec.controller.encode()) > _CONTROLLER_BYTES_MAX:
        errors.too_long("spec.controller", _CONTROLLER_BYTES_MAX)
    errors.name("spec.controller", spec.controller, names.domain_path(spec.controller))
    if not spec.HasField("parameters"):
        return
    parameters, params_path = spec.parameters, "spec.parameters"
    _reference(parameters, parameters.aPIGroup, params_path, errors)
    if parameters.scope not in SCOPES:
        errors.unsupported(f"{params_path}.scope", parameters.scope, SCOPES)
    elif parameters.scope == "Cluster" and parameters.HasField("namespace"):
        errors.forbidden(f"{params_path}.namespace", "`parameters.scope` is set to 'Cluster'")
    elif parameters.scope == "Namespace" and not parameters.HasField("namespace"):
        errors.required(f"{params_path}.namespace", "`parameters.scope` is set to 'Namespace'")
    elif parameters.scope == "Namespace":
        errors.rule(
            f"{params_path}.namespace", parameters.namespace, names.label(parameters.namespace)
        )


def validate_class_update(
    old: networking.IngressClass, new: networking.IngressClass, errors: FieldErrors
) -> None:
    """Reject changes to an IngressClass's controller."""
    if old.spec.controller != new.spec.controller:
        errors.invalid("spec.controller", new.spec.controller, IMMUTABLE)


def validate_changed(
    _old: networking.Ingress, ingress: networking.Ingress, errors: FieldErrors
) -> None:
    """Validate an Ingress's rules, backends, TLS entries and class name.

    An update needs only these checks. `validate_new` applies them to a new Ingress too.
    """
    spec = ingress.spec
    if not spec.rules and not spec.HasField("defaultBackend"):
        errors.invalid("spec", [], "either `defaultBackend` or `rules` must be specified")
    if spec.HasField("defaultBackend"):
        _backend(spec.defaultBackend, "spec.defaultBackend", errors)
    for index, rule in enumerate(spec.rules):
        _rule(rule, f"spec.rules[{index}]", errors)
    for index, tls in enumerate(spec.tls):
        tls_path = f"spec.tls[{index}]"
        for number, host in enumerate(tls.hosts):
            errors.rule(f"{tls_path}.hosts[{number}]", host, _host_error(host))
        if tls.secretName:
            errors.rule(f"{tls_path}.secretName", tls.secretName, names.subdomain(tls.secretName))
    if spec.HasField("ingressClassName"):
        name = spec.ingressClassName
        errors.rule("spec.ingressClassName", name, names.subdomain(name))


def validate_new(ingress: networking.Ingress, errors: FieldErrors) -> None:
    """Validate a new Ingress like an updated one, and check that its two class settings agree.

    These settings are the legacy class annotation and `spec.ingressClassName`.
    """
    validate_changed(ingress, ingress, errors)
    annotated_class = ingress.metadata.annotations.get(CLASS_ANNOTATION)
    if (
        annotated_class is not None
        and ingress.spec.HasField("ingressClassName")
        and annotated_class != ingress.spec.ingressClassName
    ):
        detail = "must match `ingressClassName` when both are specified"
        errors.invalid(f"annotations.{CLASS_ANNOTATION}", annotated_class, detail)


def _host_error(host: str) -> str:
    """Return why a host name, which may start with "*.", is invalid, or "" if it is valid."""
    if "*" not in host:
        return names.subdomain(host)
    if host.startswith("*.") and not names.subdomain(host[2:]):
        return ""
    return (
        "a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain,"
        " which must consist of lower case alphanumeric characters, '-' or '.' and end with an"
        " alphanumeric character (e.g. '*.example.com')"
    )


def _rule(rule: networking.IngressRule, rule_path: str, errors: FieldErrors) -> None:
    if rule.host:
        if not names.ip(rule.host):
            errors.invalid(f"{rule_path}.host", rule.host, "must be a DNS name, not an IP address")
        errors.rule(f"{rule_path}.host", rule.host, _host_error(rule.host))
    value = rule.ingressRuleValue
    if not value.HasField("http"):
        return
    if not value.http.paths:
        errors.required(f"{rule_path}.http.paths")
    for index, path in enumerate(value.http.paths):
        validate_path(path, f"{rule_path}.http.paths[{index}]", errors)


def validate_path(path: networking.HTTPIngressPath, field_path: str, errors: FieldErrors) -> None:
    """Validate one path of an Ingress."""
    if not path.HasField("pathType"):
        errors.required(f"{field_path}.pathType", "pathType must be specified")
        return
    if path.pathType not in PATH_TYPES:
        errors.unsupported(f"{field_path}.pathType", path.pathType, PATH_TYPES)
    elif not path.path.startswith("/") and (path.path or path.pathType != PATH_TYPES[1]):
        errors.invalid(f"{field_path}.path", path.path, "must be an absolute path")
    if path.pathType in ("Exact", "Prefix"):
        for part in _FORBIDDEN_IN_PATH:
            if part in path.path:
                errors.invalid(f"{field_path}.path", path.path, f"must not contain '{part}'")
        for end in _FORBIDDEN_PATH_SUFFIXES:
            if path.path.endswith(end):
                errors.invalid(f"{field_path}.path", path.path, f"cannot end with '{end}'")
    _backend(path.backend, f"{field_path}.backend", errors)


def _backend(backend: networking.IngressBackend, field_path: str, errors: FieldErrors) -> None:
    if backend.HasField("resource") and backend.HasField("service"):
        errors.invalid(field_path, "", "cannot set both resource and service backends")
    elif backend.HasField("resource"):
        _reference(backend.resource, backend.resource.apiGroup, f"{field_path}.resource", errors)
    elif backend.HasField("service"):
        name, port = backend.service.name, backend.service.port
        errors.name(f"{field_path}.service.name", name, names.service(name))
        if port.name and port.number:
            errors.invalid(field_path, "", "cannot set both port name & port number")
        elif port.name:
            errors.rule(f"{field_path}.service.port.name", port.name, names.port_name(port.name))
        elif port.number:
            problem = names.port(port.number)
            if problem:
                errors.invalid(f"{field_path}.service.port.number", port.number, problem)
        else:
            errors.required(field_path, "port name or number is required")
    else:
        errors.invalid(field_path, "", "resource or service backend is required")


def _reference(reference: Any, group: str, field_path: str, errors: FieldErrors) -> None:
    if group:
        errors.rule(f"{field_path}.apiGroup", group, names.subdomain(group))
    for field in ("kind", "name"):
        value = getattr(reference, field)
        errors.name(f"{field_path}.{field}", value, names.path_segment(value))
