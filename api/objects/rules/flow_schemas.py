"""Defaulting and validation of FlowSchemas.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` and `errors.name` report that result as a field error; `errors.name` also requires the
value to be set.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api import identity
from holdfast.api.objects.flowcontrol import ALL, EXEMPT
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.flowcontrol.v1 import flowcontrol_pb2 as flowcontrol
    from holdfast.api.objects.field_errors import FieldErrors

PRECEDENCE, PRECEDENCE_MAX = 1000, 10_000
"""The default and the maximum `matchingPrecedence`."""
_DISTINGUISHER_METHODS = ("ByNamespace", "ByUser")
_VERBS = (
    "create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch"
)  # fmt: skip
_FIELD_BY_SUBJECT_KIND = {"Group": "group", "ServiceAccount": "serviceAccount", "User": "user"}
_ALWAYS_EXEMPT = "nodes and control nodes are exempt from flow control; remove this subject"


def default(schema: flowcontrol.FlowSchema) -> None:
    """Default matchingPrecedence to 1000, which leaves room for higher and lower values."""
    schema.spec.matchingPrecedence = schema.spec.matchingPrecedence or PRECEDENCE


def validate(schema: flowcontrol.FlowSchema, errors: FieldErrors) -> None:
    """Validate a FlowSchema's precedence, distinguisher, priority level and rules."""
    spec = schema.spec
    minimum = 1 if schema.metadata.name == EXEMPT else 2
    errors.between("spec.matchingPrecedence", spec.matchingPrecedence, minimum, PRECEDENCE_MAX)
    if (
        spec.HasField("distinguisherMethod")
        and spec.distinguisherMethod.type not in _DISTINGUISHER_METHODS
    ):
        errors.unsupported(
            "spec.distinguisherMethod.type", spec.distinguisherMethod.type, _DISTINGUISHER_METHODS
        )
    level = spec.priorityLevelConfiguration.name
    errors.name("spec.priorityLevelConfiguration.name", level, names.subdomain(level))
    for index, rule in enumerate(spec.rules):
        _rule(rule, f"spec.rules[{index}]", errors)


def _rule(rule: flowcontrol.PolicyRulesWithSubjects, field_path: str, errors: FieldErrors) -> None:
    if not rule.subjects:
        errors.required(f"{field_path}.subjects")
    for index, subject in enumerate(rule.subjects):
        _subject(subject, f"{field_path}.subjects[{index}]", errors)
    if not rule.resourceRules and not rule.nonResourceRules:
        errors.required(field_path, "resourceRules or nonResourceRules")
    for index, resources in enumerate(rule.resourceRules):
        _resource_rule(resources, f"{field_path}.resourceRules[{index}]", errors)
    for index, paths in enumerate(rule.nonResourceRules):
        _non_resource_rule(paths, f"{field_path}.nonResourceRules[{index}]", errors)


def _subject(subject: flowcontrol.Subject, path: str, errors: FieldErrors) -> None:
    field_name = _FIELD_BY_SUBJECT_KIND.get(subject.kind)
    if field_name is None:
        errors.unsupported(f"{path}.kind", subject.kind, _FIELD_BY_SUBJECT_KIND)
        return
    present = {field.name for field, _ in subject.ListFields()}
    for other in sorted(present - {"kind", field_name}):
        errors.forbidden(f"{path}.{other}", f"the subject's kind is {subject.kind}")
    name, path = getattr(subject, field_name).name, f"{path}.{field_name}"
    if field_name not in present:
        errors.required(path)
    elif field_name == "serviceAccount":
        namespace = subject.serviceAccount.namespace
        errors.name(f"{path}.name", name, "" if name == ALL else names.subdomain(name))
        errors.name(f"{path}.namespace", namespace, names.label(namespace))
    elif not name:
        errors.required(f"{path}.name")
    elif name in (identity.NODES, identity.MEMBERS) or name.startswith(
        (identity.NODE_PREFIX, identity.MEMBER_PREFIX)
    ):
        errors.not_implemented(f"{path}.name", _ALWAYS_EXEMPT)


def _resource_rule(
    rule: flowcontrol.ResourcePolicyRule, field_path: str, errors: FieldErrors
) -> None:
    _verbs(rule.verbs, f"{field_path}.verbs", errors)
    _validate_wildcard_list(rule.apiGroups, f"{field_path}.apiGroups", errors)
    _validate_wildcard_list(rule.resources, f"{field_path}.resources", errors)
    if rule.namespaces or not rule.clusterScope:
        for index, name in enumerate(
            _validate_wildcard_list(rule.namespaces, f"{field_path}.namespaces", errors)
        ):
            errors.rule(f"{field_path}.namespaces[{index}]", name, names.label(name))


def _non_resource_rule(
    rule: flowcontrol.NonResourcePolicyRule, field_path: str, errors: FieldErrors
) -> None:
    _verbs(rule.verbs, f"{field_path}.verbs", errors)
    for index, path in enumerate(
        _validate_wildcard_list(rule.nonResourceURLs, f"{field_path}.nonResourceURLs", errors)
    ):
        if (
            not path.startswith("/")
            or " " in path
            or "//" in path
            or ALL in path.removesuffix("/*")
        ):
            detail = "must start with '/', have no spaces or '//', and use '*' only as last segment"
            errors.invalid(f"{field_path}.nonResourceURLs[{index}]", path, detail)


def _verbs(verbs: Sequence[str], field_path: str, errors: FieldErrors) -> None:
    if any(verb not in _VERBS for verb in _validate_wildcard_list(verbs, field_path, errors)):
        errors.unsupported(field_path, list(verbs), _VERBS)


def _validate_wildcard_list(
    words: Sequence[str], field_path: str, errors: FieldErrors
) -> Sequence[str]:
    """Check that a list is not empty and that "*" is its only entry if present.

    Returns the entries that need further validation, which is none if the list contains "*".
    """
    if not words:
        errors.required(field_path)
    elif ALL in words and len(words) > 1:
        errors.invalid(field_path, list(words), "'*' must stand alone")
    return () if ALL in words else words
