"""Validation and matching of container-level restart policies and rules.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors

POLICIES = ("Always", "Never", "OnFailure")
OPERATORS = ("In", "NotIn")
RESTART_ALL = "RestartAllContainers"
ACTIONS = ("Restart", RESTART_ALL)
RULES_MAX = 20
CODES_MAX = 255


def action(container: core.Container, exit_code: int) -> str:
    """Return the action of the first restart rule that matches an exit code, or ""."""
    for rule in container.restartPolicyRules:
        if (exit_code in rule.exitCodes.values) == (rule.exitCodes.operator == "In"):
            return rule.action
    return ""


def can_restart_all(container: core.Container) -> bool:
    """Return whether a container has a rule that restarts all containers of its pod."""
    rules = container.restartPolicyRules
    return bool(rules) and any(rule.action == RESTART_ALL for rule in rules)


def validate(container: core.Container, path: str, errors: FieldErrors) -> None:
    """Validate a container's restartPolicy and restartPolicyRules."""
    rules = container.restartPolicyRules
    if not container.HasField("restartPolicy"):
        if rules:
            detail = "must specify restartPolicy when restart rules are used"
            errors.required(f"{path}.restartPolicy", detail)
            return
    elif container.restartPolicy not in POLICIES:
        errors.unsupported(f"{path}.restartPolicy", container.restartPolicy, POLICIES)
    if len(rules) > RULES_MAX:
        detail = f"must have at most {RULES_MAX} items"
        errors.invalid(f"{path}.restartPolicyRules", len(rules), detail)
    for index, rule in enumerate(rules):
        rule_path = f"{path}.restartPolicyRules[{index}]"
        if rule.action not in ACTIONS:
            errors.unsupported(f"{rule_path}.action", rule.action, ACTIONS)
        if not rule.HasField("exitCodes"):
            errors.required(f"{rule_path}.exitCodes", "must be specified")
            continue
        codes = rule.exitCodes
        if codes.operator not in OPERATORS:
            errors.unsupported(f"{rule_path}.exitCodes.operator", codes.operator, OPERATORS)
        if len(codes.values) > CODES_MAX:
            detail = f"must have at most {CODES_MAX} items"
            errors.invalid(f"{rule_path}.exitCodes.values", len(codes.values), detail)
