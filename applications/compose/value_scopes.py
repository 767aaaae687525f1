"""Decide what each ${NAME} stands for, given the shell, some env files and the cluster.

In a deploy, `value_rule` decides each name. `compose up` of a project that was never deployed reads
them as Docker Compose does, except that a stored variable wins.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from collections import ChainMap
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

from holdfast.applications.compose import value_rule
from holdfast.applications.compose.stored_values import SETTINGS_PREFIX, StoredValues
from holdfast.applications.compose.value_rule import (
    Objection,
    ValueAnswer,
    ValueChoice,
    ValueOrigin,
    ValueSources,
)
from holdfast.applications.compose.variables import InterpolatedText
from holdfast.applications.model import templates
from holdfast.applications.model.templates import literal, names_in


@dataclass(frozen=True)
class EnvFile:
    """An env file on this machine."""

    path: str
    """Its path, relative to the project's folder."""
    assigned: Mapping[str, str]
    visible: Mapping[str, str]
    """The values that its references have preferred to its own lines."""
    is_tracked: bool = False

    @cached_property
    def lines(self) -> dict[str, str]:
        """The template of each variable, which refers to others only if that gives its value."""
        values = {**self.assigned, **self.visible}
        return {name: _template_of(name, value, values) for name, value in self.assigned.items()}


class ValueScope:
    """The values of one project, or of one included project."""

    def __init__(
        self, cluster: StoredValues, shell: Mapping[str, str], files: Sequence[EnvFile] = ()
    ) -> None:
        """Of the `files`, the first one that has a name counts."""
        if not cluster.known.reads_machine:
            shell = {name: shell[name] for name in shell if name.startswith(SETTINGS_PREFIX)}
        self._cluster, self.shell, self.files = cluster, shell, files
        self.file_of = {name: each for each in reversed(files) for name in each.assigned}
        self.local = {name: each.assigned[name] for name, each in self.file_of.items()} | {**shell}
        """What Docker Compose would use."""
        if cluster.known.is_deploy:
            self._choices = self._by_rule()
            chosen = {n: c.template for n, c in self._choices.items() if c.template is not None}
            self.values = expanded(chosen, {})
        else:
            stored = {n: cluster.stored[n] for n in cluster.references.keys() & cluster.stored}
            self._choices, self.values = self._as_in_compose(stored), self.local | stored

    def choice_of(self, name: str) -> ValueChoice:
        """Return the choice for a name, wherever it is used."""
        return self._choices.get(name, ValueChoice())

    def choice_in(self, template: str, name: str) -> ValueChoice:
        """Return the choice for a name in one template, whose default may make it unnecessary."""
        choice = self.choice_of(name)
        if choice.objection is not Objection.MISSING or choice.template is None:
            return choice
        others = {n: self.values[n] for n in names_in(template) if n != name and n in self.values}
        with contextlib.suppress(ValueError):
            operators = {each[1] for each in templates.operations_in(template) if each[0] == name}
            if self._may_be_filed(name) and not operators & {"-", "+"}:
                return ValueChoice(choice.template, ValueOrigin.CLUSTER)
            if templates.expand(template, others) == templates.expand(template, self.values):
                return ValueChoice()
        return choice

    def _as_in_compose(self, stored: Mapping[str, str]) -> dict[str, ValueChoice]:
        choices = {
            name: ValueChoice(file.lines[name], ValueOrigin.UNTRACKED)
            for name, file in self.file_of.items()
        }
        for origin, given in ((ValueOrigin.SHELL, self.shell), (ValueOrigin.CLUSTER, stored)):
            choices |= {name: ValueChoice(literal(given[name]), origin) for name in given}
        return choices

    def _by_rule(self) -> dict[str, ValueChoice]:
        cluster, known = self._cluster, self._cluster.known
        made = cluster.unstored | cluster.references
        texts = expanded(made, {name: self.local[name] for name in self.local.keys() - made})
        return {
            name: value_rule.decide(
                self._with_unstored(name, self._sources_of(name, made.get(name), texts.get(name))),
                known.answer_for(name),
                is_first=known.is_first,
            )
            for name in {*self.local, *made, *cluster.last_shell}
        }

    def _sources_of(self, name: str, template: str | None, text: str | None) -> ValueSources:
        """Return the sources of a name for which the cluster has `template`, which gives `text`."""
        cluster, file = self._cluster, self.file_of.get(name)
        # Sources that agree on the text get one template, however each has written it.
        spellings = {text: template}
        if file is not None and (file.is_tracked or file.assigned[name] != text):
            spellings[file.assigned[name]] = file.lines[name]
        in_file = spellings[file.assigned[name]] if file else None
        is_shipped = file is not None and (file.is_tracked or name.startswith(SETTINGS_PREFIX))
        shell = self.shell.get(name)
        return ValueSources(
            cluster.references.get(name),
            shell=None if shell is None else spellings.get(shell, literal(shell)),
            tracked=in_file if is_shipped else None,
            untracked=None if is_shipped else in_file,
            is_dropped=file is None
            and any(each.path == cluster.interpolated.get(name) for each in self.files),
            last_shell=cluster.last_shell.get(name),
        )

    def _with_unstored(self, name: str, sources: ValueSources) -> ValueSources:
        """Count a value of unknown origin as stored if it is a file's, or else as the shell's."""
        cluster, known = self._cluster, self._cluster.known
        if (value := cluster.unstored.get(name)) is None or sources.tracked is not None:
            return sources
        is_kept = known.answer_for(name) is ValueAnswer.KEEP and self._may_be_filed(name)
        if value == sources.untracked or value in cluster.lines.get(name, ()):
            return sources._replace(stored=value)
        if sources.shell in (None, sources.untracked) and (
            sources.untracked is not None or is_kept
        ):
            return sources._replace(stored=value)
        return sources._replace(last_shell=value)

    def _may_be_filed(self, name: str) -> bool:
        """Return whether a value of unknown origin may be from an env file that is not here."""
        return name in self._cluster.unstored and all(each.is_tracked for each in self.files)


def expanded(made: Mapping[str, str], outer: Mapping[str, str]) -> dict[str, str]:
    """Return the texts of templates, which refer to `outer` values or else to each other.

    One that has no text, as for a missing `${NAME:?}`, is left out.
    """
    found: dict[str, str] = {}
    visible = ChainMap({**outer}, found)
    pending = {name: [n for n in names_in(made[name]) if n not in outer] for name in made}
    for _ in range(templates.NESTING_MAX):
        for name in [name for name in pending if pending.keys().isdisjoint(pending[name])]:
            del pending[name]
            with contextlib.suppress(ValueError):
                found[name] = InterpolatedText.of(made[name], visible)
    return found


def _template_of(name: str, value: str, values: Mapping[str, str]) -> str:
    """Return a template that gives the value of `name` again, from the other `values`."""
    template = value.template if isinstance(value, InterpolatedText) else None
    with contextlib.suppress(ValueError):
        is_usable = template is not None and name not in names_in(template)
        if template and is_usable and templates.expand(template, values) == value:
            return template
    return literal(value)
