"""Evaluation of a CRD's CEL rules (`x-kubernetes-validations`) on a custom resource.

A transition rule (one that uses `oldSelf`) runs only if the stored object has a value at the same
place, or if the rule sets `optionalOldSelf`. List elements are matched with stored ones only by
their map keys. The failure of any other rule is ignored if the update leaves its value unchanged
(validation ratcheting). Source: the CEL validator in apiextensions-apiserver.

Kubernetes runs all rules on every write, even of the status. An unchanged value cannot simply be
skipped: its rules use up the budget, and an evaluation error is not ratcheted. But without
transition rules the outcome depends only on the value, so the values that have passed are
remembered with their cost.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from collections import OrderedDict
from typing import Any, NamedTuple

import orjson

from holdfast.api.crd.schemas import StructuralSchema
from holdfast.api.errors import CauseReason
from holdfast.api.objects.field_errors import FieldErrors, child_path, entry_path
from holdfast.control.cel import CALL_BUDGET, BudgetError, CostBudget, EvaluationError
from holdfast.control.cel.values import NOTHING, CelOptional
from holdfast.control.validation.crd import values
from holdfast.control.validation.crd.cel_rules import compiler
from holdfast.control.validation.crd.cel_rules.compiler import OLD, SELF, CompiledRule, RuleNode
from holdfast.control.validation.crd.values import ABSENT

OBJECT_BUDGET = CALL_BUDGET
"""The total CEL cost limit for one object's rules. It bounds how long they block the event loop."""
MESSAGE_BYTES_MAX = 5 * 1024
_BLOCKING = frozenset(
    (
        CauseReason.NOT_SUPPORTED,
        CauseReason.REQUIRED,
        CauseReason.TOO_LONG,
        CauseReason.TOO_MANY,
        CauseReason.TYPE_INVALID,
    )
)
"""The kinds of schema validation error after which no CEL rule is evaluated."""
UNCHECKED = (
    "some validation rules were not checked because the object was invalid; correct the existing "
    "errors to complete validation"
)
"""The error message that says that the rules were skipped."""
_OVER_BUDGET = (
    "validation failed due to running out of cost budget (call cost exceeds limit), "
    "no further rules are run"
)
"""Has Kubernetes' words for both the limit of an object and that of a rule, which are one here."""
PASSED_MAX = 4096
"""The number of values that are remembered, for all schemas together. They take about 1 MB."""
_passed_costs: OrderedDict[tuple[object, bytes], int] = OrderedDict()
"""The cost of a node's whole subtree, by node and digest of the value, least recently used first.

Validation may run in a thread, so an entry can disappear between two operations.
"""


class _ValuePair(NamedTuple):
    """A value in the object being written, and the value at the same place in the stored object."""

    value: Any
    old: Any
    """The stored value, or `ABSENT` if there is none or it cannot be matched with `value`."""


def check(tree: Any, schema: StructuralSchema, errors: FieldErrors, old: Any = None) -> None:
    """Evaluate all rules on the JSON object `tree`, and append their failures to `errors`.

    `errors` is the list of field errors. It must already include the errors from schema validation,
    because some of them prevent evaluation. `old` is the stored object, or None on a create.
    """
    node = compiler.compile_schema(schema)
    if node is None:
        return
    if any(cause.reason in _BLOCKING for cause in errors):
        errors.invalid_unquoted("", UNCHECKED)
        return
    try:
        pair = _ValuePair(tree, ABSENT if old is None else old)
        _Evaluator(errors).visit(node, "", pair, pair)
    except BudgetError:
        errors.invalid_unquoted("", _OVER_BUDGET)


class _Evaluator:
    """Walks one object and evaluates its rules under one cost budget."""

    def __init__(self, errors: FieldErrors) -> None:
        self._errors = errors
        self._budget = CostBudget(OBJECT_BUDGET)
        self._failures = 0  # including the ratcheted ones

    def visit(self, node: RuleNode, path: str, seen: _ValuePair, known: _ValuePair) -> None:
        """Evaluate the rules of a schema node and of the nodes below it.

        `seen` holds the new and the stored value at `path`. `known` holds the two values that
        ratcheting compares: those of the closest enclosing field that also exists in the stored
        object. If the stored object has a value at `path` itself, ratcheting compares `seen`.
        """
        if seen.value is None:
            return
        key = _passed_key(node, seen.value)
        if key is not None and (cost := _passed_costs.pop(key, None)) is not None:
            _passed_costs[key] = cost
            self._budget.spend(cost)
            return
        budget_before, failures_before = self._budget.left, self._failures
        self._evaluate_subtree(node, path, seen, known)
        if key is not None and self._failures == failures_before:
            _passed_costs[key] = budget_before - self._budget.left
            if len(_passed_costs) > PASSED_MAX:
                _passed_costs.popitem(last=False)

    def _evaluate_subtree(
        self, node: RuleNode, path: str, seen: _ValuePair, known: _ValuePair
    ) -> None:
        value, old = seen
        if old is not ABSENT:
            known = seen
        if node.rules:
            self._evaluate_rules(node, path, seen, known)
        if isinstance(value, dict):
            before = old if isinstance(old, dict) else {}
            for name, item in value.items():
                is_field = name in node.schema.properties
                child = node.fields.get(name) if is_field else node.others
                if child is not None:
                    below = (child_path if is_field else entry_path)(path, name)
                    inner = _ValuePair(item, before.get(name, ABSENT))
                    self.visit(child, below, inner, known)
        elif isinstance(value, list) and node.items is not None:
            old_by_key = values.by_key(old, node.schema)
            for index, item in enumerate(value):
                old_item = (
                    old_by_key.get(values.key_of(item, node.schema), ABSENT)
                    if old_by_key
                    else ABSENT
                )
                self.visit(node.items, f"{path}[{index}]", _ValuePair(item, old_item), known)

    def _evaluate_rules(
        self, node: RuleNode, path: str, pair: _ValuePair, ratchet_pair: _ValuePair
    ) -> None:
        """Evaluate one node's own rules, with `self` and `oldSelf` bound to `pair`'s values."""
        new_value = _to_cel(node, pair.value)
        old_value = ABSENT if pair.old is ABSENT or pair.old is None else _to_cel(node, pair.old)
        for rule in node.rules:
            bindings = {SELF: new_value}
            if rule.source.get("optionalOldSelf"):
                bindings[OLD] = NOTHING if old_value is ABSENT else CelOptional(old_value)
            elif old_value is not ABSENT:
                bindings[OLD] = old_value
            elif rule.is_transition:
                continue
            self._evaluate(rule, bindings, path, pair, ratchet_pair)

    def _evaluate(
        self,
        rule: CompiledRule,
        bindings: dict[str, Any],
        path: str,
        pair: _ValuePair,
        ratchet_pair: _ValuePair,
    ) -> None:
        """Evaluate one rule, and record a field error if it fails.

        The failure of a non-transition rule is ignored if the new and the stored value in
        `ratchet_pair` are equal (ratcheting).
        """
        source = rule.source
        try:
            if rule.program.evaluate(bindings, self._budget):
                return
        except EvaluationError as error:
            self._failures += 1
            text = source.get("message") or source["rule"]
            self._errors.invalid_unquoted(path, f"{error} evaluating rule: {text.strip()}")
            return
        self._failures += 1
        if (
            not rule.is_transition
            and ratchet_pair.old is not ABSENT
            and values.json_equal(*ratchet_pair)
        ):
            return
        message = self._message(rule, bindings)
        field_path = path + source.get("fieldPath", "")
        field_path = field_path if path else field_path.removeprefix(".")
        match source.get("reason"):
            case "FieldValueForbidden":
                self._errors.forbidden(field_path, message)
            case "FieldValueRequired":
                self._errors.required(field_path, message)
            case "FieldValueDuplicate":
                self._errors.duplicate(field_path, pair.value)
            case _ if isinstance(pair.value, dict | list):
                self._errors.invalid_unquoted(field_path, message)
            case _:
                self._errors.invalid(field_path, pair.value, message)

    def _message(self, rule: CompiledRule, bindings: dict[str, Any]) -> str:
        """Return a failed rule's error text: its messageExpression, its message or its source."""
        if rule.message is not None:
            try:
                text = str(rule.message.evaluate(bindings, self._budget)).strip()
            except EvaluationError:
                text = ""
            if text and "\n" not in text and len(text.encode()) <= MESSAGE_BYTES_MAX:
                return text
        static_message: str = rule.source.get("message", "")
        return static_message.strip() or f"failed rule: {rule.source['rule'].strip()}"


def _passed_key(node: RuleNode, value: Any) -> tuple[object, bytes] | None:
    """Return the key of a value in `_passed_costs`, or None if it is not to be remembered."""
    if node.has_transitions or not node.rules:
        return None
    try:
        return node.identity, hashlib.sha256(orjson.dumps(value)).digest()
    except orjson.JSONEncodeError:  # It is nested too deeply, or has a huge integer.
        return None


def _to_cel(node: RuleNode, value: Any) -> Any:
    """Convert a value to the form that its rules see."""
    cel_value = value if node.convert is None else node.convert(value)
    if node.is_resource and isinstance(cel_value, dict) and "metadata" in cel_value:
        meta = cel_value["metadata"] or {}
        metadata = {name: meta[name] for name in ("name", "generateName") if name in meta}
        cel_value = {**cel_value, "metadata": metadata}
    return cel_value
