"""What the cluster has for each name and each env file of a project, as templates.

Values are in the stored variables, and the last release says which file each came from. A release
that has stored nothing has the values themselves, and the next deploy stores them. That is one of
`compose up` before the first deploy, or one from before version 0.6.0.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from types import MappingProxyType
from typing import NamedTuple

from holdfast.api.applications.v1.applications_pb2 import ApplicationValues, EnvFileValues
from holdfast.applications.compose.value_rule import ValueAnswer
from holdfast.applications.model import templates
from holdfast.applications.model.templates import to_bytes, to_text

SETTINGS_PREFIX = "COMPOSE_"
"""These variables select the files and the project, which must be known before the cluster is."""


class KnownValues(NamedTuple):
    """What the cluster has for one application, and how a command uses that."""

    stored: Mapping[str, bytes] = MappingProxyType({})
    """The stored variables, with the staged ones."""
    previous: ApplicationValues | None = None
    """The values of the last release."""
    is_deploy: bool = False
    """Whether `value_rule` applies."""
    is_first: bool = False
    """Whether the application was never deployed."""
    reads_machine: bool = True
    """Whether the shell and the env files that Git does not track count at all."""
    advice: str = ""
    """The command that stores a variable, if there is a cluster to store it in."""
    answer: ValueAnswer | None = None
    disputed: Collection[str] = ()
    """The names that it is the answer for. `ValueLedger.answered` sets both."""

    def answer_for(self, name: str) -> ValueAnswer | None:
        """Return the answer that was given for a name, if any."""
        return self.answer if name in self.disputed else None


class StoredValues:
    """The stored variables and the last release's values, arranged for `value_rule`."""

    def __init__(self, known: KnownValues) -> None:
        self.known, stored = known, known.stored
        self.previous = previous = known.previous or ApplicationValues()
        self.stored = {name: to_text(value) for name, value in stored.items()}
        self.files = {each.path: each for each in previous.envFiles}
        """The record of each service's env file, by its path."""
        self.interpolated = {
            name: each.path
            for each in previous.interpolationFiles
            for name in (*each.storedAs, *lines_of(each))
        }
        """The env file from which each ${NAME} was stored."""
        self.last_shell = {n: templates.literal(to_text(v)) for n, v in previous.shell.items()}
        self.unstored = {n: to_text(t) for n, t in previous.references.items() if n not in stored}
        """What ${NAME} stood for in a release that has stored nothing. Its origin is not known."""
        self.references = {
            name: template
            for each in previous.interpolationFiles
            for name, template in lines_of(each).items()
        } | {
            name: templates.literal(value)
            for name, value in self.stored.items()
            if not name.startswith(SETTINGS_PREFIX)
        }
        """What the cluster has for each ${NAME}."""
        self._leaving = previous.stored.keys() - stored.keys()
        """The variables whose removal is staged."""
        self.lines: dict[str, set[str]] = {}
        """The templates that the services' env files have for each name that they do not store."""
        for record in previous.envFiles:
            for name, template in lines_of(record).items():
                self.lines.setdefault(name, set()).add(template)

    def bound_in(self, path: str) -> dict[str, str]:
        """Return the stored variable of each name in a service's env file."""
        record = self.files.get(path, EnvFileValues())
        return {name: key for name, key in record.storedAs.items() if key in self.stored}

    def lines_in(self, path: str) -> dict[str, str]:
        """Return the template of each name that a service's env file has in the cluster."""
        found = lines_of(self.files.get(path, EnvFileValues()))
        found = {name: template for name, template in found.items() if name not in self._leaving}
        # Files that give a name different values mean different things by it.
        keys = {name: name for name in found.keys() & self.stored if len(self.lines[name]) == 1}
        keys |= self.bound_in(path)
        return found | {name: templates.literal(self.stored[key]) for name, key in keys.items()}


def lines_of(record: EnvFileValues) -> dict[str, str]:
    """Return the templates of the variables that an env file does not store."""
    parts = (to_text(line).partition("=") for line in record.lines)
    return {name: template for name, _, template in parts}


def record_of(path: str, lines: Mapping[str, str], stored_as: Mapping[str, str]) -> EnvFileValues:
    """Return the record of an env file, which does not depend on the order of its lines."""
    listed = [to_bytes(f"{name}={lines[name]}") for name in sorted(lines)]
    return EnvFileValues(path=path, lines=listed, storedAs=stored_as)
