"""The rule that decides each value of a deploy (I23)."""

import itertools

import pytest

from holdfast.applications.compose import value_rule
from holdfast.applications.compose.value_rule import (
    Disagreement,
    Objection,
    ValueAnswer,
    ValueOrigin,
    ValueSources,
    decide,
)

AGREEMENTS = [
    (ValueSources(), None, ValueOrigin.NOWHERE),
    (ValueSources(tracked="git"), "git", ValueOrigin.TRACKED),
    (ValueSources(tracked="git", last_shell="last"), "git", ValueOrigin.TRACKED),
    (ValueSources("stored", tracked="git"), "stored", ValueOrigin.CLUSTER),
    (ValueSources("stored"), "stored", ValueOrigin.CLUSTER),
    (ValueSources("stored", shell="stored"), "stored", ValueOrigin.CLUSTER),
    (ValueSources("stored", untracked="stored"), "stored", ValueOrigin.CLUSTER),
    (ValueSources(shell="ci", tracked="git", last_shell="last"), "ci", ValueOrigin.SHELL),
    (ValueSources(shell="ci", untracked="file"), "ci", ValueOrigin.SHELL),
]
DISAGREEMENTS = [
    (ValueSources("stored", shell="ci"), Objection.CONTRADICTS, "stored", "ci"),
    (ValueSources("stored", shell=""), Objection.CONTRADICTS, "stored", ""),
    (ValueSources(untracked="file"), Objection.ADDS, None, "file"),
    (ValueSources(shell="file", untracked="file"), Objection.ADDS, None, "file"),
    (ValueSources("stored", untracked="file"), Objection.CHANGES, "stored", "file"),
    (ValueSources("stored", is_dropped=True), Objection.REMOVES, "stored", None),
    (ValueSources(last_shell="last"), Objection.MISSING, "last", None),
]


@pytest.mark.parametrize(("sources", "value", "origin"), AGREEMENTS)
def test_sources_that_agree_need_no_answer(sources, value, origin):
    for answer, is_first in itertools.product((None, *ValueAnswer), (False, True)):
        assert decide(sources, answer, is_first=is_first) == (value, origin, None)


@pytest.mark.parametrize(("sources", "objection", "kept", "replaced"), DISAGREEMENTS)
def test_each_answer_takes_its_side(sources, objection, kept, replaced):
    assert decide(sources, None, is_first=False).objection is objection
    assert decide(sources, ValueAnswer.KEEP, is_first=False).template == kept
    assert decide(sources, ValueAnswer.REPLACE, is_first=False).template == replaced


@pytest.mark.parametrize(("sources", "objection", "_kept", "_replaced"), DISAGREEMENTS)
def test_a_first_deploy_only_adds_unasked(sources, objection, _kept, _replaced):
    expected = None if objection is Objection.ADDS else objection
    assert decide(sources, None, is_first=True).objection is expected


def test_a_refusal_names_the_variables_and_both_flags():
    found = [Disagreement(Objection.CHANGES, ".env", name) for name in ("B", "A")]
    assert value_rule.rejection([*found, Disagreement(Objection.MISSING, "", "TAG")]).message == (
        "this machine and the cluster disagree about values:\n"
        "  the last release had TAG from the shell, and this one would not\n"
        "  .env would change A, B\n"
        "Add --keep-variables for the cluster's values, or --replace-variables for this machine's."
    )
