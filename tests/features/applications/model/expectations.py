"""The model: what must run, given the commands and the results that the cluster has reported.

It believes a reported result only if the result could be true. A release that works must succeed,
one that does not must fail, and a refusal needs a reason.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from tests.features.applications.model.machine import Image, Program
from tests.features.applications.model.projects import Project


class State(NamedTuple):
    """An application."""

    project: Project
    code: Image
    database: Image
    variables: dict[str, dict[str, str]]
    """What `app set` has given to each service. One that has left keeps it for its return."""

    @property
    def programs(self) -> list[Program]:
        project, found = self.project, []
        for role, name in project.names.items():
            if role == "db":
                found.append(Program(role, self.database, (), "", has_media=False))
                continue
            variables = {"COLOR": project.color} | self.variables.get(name, {})
            listed = tuple(sorted(variables.items()))
            has_media = role in project.media_roles
            program = Program(role, self.code, listed, project.settings, has_media)
            found += [program] * project.replicas_of(role)
        return sorted(found)

    def broken(self, converted: Image | None) -> set[Program]:
        """Return the programs that cannot run, if a database of that image has had the files."""
        return {each for each in self.programs if each.fault(converted)}


class Command(NamedTuple):
    """What a user has typed."""

    verb: str
    """One of deploy, up, set, undo and copy."""
    project: Project | None = None
    """None if the files have a mistake that would lose something, or cannot work."""
    images: tuple[Image, ...] = ()
    """What the tags of the code and of the database stand for."""
    allows_detach: bool = False
    variables: tuple[tuple[str, str], ...] = ()
    services: tuple[str, ...] = ()
    """The services that had the code when a `set` was typed."""
    target: int = 0
    current: int = 0
    """The release that the user of an undo has meant to take back."""


@dataclass
class Expectation:
    """Follows one application's releases, as they begin and end."""

    state: State | None = None
    """What runs or is being rolled out."""
    number: int = 0
    """The release of `state`."""
    good: State | None = None
    """What a failure returns to. Without it, the objects of a failed release stay."""
    good_number: int = 0
    succeeded: dict[int, State] = field(default_factory=dict)
    unconfirmed: list[Command] = field(default_factory=list)
    """The command of the unfinished release, after those that it has taken over from."""
    owed: list[Command] = field(default_factory=list)
    """The `set` commands that a rollback took back although they had not failed."""

    tried: set[Image] = field(default_factory=set)
    """The images of the database in the releases of `unconfirmed`."""
    proven: Image | None = None
    """The last of them that has become ready since, which a rollback must keep."""
    owes_migration: bool = False
    """Whether a first release has failed before its code started. A `set` then goes on with it."""

    def dismiss(self, command: Command, phase: str) -> None:
        """Take the result of a command that gets no release."""
        wanted = self._wanted_by(command)
        if phase == "Refused":
            assert wanted is None or self._detaches(command, wanted), "a sound command is refused"
        else:
            is_late = command.verb == "undo" and wanted is None
            is_same = wanted and self.state and wanted.programs == self.state.programs
            assert is_late or is_same, "the result is untrue: a change is called Unchanged"

    def begin(self, command: Command, number: int, *, has_served: bool) -> None:
        """Take the start of a release. `has_served` says that the one before it was all ready."""
        wanted = self._wanted_by(command)
        assert wanted is not None, f"what must be refused is released: {command}"
        if self.good is None and has_served:
            self._confirm()
        self.state, self.number = wanted, number
        self.unconfirmed.append(command)
        self.tried.add(wanted.database)

    def end(self, phase: str, number: int, converted: Image | None) -> None:
        """Take the result of a release. `converted` is the database that last became ready."""
        assert (phase == "Superseded") == (number < self.number), f"release {number} is {phase}"
        if phase == "Superseded":
            return
        state, verb = self.state, self.unconfirmed[-1].verb
        resumes = verb == "set" and self.owes_migration
        migrates = (resumes or verb in ("deploy", "up")) and state.project.migrates
        migration_fails = migrates and state.code.fault == "migrate fails"
        broken = state.broken(converted)
        is_stuck = migration_fails or (migrates and any(each.role == "db" for each in broken))
        self.owes_migration = is_stuck and self.good is None
        if phase == "Failed":
            assert broken or migration_fails, "the result is untrue: a sound release has failed"
            self._take_back()
            return
        assert not migration_fails, "the result is untrue: a success after a failed migration"
        # `up` does not wait, and no release answers for what was broken before it.
        if migrates or verb != "up":
            if self.good is not None and self.good_number in self.succeeded:
                broken -= self.good.broken(converted)
            assert not broken, f"the result is untrue: a success, but these cannot run: {broken}"
        self.succeeded[number] = state
        self._confirm()

    def note_database(self, image: Image) -> None:
        """Take the news that a database has become ready."""
        self.proven = image if image in self.tried else self.proven

    def _wanted_by(self, command: Command) -> State | None:
        """Return what a command asks for, or None if that is impossible."""
        if command in self.owed:
            self.owed.remove(command)
        state = self.state
        if command.verb == "undo":
            return self.succeeded.get(command.target) if command.current == self.number else None
        names, variables = (state.project.names, {**state.variables}) if state else ({}, {})
        if command.verb in ("set", "copy"):
            for name in command.services:
                variables[name] = variables.get(name, {}) | dict(command.variables)
            is_possible = state and {*command.services} <= {*names.values()}
            return state._replace(variables=variables) if is_possible else None
        if command.project is None:
            return None
        for role, name in command.project.names.items():  # They follow a service that is renamed.
            variables[name] = variables.get(name, {}) | variables.get(names.get(role, ""), {})
        return State(command.project, *command.images, variables)

    def _detaches(self, command: Command, wanted: State) -> bool:
        has_moved = self.state and self.state.project.media_roles != wanted.project.media_roles
        return bool(has_moved) and not command.allows_detach

    def _confirm(self) -> None:
        self.good, self.good_number = self.state, self.number
        self.unconfirmed, self.tried, self.proven = [], set(), None

    def _take_back(self) -> None:
        if self.good is not None:
            for command in self.unconfirmed:
                if command.verb == "set" and command is not self.unconfirmed[-1]:
                    self.owed.append(command)
                elif command.verb == "undo":  # It was meant to take back what came before it.
                    self.owed.clear()
            self.good = self.good._replace(database=self.proven or self.good.database)
            self.state, self.number = self.good, self.good_number
        self.unconfirmed, self.tried, self.proven = [], set(), None
