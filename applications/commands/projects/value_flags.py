"""The flags and the question that settle a deploy's disagreements about variables."""

from __future__ import annotations

from collections.abc import Callable, Collection

import click

from holdfast.applications.compose import value_rule
from holdfast.applications.compose.value_rule import Disagreement, ValueAnswer
from holdfast.cli import confirmation

_ANSWER = "holdfast.value-answer"
"""The key of the flags' answer in click's `meta`."""
_EFFECTS = {
    ValueAnswer.KEEP: "use the cluster's values",
    ValueAnswer.REPLACE: "use this machine's values, and store those of its env files",
}


def _flag(name: str, answer: ValueAnswer) -> Callable[[Callable[..., None]], Callable[..., None]]:
    def remember(context: click.Context, _parameter: click.Parameter, is_given: bool) -> None:
        if is_given and context.meta.setdefault(_ANSWER, answer) is not answer:
            both = f"{value_rule.KEEP_FLAG} and {value_rule.REPLACE_FLAG}"
            raise click.UsageError(f"{both} cannot be used together")

    text = f"If the shell or an env file disagrees with a deployed application, {_EFFECTS[answer]}."
    return click.option(name, is_flag=True, expose_value=False, callback=remember, help=text)


def flags(function: Callable[..., None]) -> Callable[..., None]:
    """Add a flag for each answer to a command that releases files. `answer` reads them."""
    keep = _flag(value_rule.KEEP_FLAG, ValueAnswer.KEEP)
    return keep(_flag(value_rule.REPLACE_FLAG, ValueAnswer.REPLACE)(function))


def answer(disagreements: Collection[Disagreement]) -> ValueAnswer:
    """Return the answer of a flag, or else ask in the terminal. Raises ApiError without one."""
    given: ValueAnswer | None = click.get_current_context().meta.get(_ANSWER)
    if given is not None:
        return given
    rejection = value_rule.rejection(disagreements)
    if not confirmation.can_ask():
        raise rejection
    text = value_rule.describe(disagreements)
    question = f"{text[0].upper()}{text[1:]}\nWhich values should this release have?"
    effects = {each.value: effect for each, effect in _EFFECTS.items()}
    return ValueAnswer(confirmation.choose(question, effects, rejection=rejection.message))
