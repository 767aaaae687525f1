"""The model: what must run, given the commands and the results that the cluster has reported.

It believes a reported result only if the result could be true. A release that works must succeed,
one that does not must fail, and a refusal needs a reason.
"""

from __future__ import annotations

from collections.abc import Container
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.applications.histories.clones import RESET_DEFAULT, Values
from tests.applications.histories.machine import Image, Program
from tests.applications.histories.projects import Project


class State(NamedTuple):
    """An application."""

    project: Project
    code: Image
    database: Image
    variables: dict[str, dict[str, str]]
    """What `app set` has given to each service. One that has left keeps it for its return."""
    references: dict[str, str]
    """What the variables of .env stand for."""
    stored: dict[str, str]
    """The stored variables that have been released."""
    shell: dict[str, str]
    """The values from the shell, which count instead of `references`."""
    is_compared: bool
    """Whether a deploy has stored the values of .env."""

    @property
    def code_services(self) -> list[str]:
        return [name for role, name in self.project.names.items() if role != "db"]

    def with_stored(self, stored: dict[str, str], named: Container[str] = ()) -> State:
        """A name that nothing refers to goes to the services with the code, when it changes."""
        variables = {
            service: {
                name: stored[name] if value == self.stored.get(name) else value
                for name, value in own.items()
                if name in stored or value != self.stored.get(name)
            }
            for service, own in self.variables.items()
        }
        for name in stored.keys() - {*self.references, *self.project.variables}:
            if name in named or stored[name] != self.stored.get(name):
                for service in self.code_services:
                    variables.setdefault(service, {})[name] = stored[name]
        references = {name: stored.get(name, value) for name, value in self.references.items()}
        ended = {n for n in stored if n in named or stored[n] != self.stored.get(n)}
        shell = {name: value for name, value in self.shell.items() if name not in ended}
        return self._replace(
            variables=variables, references=references, stored={**stored}, shell=shell
        )

    def with_variables_of(self, current: State) -> State:
        """Return this earlier state with all that was stored and set since."""
        names, present = self.project.names, current.project.names
        former = {present[role]: names[role] for role in names.keys() & present.keys()}
        left = {name: own for name, own in self.variables.items() if name not in former.values()}
        shell = {name: value for name, value in self.shell.items() if name in current.shell}
        result = self._replace(variables=left, shell=shell, is_compared=current.is_compared)
        result = result.with_stored(current.stored)
        for name, own in current.variables.items():
            if name in former or name not in former.values():
                for service in (former.get(name, name), name):
                    result.variables.setdefault(service, {}).update(own)
        return result

    @property
    def programs(self) -> list[Program]:
        project, found, password = self.project, [], self.references["PASSWORD"]
        for role, name in project.names.items():
            if role == "db":
                listed = (("PASSWORD", password),)
                found.append(Program(role, self.database, listed, "", has_media=False))
                continue
            variables = {"COLOR": self.references["COLOR"], "URL": f"db://{password}"}
            variables |= self.references if project.has_env_file else {}
            variables |= {"RESET": RESET_DEFAULT} | self.shell
            variables |= self.variables.get(name, {})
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
    """The services of a `set`. Without any, its variables are stored."""
    target: int = 0
    current: int = 0
    """The release that the user of an undo has meant to take back."""
    restores: bool = False
    """Whether an undo has `--variables restore`."""
    since: tuple[str, ...] = ()
    """The verbs of the releases after its target. It is "apply" if one released staged values."""
    filled: frozenset[str] = frozenset()
    """The references that were stored when a deploy was typed."""
    values: Values | None = None
    is_compared: bool = False
    """Whether it is a deploy, or `up` of a deployed project."""
    has_waited: bool = False
    """Whether it was typed in a clone without .env, while another release was under way."""
    serial: int = 0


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
    served: dict[int, State] = field(default_factory=dict)
    """Those that have succeeded, and those that were all ready when the next one took over."""
    unconfirmed: list[Command] = field(default_factory=list)
    """The command of the unfinished release, after those that it has taken over from."""
    owed: list[Command] = field(default_factory=list)
    """The `set` commands that a rollback took back although they had not failed."""
    store: dict[str, str] = field(default_factory=dict)
    """The stored variables, with the staged ones."""
    overwritten: dict[str, str | None] = field(default_factory=dict)
    """What `store` had before the commands in `unconfirmed`."""
    tried: set[Image] = field(default_factory=set)
    """The images of the database in the releases of `unconfirmed`."""
    proven: Image | None = None
    """The last of them that has been ready since, which a rollback must keep."""
    owes_migration: bool = False
    """Whether a first release has failed before its code started. A `set` then goes on with it."""

    def dismiss(self, command: Command, phase: str) -> None:
        """Take the result of a command that gets no release."""
        wanted = self._wanted_by(command)
        if phase == "Refused":
            # An undo says so if it would keep all that a deploy has changed.
            keeps = (
                wanted and command.target and self.served[command.target].stored != wanted.stored
            )
            if keeps and wanted.programs == self.state.programs:
                return
            assert wanted is None or self._detaches(command, wanted), "a sound command is refused"
        else:
            is_late = command.verb == "undo" and wanted is None
            is_same = wanted and self.state and wanted.programs == self.state.programs
            assert is_late or is_same, "the result is untrue: a change is called Unchanged"

    def begin(self, command: Command, number: int, *, has_served: bool) -> None:
        """Take the start of a release. `has_served` says that the one before it was all ready."""
        wanted = self._wanted_by(command)
        assert wanted is not None, f"what must be refused is released: {command}"
        is_undo_of_code = command.verb == "undo" and wanted.code != self.state.code
        if is_undo_of_code and (has_served or self.number in self.served):
            wanted = wanted._replace(database=self.state.database)
        if has_served:
            self.served[self.number] = self.state
            undos = (each for each in self.unconfirmed if each.verb == "undo")
            if self.good is None or any(each.target < self.good_number for each in undos):
                self._confirm()
        self._write_store(command, wanted, has_served=has_served)
        self.state, self.number = wanted, number
        self.unconfirmed.append(command)
        self.tried.add(wanted.database)

    def _write_store(self, command: Command, wanted: State, *, has_served: bool) -> None:
        """A password with which all pods were ready is a part of what a failure returns to."""
        released = self.state.stored if self.state else {}
        named = {} if command.services else dict(command.variables)
        named |= command.values.storing if command.values else {}
        password = released.get("PASSWORD") if has_served else None
        if password and self.good and password != self.good.stored.get("PASSWORD"):
            self.good = self.good.with_stored(self.good.stored | {"PASSWORD": password})
            self.overwritten.pop("PASSWORD", None)
        for name in {*released, *wanted.stored}:
            if name in named or self.store.get(name) == released.get(name) != wanted.stored.get(
                name
            ):
                self.overwritten.setdefault(name, self.store.pop(name, None))
                self.store |= {name: wanted.stored[name]} if name in wanted.stored else {}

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
        self.succeeded[number] = self.served[number] = state
        self._confirm()

    def note_database(self, image: Image) -> None:
        """Take the news that a database is ready."""
        self.proven = image if image in self.tried else self.proven

    def _wanted_by(self, command: Command) -> State | None:
        """Return what a command asks for, or None if that is impossible."""
        if command in self.owed:
            self.owed.remove(command)
        state = self.state
        if command.verb == "undo":
            target = self.served.get(command.target) if command.current == self.number else None
            return target and _undone(command, target, state)
        if command.verb == "copy":
            return state
        if command.verb == "set":
            if state is None or not {*command.services} <= {*state.project.names.values()}:
                return None
            named = {} if command.services else dict(command.variables)
            state = state.with_stored(self.store | named, named)
            for name in command.services:
                state.variables.setdefault(name, {}).update(command.variables)
            return state
        if command.project is None or not command.filled <= self.store.keys():
            return None
        names, variables = (state.project.names, {**state.variables}) if state else ({}, {})
        for role, name in command.project.names.items():  # They follow a service that is renamed.
            variables[name] = variables.get(name, {}) | variables.get(names.get(role, ""), {})
        references, storing, shell = command.values
        # It must not drop what .env has gained meanwhile, nor bring back what that has lost.
        is_stale = ("BANNER" in references) != ("BANNER" in self.store)
        may_be_stale = command.has_waited and command.project.has_env_file
        if may_be_stale and (is_stale or not state.is_compared):
            return None
        released = state.stored if state else {}
        described = State(
            command.project,
            *command.images,
            variables,
            references,
            released,
            {},
            command.is_compared,
        )
        store = {name: value for name, value in (self.store | storing).items() if value is not None}
        return described.with_stored(store)._replace(shell=shell)

    def _detaches(self, command: Command, wanted: State) -> bool:
        has_moved = self.state and self.state.project.media_roles != wanted.project.media_roles
        return bool(has_moved) and not command.allows_detach

    def _confirm(self) -> None:
        self.good, self.good_number = self.state, self.number
        self.unconfirmed, self.tried, self.proven, self.overwritten = [], set(), None, {}

    def _take_back(self) -> None:
        if self.good is not None:
            for command in self.unconfirmed:
                if command.verb == "set" and command is not self.unconfirmed[-1]:
                    self.owed.append(command)
                elif command.verb == "undo":  # It was meant to take back what came before it.
                    self.owed.clear()
            self.good = self.good._replace(database=self.proven or self.good.database)
            self.state, self.number = self.good, self.good_number
            restored = (self.store | self.overwritten).items()
            self.store = {name: value for name, value in restored if value is not None}
        self.unconfirmed, self.tried, self.proven, self.overwritten = [], set(), None, {}


def _undone(command: Command, target: State, current: State) -> State | None:
    """An undo takes back code. It changes the password only if it is asked to."""
    password = current.references["PASSWORD"]
    if command.restores or (
        command.since == ("set",) and target.references["PASSWORD"] == password
    ):
        return target
    wanted = target.with_variables_of(current)
    keeps = (wanted.stored, wanted.programs) != (target.stored, target.programs)
    has_no_code = command.since and {*command.since} <= {"set", "apply"}
    return None if wanted.references["PASSWORD"] != password or (keeps and has_no_code) else wanted
