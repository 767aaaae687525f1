"""What the cluster knows about the values of a project, and which of them the loader has used.

A name stands for its stored value, or else for that of the shell or `.env`, or else for what it
stood for in the last release. The description records what was used, for the next deploy.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from collections import ChainMap
from collections.abc import Iterable, Mapping
from types import MappingProxyType
from typing import NamedTuple

from holdfast.api.applications.v1.applications_pb2 import ApplicationValues, EnvFileValues
from holdfast.api.features.applications import templates
from holdfast.api.features.applications.templates import to_bytes, to_text
from holdfast.api.features.compose.variables import InterpolatedText

_SETTINGS_PREFIX = "COMPOSE_"
"""These variables select the files and the project, which must be known before the cluster is."""


class KnownValues(NamedTuple):
    """What the cluster has for one application."""

    stored: Mapping[str, bytes] = MappingProxyType({})
    """The stored variables, with the staged ones."""
    previous: ApplicationValues | None = None
    """The values of the last release."""
    reuses: bool = False
    """Whether `previous` fills in what is missing. In Docker Compose, nothing does."""
    prefers_previous: bool = False
    """Whether it also takes precedence over the shell, `.env` and the env files."""
    advice: str = ""
    """The command that stores a variable, if there is a cluster to store it in."""


class ValueLedger:
    """Supplies the known values while one project is loaded, and records their use."""

    def __init__(self, known: KnownValues | None = None) -> None:
        self.known = known = known or KnownValues()
        self._previous = previous = known.previous or ApplicationValues()
        self._stored = {
            name: to_text(value)
            for name, value in known.stored.items()
            if not name.startswith(_SETTINGS_PREFIX)
        }
        self._unstored = previous.stored.keys() - known.stored.keys()
        """The variables whose removal is staged."""
        reusable = previous.references.items() if known.reuses else ()
        self._reusable = {name: to_text(template) for name, template in reusable}
        self._references: dict[str, str | None] = {}
        """The template of each value that was used, or None if included files disagree."""
        self._env_files: dict[str, EnvFileValues] = {}
        self._shadowed: set[str] = set()
        """The stored variables for which the shell or `.env` has another value."""
        self._filled: set[str] = set()
        """The stored variables that were used."""
        self._fixed: set[str] = set()
        self._reused: set[str] = set()

    def with_stored(self, local: Mapping[str, str]) -> dict[str, str]:
        """Return the variables of the shell and `.env`, with those that take precedence."""
        stored = self._stored
        self._shadowed.update(n for n in stored.keys() & local.keys() if stored[n] != local[n])
        if self.known.prefers_previous:
            local = {name: value for name, value in local.items() if name not in self._reusable}
        return {**local, **stored}

    def completed(self, environment: Mapping[str, str]) -> dict[str, str]:
        """Return the result of `with_stored`, and the last release's values for what it lacks."""
        found = dict(environment)
        pending = {name: text for name, text in self._reusable.items() if name not in found}
        for _ in range(templates.NESTING_MAX):
            ready = [
                n for n in pending if pending.keys().isdisjoint(templates.names_in(pending[n]))
            ]
            if not ready:
                break
            for name in ready:
                with contextlib.suppress(ValueError):
                    found[name] = InterpolatedText.of(pending.pop(name), found)
        return found

    def note(self, used: Iterable[str], environment: Mapping[str, str]) -> None:
        """Record that the files refer to some names. `environment` is from `with_stored`."""
        values, pending = self.completed(environment), set(used)
        seen = set(pending)
        while pending:
            name = pending.pop()
            if name in self._stored:
                self._filled.add(name)
            if name in self._stored or name not in values or name.startswith(_SETTINGS_PREFIX):
                continue
            if name not in environment:
                self._reused.add(name)
            template = _template_of(name, values[name], values)
            is_same = self._references.setdefault(name, template) == template
            self._references[name] = template if is_same else None
            pending |= (parts := {*templates.names_in(template)}) - seen
            seen |= parts

    def note_fixed(self, used: Iterable[str]) -> None:
        """Record names in places that keep no template, so that only a deploy fills them in."""
        self._fixed.update(used)

    def note_env_file(
        self, path: str, assigned: Mapping[str, str], environment: Mapping[str, str]
    ) -> None:
        """Record the variables of a service's env file. `path` is relative to the project."""
        record, earlier = EnvFileValues(path=path), dict[str, str]()
        values = ChainMap(self.completed(environment), earlier)
        used: set[str] = set()
        for name, value in assigned.items():
            template = _template_of("", value, values)
            used.update(templates.names_in(template))
            record.lines.append(to_bytes(f"{name}={template}"))
            earlier[name] = value
        self.note(used, environment)
        self._env_files[path] = record

    def reused_env_file(self, path: str, environment: Mapping[str, str]) -> dict[str, str] | None:
        """Return the variables that an env file had in the last release, if it may be reused."""
        record = self._earlier_file(path)
        if record is None or record.replaced or not self.known.reuses:
            return None
        assigned: dict[str, str] = {}
        values = ChainMap(self.completed(environment), assigned)
        for name, _, template in (to_text(line).partition("=") for line in record.lines):
            if name not in self._unstored:
                assigned[name] = InterpolatedText.of(template, values)
        self._reused.add(path)
        return assigned

    def replaces_env_file(self, path: str, service: str) -> bool:
        """Let the stored variables stand in for an env file that no deploy has had, if they can.

        They cannot for a service that runs with other variables, which it would lose.
        """
        record = self._earlier_file(path)
        is_new = all(each.name != service for each in self._previous.services)
        if not (record.replaced if record is not None else is_new and self._stored):
            return False
        self._env_files[path] = EnvFileValues(path=path, replaced=True)
        return True

    def describe(self, values: ApplicationValues) -> None:
        """Add what was recorded to the values of a description."""
        used = self._references
        values.references.update({n: to_bytes(t) for n, t in used.items() if t is not None})
        values.envFiles.extend(self._env_files[path] for path in sorted(self._env_files))
        values.fixed.extend(sorted(self._fixed))
        values.stored.update({name: self.known.stored[name] for name in self._filled})
        values.kept.extend(sorted(self._filled & self._shadowed))
        values.reused.extend(sorted(self._reused))

    def _earlier_file(self, path: str) -> EnvFileValues | None:
        return next((each for each in self._previous.envFiles if each.path == path), None)


def _template_of(name: str, value: str, values: Mapping[str, str]) -> str:
    """Return a template that gives the value of `name` again, from the other `values`."""
    template = value.template if isinstance(value, InterpolatedText) else None
    with contextlib.suppress(ValueError):
        is_usable = template is not None and name not in templates.names_in(template)
        if template and is_usable and templates.expand(template, values) == value:
            return template
    return templates.literal(value)
