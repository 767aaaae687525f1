"""Compile a CEL expression once into a program that can be evaluated many times.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from holdfast.control.cel.checker import TypeChecker
from holdfast.control.cel.errors import CompileError
from holdfast.control.cel.evaluator import Activation, CostBudget, StepBuilder
from holdfast.control.cel.functions import FUNCTIONS, STANDARD
from holdfast.control.cel.functions.library import CelLibrary, merge_libraries
from holdfast.control.cel.parser import parse
from holdfast.control.cel.syntax import Node
from holdfast.control.cel.types import CelType, unify
from holdfast.control.cel.values import Value

CALL_BUDGET = 1_000_000
"""Kubernetes' cost limit per evaluation.

Spending it takes about 0.1 s in Kubernetes, and 0.5 s in this implementation.
"""


class CelProgram:
    """A compiled and type-checked expression."""

    def __init__(self, source: str, root: Node, result: CelType, builder: StepBuilder) -> None:
        self.source, self.root, self.result = source, root, result
        self._run = builder.build(root)
        self._slots = builder.slots

    def evaluate(self, bindings: Mapping[str, Value], budget: CostBudget | None = None) -> Value:
        """Evaluate the expression with these variable bindings.

        Raises EvaluationError if it fails, and BudgetError if it exceeds `budget`, which defaults
        to CALL_BUDGET.
        """
        budget = budget or CostBudget(CALL_BUDGET)
        value = self._run(Activation(bindings, self._slots, budget))
        budget.spend(0)  # Some steps charge without checking the budget, so check it here.
        return value


def compile(  # noqa: A001  # compile() is the conventional name
    source: str,
    variables: Mapping[str, CelType],
    result: CelType | None = None,
    *,
    objects: Mapping[str, CelType] | None = None,
    libraries: Iterable[CelLibrary] = (),
) -> CelProgram:
    """Compile an expression over `variables`. If `result` is given, it must have that type.

    `objects` are the types that it can construct (`Object{…}`), and `libraries` add functions to
    the standard ones. Raises CompileError with the reason and position.
    """
    extra_libraries = tuple(libraries)
    functions = merge_libraries((*STANDARD, *extra_libraries)) if extra_libraries else FUNCTIONS
    root = parse(source, functions, variables)
    inferred = TypeChecker(source, functions, {} if objects is None else objects).check(
        root, variables
    )
    if result is not None and not unify(result, inferred, {}):
        message = f"the expression must have a value of type {result}, not {inferred}"
        raise CompileError(message, source, 0)
    return CelProgram(source, root, inferred, StepBuilder(functions))
