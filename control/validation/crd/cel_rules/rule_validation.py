"""Validation of the CEL rules in a CRD, when the CRD is written.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from holdfast.api.crd.schemas import RULES, StructuralSchema, Tree
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.control.cel import CompileError
from holdfast.control.validation.crd.cel_rules import cel_types, compiler

REASONS = ("FieldValueDuplicate", "FieldValueForbidden", "FieldValueInvalid", "FieldValueRequired")
_STEP = re.compile(r"\.([^.\[\]]+)|\['((?:[^'\\]|\\.)*)'\]")
"""Matches one segment of a rule's `fieldPath`: `.name` or `['name']`."""


def check(tree: Tree, path: str, errors: FieldErrors) -> None:
    """Validate and compile the rules of a schema that is otherwise valid."""
    root = StructuralSchema(tree)
    for schema, node_path, uncorrelatable in _nodes_with_rules(root, path, ""):
        error_count = len(errors)
        rules = schema.tree[RULES]
        for index, rule in enumerate(rules):
            _check_rule_fields(rule, schema, f"{node_path}.{RULES}[{index}]", errors)
        if len(errors) > error_count:
            continue
        self_type = cel_types.type_of(schema, "self", at_root=schema is root or schema.embedded)
        for index, rule in enumerate(rules):
            rule_path = f"{node_path}.{RULES}[{index}]"
            if self_type is None:
                errors.invalid(
                    f"{rule_path}.rule", rule["rule"], "the schema declares no type for this value"
                )
                continue
            try:
                compiled = compiler.compile_rule(rule, self_type)
            except CompileError as error:
                errors.invalid(f"{rule_path}.rule", rule["rule"], f"compilation failed: {error}")
                continue
            if compiled.is_transition and uncorrelatable:
                message = (
                    "oldSelf cannot be used on the uncorrelatable portion of the schema within "
                )
                errors.invalid(f"{rule_path}.rule", rule["rule"], message + uncorrelatable)
            if not compiled.is_transition and "optionalOldSelf" in rule:
                message = "may not be set if oldSelf is not used in rule"
                errors.invalid(f"{rule_path}.optionalOldSelf", rule["optionalOldSelf"], message)


def _nodes_with_rules(
    schema: StructuralSchema, path: str, uncorrelatable: str
) -> Iterator[tuple[StructuralSchema, str, str]]:
    """Yield (node, path, uncorrelatable) for every schema node that has rules.

    `uncorrelatable` is the path of the outermost enclosing list whose elements cannot be matched
    with stored ones, or "".
    """
    if schema.tree.get(RULES):
        yield schema, path, uncorrelatable
    for name, part in schema.properties.items():
        yield from _nodes_with_rules(part, f"{path}.properties[{name}]", uncorrelatable)
    if schema.additional is not None:
        part = schema.additional
        yield from _nodes_with_rules(part, f"{path}.additionalProperties", uncorrelatable)
    if schema.items is not None:
        if schema.list_type != "map":
            uncorrelatable = uncorrelatable or path
        yield from _nodes_with_rules(schema.items, f"{path}.items", uncorrelatable)


def _check_rule_fields(
    rule: Tree, schema: StructuralSchema, path: str, errors: FieldErrors
) -> None:
    text, message = rule.get("rule", "").strip(), rule.get("message", "")
    if not text:
        errors.required(f"{path}.rule", "rule is not specified")
    elif message and not message.strip():
        errors.invalid(f"{path}.message", message, "must be non-empty if specified")
    elif "\n" in message.strip():
        errors.invalid(f"{path}.message", message, "must not contain line breaks")
    elif "\n" in text and not message.strip():
        detail = "message must be specified if rule contains line breaks"
        errors.required(f"{path}.message", detail)
    expression = rule.get("messageExpression")
    if expression and not expression.strip():
        errors.required(f"{path}.messageExpression", "must be non-empty if specified")
    if "reason" in rule and rule["reason"] not in REASONS:
        errors.unsupported(f"{path}.reason", rule["reason"], REASONS)
    field_path = rule.get("fieldPath")
    if field_path and not _path_exists(field_path, schema):
        errors.invalid(f"{path}.fieldPath", field_path, "must be a valid path")


def _path_exists(path: str, schema: StructuralSchema) -> bool:
    """Return whether a path such as `.spec['a-b']` exists in a schema."""
    offset = 0
    while offset < len(path):
        step = _STEP.match(path, offset)
        child = schema.at(step[1] or step[2]) if step else None
        if step is None or child is None:
            return False
        schema, offset = child, step.end()
    return True
