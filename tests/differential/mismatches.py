"""A fact on which the engines differ, with what a scenario tells about its possible causes."""

from __future__ import annotations

import itertools
import re
from collections.abc import Sequence
from typing import NamedTuple

from tests.differential import images
from tests.differential.projects import DrawnService, Tree
from tests.differential.scenarios import CRASH, ScenarioStep

_EQUIVALENTS = {"init": (None, False), "pids_limit": (None, -1), "user": ("0", "root")}
"""The values of some keys that mean the same."""


class Mismatch(NamedTuple):
    """A fact with another value than in Docker. None means that it was not reported."""

    history: Sequence[ScenarioStep]
    """The steps so far, of which the last has shown it."""
    subject: str
    """A service, "command" for the output of the step's command, or "host"."""
    fact: str
    docker: str | None
    holdfast: str | None

    def __str__(self) -> str:
        where = f"step {len(self.history) - 1} ({self.step}): {self.subject}: {self.fact}"
        return f"{where}: {self.docker!r} in Docker, but {self.holdfast!r}"

    @property
    def identity(self) -> tuple[object, ...]:
        """Return what is the same if a later step shows the same difference."""
        return self[1:]

    @property
    def step(self) -> ScenarioStep:
        return self.history[-1]

    @property
    def service(self) -> DrawnService:
        """Return the service that it concerns, or in which the step's command has run."""
        services = self.step.project.services
        return next(
            services[w] for w in (self.subject, *self.step.words, *services) if w in services
        )

    @property
    def keys(self) -> Tree:
        return self.service.keys

    @property
    def peer(self) -> DrawnService | None:
        """Return the service on whose port a connection was tried."""
        services = self.step.project.services.values()
        return next((each for each in services if self.fact.endswith(f":{each.port}")), None)

    @property
    def mount(self) -> str | None:
        """Return "named", "anonymous", "bind" or "tmpfs" for a file, or None if it has no mount."""
        path = self.fact.partition(" ")[2] + "/"
        found = self.step.project.mounts_of(self.service)
        return next((kind for target, kind in found.items() if path.startswith(f"{target}/")), None)

    @property
    def is_in_tmpfs(self) -> bool:
        return self.mount == "tmpfs"

    @property
    def has_only_more(self) -> bool:
        """Return whether Holdfast has all that Docker has of a file, which has the same mode."""
        if self.docker is None or self.holdfast is None:
            return self.docker is None
        if self.fact.startswith("text "):
            return _marks(self.docker) <= _marks(self.holdfast)
        return self.docker.split()[1:] == self.holdfast.split()[1:]

    @property
    def has_earlier_marks(self) -> bool:
        """Return whether Holdfast's file has marks from before the first one in Docker's."""
        docker, holdfast = _marks(self.docker), _marks(self.holdfast)
        return bool(docker and holdfast) and min(holdfast) < min(docker)

    @property
    def is_always_root(self) -> bool:
        """Return whether all services of all steps have had the right to write anywhere."""
        services = (each for step in self.history for each in step.project.services.values())
        users = {
            each.keys.get("user", images.SETTINGS[each.image].get("User")) for each in services
        }
        return users <= {None, "0", "root"}

    def has_stopped(self, step: ScenarioStep) -> bool:
        """Return whether a step leaves the service without a running container."""
        name, policy = self.service.name, self.keys.get("restart", "no")
        if step.verb == CRASH:
            is_over = policy == "no" or (policy.startswith("on-failure") and step.words[2] == "0")
            return is_over and step.words[1] == name
        return step.words in (("stop",), ("stop", name), ("kill", name), ("scale", f"{name}=0"))

    def replaces_only_in_cluster(self, step: ScenarioStep) -> bool:
        """Return whether a step may give the service a new pod, where Docker keeps its container.

        Docker restarts a container that follows another, and mounts the files of secrets.
        """
        mates, services = step.project.pod_of(self.service), step.project.services
        followed = [services[name] for each in mates for name in each.followed]
        mounted = str([s.keys.get(key) for s in mates + followed for key in ("secrets", "configs")])
        source = {"password.txt": "'password'", "conf/main.conf": "'main'"}.get(step.change)
        before = next((a for a, b in itertools.pairwise(self.history) if b is step), step)
        counts = {each.replicas(self.service) for each in (before, step)}
        if counts == {1, 3} and "named" in step.project.mounts_of(self.service).values():
            return True
        if step.change == ".env" and "'inline'" in mounted:
            return True
        if source:
            return source in mounted
        others = [each.name for each in mates + followed if each.name != self.service.name]
        is_shared = step.change in (".env", "app.env") or step.change.rpartition(" ")[2] in others
        return bool(others) and is_shared

    def is_without_effect(self, number: int) -> bool:
        """Return whether a step changes a key in vain, in the service or in one that it follows."""
        key, _, name = self.history[number].change.partition(" of ")
        lenders = [each.partition(":")[0] for each in self.keys.get("volumes_from", ())]
        if key in (".env", "app.env"):
            return bool(lenders) and "env_file" not in self.keys and "SHADE" not in str(self.keys)
        if name not in (self.service.name, *self.service.followed):
            return name in lenders
        steps = self.history[number - 1 : number + 1]
        values = [step.project.services[name].keys.get(key) for step in steps]
        return key == "logging" or all(each in _EQUIVALENTS.get(key, ()) for each in values)

    def is_without_value(self, variable: str) -> bool:
        """Return whether the service lists a variable, but gives it no value."""
        given = self.keys.get("environment", ())
        return variable in given and (isinstance(given, list) or given[variable] is None)


def _marks(text: str | None) -> set[str]:
    """Return the lines of a file, in which a probe has noted the steps that it has seen."""
    return set(re.findall(r"\w+(?=~)", text or ""))
