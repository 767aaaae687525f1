"""Type checking of a ValidatingAdmissionPolicy against the schemas of the kinds that it matches.

As in Kubernetes, a type error is only a warning in the policy's status, because the expression may
be meant for another of the matched kinds.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import islice, product
from typing import TYPE_CHECKING, Any

from holdfast.api.crd.kind import CustomKind
from holdfast.api.kinds import Kind
from holdfast.api.schemas.builtin import REFERENCE, schema_named, schema_of
from holdfast.api.schemas.custom_resources import object_schema
from holdfast.control import cel
from holdfast.control.admission import authorizer
from holdfast.control.admission.expressions import PolicyEnvironment, declarations
from holdfast.control.cel.types import (
    BOOL,
    BYTES,
    DOUBLE,
    DYN,
    INT,
    STRING,
    TIMESTAMP,
    CelType,
    list_of,
    map_of,
    object_of,
)

if TYPE_CHECKING:
    from holdfast.api.admissionregistration.v1 import admissionregistration_pb2 as api

KINDS_MAX = 10
"""The most kinds that one policy is checked against."""
Schema = Mapping[str, Any]
Find = Callable[[str, str, str], Kind | None]
"""Looks up a kind by group, version and plural."""
_SCALARS = {"boolean": BOOL, "integer": INT, "number": DOUBLE, "string": STRING}
_STRING_FORMATS = {"byte": BYTES, "date-time": TIMESTAMP}
"""The CEL types of strings that have one of these OpenAPI formats."""


def warnings(
    policy: api.ValidatingAdmissionPolicy, find: Find, params: Kind | None
) -> Iterator[tuple[str, str]]:
    """Yield the field path and the warning for each expression with type errors.

    `find` looks up the kinds that the policy's rules name. `params` is the kind of the policy's
    parameters, or None.
    """
    kinds = list(
        islice(_matched_kinds(policy.spec.matchConstraints.resourceRules, find), KINDS_MAX)
    )
    params_type = DYN if params is None else cel_type_of(params)
    for index, validation in enumerate(policy.spec.validations):
        for name, source in (
            ("expression", validation.Expression),
            ("messageExpression", validation.messageExpression),
        ):
            if not source:
                continue
            messages = [
                f"{kind.api_version}, Kind={kind.kind}: {error}\n"
                for kind in kinds
                if (error := _compile_error(source, policy.spec, cel_type_of(kind), params_type))
            ]
            if messages:
                yield f"spec.validations[{index}].{name}", "\n".join(messages)


def _matched_kinds(rules: Sequence[api.NamedRuleWithOperations], find: Find) -> Iterator[Kind]:
    """Yield the kinds that the rules name without wildcards."""
    seen: set[str] = set()
    for resource_rule in rules:
        rule = resource_rule.ruleWithOperations.rule
        name_lists = (sorted(rule.apiGroups), sorted(rule.apiVersions), sorted(rule.resources))
        if any("*" in word or "/" in word for word_list in name_lists for word in word_list):
            continue
        for group, version, plural in product(*name_lists):
            kind = find(group, version, plural)
            if kind is not None and kind.resource not in seen:
                seen.add(kind.resource)
                yield kind


def _compile_error(
    source: str, spec: api.ValidatingAdmissionPolicySpec, object_type: CelType, params: CelType
) -> str:
    """Return the expression's compile error for objects of this type, or ""."""
    declared = declarations(PolicyEnvironment(spec.HasField("paramKind")))
    declared |= {"object": object_type, "oldObject": object_type}
    if "params" in declared:
        declared["params"] = params
    variables: dict[str, CelType] = {}
    libraries = (authorizer.library,)
    try:
        for variable in spec.variables:
            declared["variables"] = object_of("kubernetes.variables", dict(variables))
            variables[variable.Name] = cel.compile(
                variable.Expression, declared, libraries=libraries
            ).result
        declared["variables"] = object_of("kubernetes.variables", dict(variables))
        cel.compile(source, declared, libraries=libraries)
    except cel.CompileError as error:
        return str(error)
    return ""


def cel_type_of(kind: Kind) -> CelType:
    """Return the CEL type of a kind's objects."""
    if isinstance(kind, CustomKind):
        return _schema_type(object_schema(kind), kind.kind)
    descriptor: Any = kind.message.DESCRIPTOR
    return _schema_type(schema_of(descriptor), kind.kind)


class _Fields(Mapping[str, CelType]):
    """The fields of an object type, resolved lazily because types can be recursive."""

    def __init__(self, properties: Mapping[str, Schema], name: str) -> None:
        self._properties, self._name = properties, name
        self._type_cache: dict[str, CelType] = {}

    def __getitem__(self, field: str) -> CelType:
        if field not in self._type_cache:
            self._type_cache[field] = _schema_type(self._properties[field], f"{self._name}.{field}")
        return self._type_cache[field]

    def __contains__(self, field: object) -> bool:
        return field in self._properties

    def __iter__(self) -> Iterator[str]:
        return iter(self._properties)

    def __len__(self) -> int:
        return len(self._properties)


def _schema_type(schema: Schema, name: str) -> CelType:
    inner = schema["allOf"][0] if "allOf" in schema else schema
    if "$ref" in inner:
        schema = schema_named(inner["$ref"].removeprefix(REFERENCE))
    json_type = schema.get("type")
    if schema.get("x-kubernetes-int-or-string") or schema.get("format") == "int-or-string":
        return DYN
    if schema.get("x-kubernetes-preserve-unknown-fields"):
        return DYN
    if schema.get("properties"):
        return object_of(name, _Fields(schema["properties"], name))
    if json_type == "object" and schema.get("additionalProperties"):
        return map_of(_schema_type(schema["additionalProperties"], name))
    if json_type == "array":
        return list_of(_schema_type(schema.get("items", {}), name))
    if json_type == "string":
        return _STRING_FORMATS.get(schema.get("format", ""), STRING)
    return _SCALARS.get(str(json_type), DYN)
