"""Supplies the values of a project while it is loaded, and collects the disagreements about them.

A project is first loaded without an answer. If `disagreements` has any, the command gets an answer,
and loads the project again with `answered`. A project that still has some cannot be described.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.applications.compose import value_records, value_rule
from holdfast.applications.compose.errors import invalid_keys
from holdfast.applications.compose.stored_values import SETTINGS_PREFIX, StoredValues
from holdfast.applications.compose.stored_values import KnownValues as KnownValues
from holdfast.applications.compose.value_rule import (
    Disagreement,
    Objection,
    ValueAnswer,
    ValueChoice,
    ValueOrigin,
    ValueSources,
)
from holdfast.applications.compose.value_scopes import EnvFile, ValueScope, expanded
from holdfast.applications.model.templates import literal, names_in

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationValues

DOTENV = ".env"


class ValueLedger:
    """Decides the values while one project is loaded, and records their use."""

    def __init__(self, known: KnownValues | None = None) -> None:
        self.known = known or KnownValues()
        self._cluster, self._uses = StoredValues(self.known), value_records.ValueUses()
        self._meanings: dict[str, ValueChoice] = {}
        """What each name stood for where it was first used. Included projects can differ."""
        self._disagreements: set[Disagreement] = set()
        self._problems: dict[str, None] = {}

    @property
    def disagreements(self) -> set[Disagreement]:
        """What needs an answer before the project can be released."""
        return {each for each in self._disagreements if each.name not in self.known.disputed}

    def answered(self, answer: ValueAnswer) -> KnownValues:
        """Return what to load the project with, now that the disagreements have an answer."""
        disputed = {*self.known.disputed, *(each.name for each in self._disagreements)}
        return self.known._replace(answer=answer, disputed=disputed)

    def scope(self, shell: Mapping[str, str], files: Sequence[EnvFile] = ()) -> ValueScope:
        """Return the values that result from the shell and some env files."""
        return ValueScope(self._cluster, shell, files)

    def note(self, used: Iterable[str], scope: ValueScope) -> None:
        """Record the templates in which the files refer to values."""
        seen = set(used)
        pending = sorted(seen)
        while pending:
            template = pending.pop()
            for name in (n for n in names_in(template) if not n.startswith(SETTINGS_PREFIX)):
                choice = scope.choice_in(template, name)
                self._note_choice(name, choice, scope)
                if choice.template is not None and choice.template not in seen:
                    seen.add(choice.template)
                    pending.append(choice.template)

    def note_names(self, used: Iterable[str], scope: ValueScope) -> None:
        """Record names whose values are passed on as they are."""
        self.note((f"${{{name}}}" for name in used if name.isidentifier()), scope)

    def _note_choice(self, name: str, choice: ValueChoice, scope: ValueScope) -> None:
        uses, cluster, file = self._uses, self._cluster, scope.file_of.get(name)
        meanings = self._meanings.setdefault(name, scope.choice_of(name)), scope.choice_of(name)
        is_stored = self.known.is_deploy and ValueOrigin.UNTRACKED in (m.origin for m in meanings)
        if is_stored and meanings[0].template != meanings[1].template:
            reason = f"the projects give {name} different values, and only one can be stored"
            self._problems[f"include: {reason}. Rename it in one of them"] = None
        if choice.template is not None or name not in uses.references:
            uses.references[name] = choice
        earlier = cluster.interpolated.get(name, "")
        path = file.path if file and not file.is_tracked else earlier
        if choice.origin is ValueOrigin.UNTRACKED or name in cluster.unstored:
            uses.paths[name] = path or DOTENV
        elif earlier:
            uses.paths[name] = earlier
        if choice.objection is not None:
            is_shell = choice.objection in (Objection.CONTRADICTS, Objection.MISSING)
            self._disagreements.add(Disagreement(choice.objection, "" if is_shell else path, name))
        value = scope.values.get(name)
        if name in cluster.stored and (scope.local.get(name, value) != value or choice.objection):
            uses.kept.update([name] if choice.origin is ValueOrigin.CLUSTER else [])

    def note_fixed(self, used: Iterable[str]) -> None:
        """Record names in places that keep no template, so that only a deploy fills them in."""
        self._uses.fixed.update(used)

    def note_setting(self, name: str, flag: str, scope: ValueScope) -> None:
        """Record that a COMPOSE_* variable says what to release, because `flag` is not given."""
        file = scope.file_of.get(name)
        if self.known.is_deploy and file and not (file.is_tracked or name in scope.shell):
            reason = "Git does not track that file, so another machine would release something else"
            self._problems[f"{file.path} sets {name}, but {reason}. Give {flag} instead"] = None

    def note_service(
        self, service: str, variables: Mapping[str, str | None], paths: Mapping[str, str]
    ) -> set[str]:
        """Record a service's variables, and return those that follow a stored one.

        `paths` has the env file of each variable that comes from one.
        """
        files = self._uses.files if self.known.is_deploy else {}
        self._uses.followed[service] = followed = {
            name: path
            for name, path in paths.items()
            if name in files.get(path, ()) and value_records.is_storable(name, files[path][name])
        }
        for name, value in variables.items():
            if value is not None and name not in followed:
                self._uses.written.setdefault(name, set()).add(value)
        return {*followed}

    def has_env_file(self, path: str) -> bool:
        """Return whether a deploy can do without a service's env file, which the cluster has."""
        record = self._cluster.files.get(path)
        return self.known.is_deploy and record is not None and not record.replaced

    def has_interpolated(self, path: str) -> bool:
        """Return whether the cluster has the values that an env file has given to references."""
        return self.known.is_deploy and path in self._cluster.interpolated.values()

    def replaces_env_file(
        self, path: str, file: EnvFile | None, service: str, *, is_trusted: bool
    ) -> bool:
        """Let the stored variables stand in for an env file that no deploy has had, if they can.

        They cannot for a service that runs with other variables, which it would lose. A new one
        gets them only if it `is_trusted` with all of them.
        """
        cluster = self._cluster
        record, services = cluster.files.get(path), cluster.previous.services
        earlier = next((each for each in services if each.name == service), None)
        if record is None:
            is_possible = file is None and earlier is None and bool(cluster.stored)
        else:
            is_possible = record.replaced and (file is None or self.known.is_deploy)
        if not (is_possible and (is_trusted or (earlier is not None and earlier.takesStored))):
            return False
        new = self._uses.replaced.setdefault(path, {})
        if file is None or file.is_tracked:
            return True
        for name, value in file.assigned.items():
            sources = ValueSources(cluster.stored.get(name), untracked=value)
            if self._decide_line(path, name, sources).origin is ValueOrigin.UNTRACKED:
                new[name] = value
        return True

    def env_file(
        self, path: str, file: EnvFile | None, scope: ValueScope, own: Mapping[str, str]
    ) -> dict[str, str]:
        """Return the variables that an env file gives to a service. `file` is this machine's.

        `own` are the service's other variables, to which its lines can refer.
        """
        cluster, uses, lines = self._cluster, self._uses, file.lines if file else {}
        if file is not None and not self.known.is_deploy:
            uses.files[path] = lines
            self.note(lines.values(), scope)
            return {**file.assigned}
        if file is None or not file.is_tracked:
            uses.files[path] = lines = self._decide_lines(path, file, scope, own)
        elif bound := cluster.bound_in(path):
            uses.files[path] = {name: literal(cluster.stored[key]) for name, key in bound.items()}
            uses.kept.update(bound[n] for n in bound if lines.get(n) != uses.files[path][n])
            lines = lines | uses.files[path]
        outer = self._outer_values(scope, lines)
        inner = {*lines, *own} - outer.keys()
        used = {name for template in lines.values() for name in names_in(template)}
        uses.own_references.update((path, name) for name in used & inner & lines.keys())
        self.note((each for each in lines.values() if not inner.issuperset(names_in(each))), scope)
        return expanded(lines, {**own, **outer})

    def _outer_values(self, scope: ValueScope, lines: Mapping[str, str]) -> dict[str, str]:
        """Return the values that a file's references prefer to its own lines, as those of .env."""
        return {
            name: value
            for name, value in scope.values.items()
            if name not in lines or name in scope.local or name in self._cluster.interpolated
        }

    def _decide_lines(
        self, path: str, file: EnvFile | None, scope: ValueScope, own: Mapping[str, str]
    ) -> dict[str, str]:
        """Return the template of each variable in an env file that Git does not track."""
        cluster, local = self._cluster, file.lines if file else {}
        known, chosen = cluster.lines_in(path), {}
        if self.known.is_first:  # What was stored beforehand stands for the variable of its name.
            beforehand = (local.keys() - known.keys()) & cluster.stored.keys()
            known |= {name: literal(cluster.stored[name]) for name in beforehand}
        texts = expanded(known, {**own, **self._outer_values(scope, known)})
        for name in sorted(known.keys() | local.keys()):
            is_same = file is not None and name in texts and file.assigned.get(name) == texts[name]
            sources = ValueSources(
                known.get(name),
                untracked=known[name] if is_same else local.get(name),
                is_dropped=file is not None and name not in local,
            )
            if (template := self._decide_line(path, name, sources).template) is not None:
                chosen[name] = template
        return chosen

    def _decide_line(self, path: str, name: str, sources: ValueSources) -> ValueChoice:
        choice = value_rule.decide(
            sources, self.known.answer_for(name), is_first=self.known.is_first
        )
        if choice.objection is not None:
            self._disagreements.add(Disagreement(choice.objection, path, name))
            if choice.origin is ValueOrigin.CLUSTER:
                self._uses.kept.add(name)
        return choice

    def describe(self, values: ApplicationValues) -> None:
        """Add what was recorded to the values of a description. Raises ApiError."""
        if self._problems:
            raise invalid_keys("", [*self._problems])
        if self.disagreements:
            raise value_rule.rejection(self.disagreements)
        value_records.describe(self._uses, self._cluster, values)
