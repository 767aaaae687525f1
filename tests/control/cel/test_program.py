"""Test the compilation and evaluation of CEL: error messages, cost limits and variable bindings."""

from __future__ import annotations

import time
from typing import Any

import pytest

from holdfast.control import cel
from holdfast.control.cel import types
from holdfast.control.cel.functions.library import CelLibrary
from holdfast.control.cel.values import LazyObject

SPEC = types.object_of("Spec", {"replicas": types.INT, "name": types.STRING})
VARIABLES = {"self": types.object_of("Web", {"spec": SPEC}), "object": types.DYN}
SELF = {"spec": {"replicas": 3, "name": "web"}}


def _value(expression: str, **bindings: Any) -> Any:
    return cel.compile(expression, VARIABLES).evaluate({"self": SELF, **bindings})


@pytest.mark.parametrize(
    ("expression", "message"),
    [
        ("self.spec.nope > 1", "undefined field 'nope' (at character 11)"),
        ("self.spec.name > 1", "no matching overload for '_>_' applied to '(string, int)' (at"),
        ("selv.spec", "there is no variable 'selv'; available: object, self (at character 1)"),
        (
            "self.spec.name.trimmed()",
            "there is no function 'trimmed' (at character 16)",
        ),
        ("self.spec.name.sum()", "string has no function sum() (at character 16)"),
        (
            "self.spec.replicas > 1 &&",
            "Syntax error: expected a value, found the end (at character 26)",
        ),
        ("true &&\n  (1 > 0", "expected ')', found the end (at line 2, character 9)"),
        ("'abc", "unterminated string (at character 1)"),
        ("object ? 1 : 'a'", "the branches of ? : have different types: int and string"),
        ("object.matches('(')", "not a valid RE2 regular expression: missing ): ("),
        ("for", "'for' is a reserved word (at character 1)"),
        ("1 # 2", "Syntax error: unexpected character '#' (at character 3)"),
    ],
)
def test_compile_errors_give_the_problem_and_its_position(expression: str, message: str) -> None:
    with pytest.raises(cel.CompileError) as excinfo:
        cel.compile(expression, VARIABLES)
    assert message in str(excinfo.value)


def test_the_result_has_the_type_that_was_asked_for() -> None:
    assert cel.compile("self.spec.replicas > 1", VARIABLES, types.BOOL).result == types.BOOL
    cel.compile("object.anything", VARIABLES, types.BOOL)
    with pytest.raises(cel.CompileError, match="must have a value of type bool, not int"):
        cel.compile("self.spec.replicas", VARIABLES, types.BOOL)


HEAVY = [
    "object.l.all(x, object.l.all(y, object.l.all(z, x + y + z >= 0)))",
    "object.l.map(x, object.l.map(y, object.l)).size() > 0",
    "object.l.all(x, object.s.matches('(x+x+)+y') || true)",
    "object.l.all(x, object == object)",
    "object.l.all(x, object.s.replace('x', object.s).size() > 0)",
    "object.l.all(x, '%s'.format([object]).size() > 0)",
    "lists.range(1000000000).size() > 0",
    "object.o.distinct().size() > 0",
    "object.o.all(x, x in object.o)",
]
"""Expressions that are expensive to evaluate."""


@pytest.mark.parametrize("expression", HEAVY)
def test_no_expression_takes_longer_than_its_budget(expression: str) -> None:
    numbers = list(range(300))
    heavy = {"l": numbers, "s": "x" * 10_000, "o": [{"n": n, "l": [1, 2]} for n in numbers]}
    program = cel.compile(expression, VARIABLES)
    start = time.process_time()
    with pytest.raises(cel.BudgetError, match=r"exceeds its cost budget|would be longer than"):
        program.evaluate({"object": heavy}, cel.CostBudget(20_000))
    assert time.process_time() - start < 1


@pytest.mark.parametrize(
    "expression",
    [
        "(" * 5000 + "1" + ")" * 5000,
        "[" * 5000,
        "-" * 10001 + "a",
        "!" * 9999 + "object",
        "1" + " + 1" * 4000,
        "object" + ".a" * 4000,
        "1" * 30_000,
        "{'a':" * 3000,
        "a ? " * 4000,
    ],
)
def test_expressions_beyond_a_limit_are_refused_quickly(expression: str) -> None:
    start = time.process_time()
    with pytest.raises(cel.CompileError):
        cel.compile(expression, {})
    assert time.process_time() - start < 1


def test_a_budget_is_shared_by_all_that_use_it() -> None:
    program, budget = cel.compile("self.spec.replicas > 1", VARIABLES), cel.CostBudget(10)
    program.evaluate({"self": SELF}, budget)
    program.evaluate({"self": SELF}, budget)
    with pytest.raises(cel.BudgetError):
        program.evaluate({"self": SELF}, budget)


def test_fields_of_lazy_objects_are_computed_on_access() -> None:
    lookups = []

    def read(name: str) -> int:
        lookups.append(name)
        return 5

    lazy = LazyObject(read, frozenset({"a", "b"}))
    assert _value("has(object.a) && object.b == 5 && !has(object.c)", object=lazy) is True
    assert lookups == ["b"]


def test_custom_functions_and_object_construction() -> None:
    library = CelLibrary()

    @library.function("twice", "string -> string")
    def double(text: str) -> str:
        return text * 2

    program = cel.compile(
        "Web{spec: Spec{name: twice('a'), replicas: int(twice('2'))}}",
        {},
        objects={"Web": VARIABLES["self"], "Spec": SPEC},
        libraries=(library,),
    )
    assert program.evaluate({}) == {"spec": {"name": "aa", "replicas": 22}}


def test_macro_variables_shadow_outer_variables() -> None:
    assert _value("[1, 2].map(x, [3].map(x, x * 10).map(y, y + x))") == [[31], [32]]
    assert _value("[1].map(object, object)", object="outer") == [1]
    assert _value("[1, 2].map(x, [[5]].map(y, y.map(x, x))[0][0] + x)") == [6, 7]


@pytest.mark.parametrize("literal", ["9223372036854775808u", "9223372036854775808.0"])
def test_only_an_int_cannot_hold_two_to_the_63(literal: str) -> None:
    assert _value(literal) == 1 << 63


@pytest.mark.parametrize("literal", [str(1 << 63), "9" * 5000], ids=len)
def test_an_int_literal_must_fit_into_64_bits(literal: str) -> None:
    with pytest.raises(cel.CompileError, match="does not fit into 64 bits"):
        _value(literal)


def test_leading_zeros_do_not_count_towards_the_size_of_a_literal() -> None:
    assert _value("0" * 5000 + "7") == 7


@pytest.mark.parametrize("accessor", ["getMilliseconds", "getHours"])
def test_a_time_zone_offset_must_be_less_than_a_day(accessor: str) -> None:
    with pytest.raises(cel.EvaluationError, match="unknown time zone"):
        _value(f"timestamp(0).{accessor}(object)", object="99:00")


@pytest.mark.parametrize(
    "expression",
    ["[?object]", "{?'k': object}", "optional.unwrap([object])", "[object].unwrapOpt()"],
)
def test_a_dynamic_value_that_must_be_optional_is_checked(expression: str) -> None:
    with pytest.raises(cel.EvaluationError, match="optional"):
        _value(expression, object="text")
