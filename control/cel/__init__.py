"""CEL, the expression language of Kubernetes' admission policies and CRD validation rules.

    program = compile("self.replicas <= self.max", {"self": types.DYN}, types.BOOL)
    program.evaluate({"self": {"replicas": 2, "max": 3}}, CostBudget(CALL_BUDGET))

Expressions operate on plain JSON values. The pipeline is lexer, parser (which expands macros), type
checker and evaluator.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.control.cel.errors import BudgetError, CompileError, EvaluationError
from holdfast.control.cel.evaluator import CostBudget

# `compile` shadows the builtin on purpose, as `re.compile` does.
from holdfast.control.cel.program import (
    CALL_BUDGET,
    CelProgram,
    compile,  # noqa: A004
)

__all__ = [
    "CALL_BUDGET",
    "BudgetError",
    "CelProgram",
    "CompileError",
    "CostBudget",
    "EvaluationError",
    "compile",
]
