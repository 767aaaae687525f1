"""The rules of `develop.watch`: which files of this machine concern a service, and how.

Source: "Compose Develop Specification", and "Use Compose Watch" in Docker's manual.
"""

from __future__ import annotations

import os
import posixpath
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from holdfast.applications.compose.errors import invalid, located
from holdfast.cli.features.images import contexts
from holdfast.cli.features.images.ignore_files import IgnoreRules

if TYPE_CHECKING:
    from holdfast.applications.compose.projects import ComposeProject
    from holdfast.applications.compose.reading import Tree

_NEVER_WATCHED = ".git .idea *~ .#* #*# 4913 .*.sw[nopx] .*.kate-swp *___jb_*___ *-go-tmp-umask"
"""The names of repositories' data, and of the temporary files of editors and compilers."""


class WatchAction(StrEnum):
    """What a changed file leads to."""

    REBUILD = "rebuild"
    RESTART = "restart"
    SYNC = "sync"
    SYNC_EXEC = "sync+exec"
    SYNC_RESTART = "sync+restart"

    @property
    def syncs(self) -> bool:
        """Whether the file is copied into the containers."""
        return self.startswith("sync")

    @property
    def restarts_after_sync(self) -> bool:
        """Whether the containers restart once they have the file."""
        return self is WatchAction.SYNC_RESTART


class WatchHook(NamedTuple):
    """The command of a `sync+exec` rule."""

    command: tuple[str, ...]
    user: str = ""
    working_dir: str = ""
    environment: tuple[str, ...] = ()
    """Each is NAME=VALUE."""


class PathPatterns(NamedTuple):
    """Patterns like those of `.dockerignore`, and the directory to which they are relative."""

    directory: str
    rules: IgnoreRules

    def match(self, path: str) -> bool:
        """Return whether they select a path."""
        relative = _below(self.directory, path)
        return relative is not None and relative != "" and self.rules.excludes(relative)

    def match_all_below(self, path: str) -> bool:
        """Return whether they select a directory with all that it can contain."""
        relative = _below(self.directory, path)
        return relative is not None and relative != "" and self.rules.excludes_all_below(relative)


@dataclass(frozen=True, slots=True, eq=False)
class WatchRule:
    """One entry of `develop.watch`. All paths of this machine are absolute and have no links."""

    service: str
    action: WatchAction
    path: str
    target: str = ""
    """Where `path` is in the containers, if the action syncs."""
    ignored: Sequence[PathPatterns] = ()
    included: PathPatterns | None = None
    """None includes everything."""
    initial_sync: bool = False
    hook: WatchHook | None = None
    mounted: Sequence[str] = ()
    """The sources of bind mounts, which a sync would copy onto themselves."""

    def is_mounted(self, path: str) -> bool:
        """Return whether a path is in one of `mounted`."""
        return any(_below(source, path) is not None for source in self.mounted)

    def covers(self, path: str) -> bool:
        """Return whether a change of a file or directory sets off the action."""
        if _below(self.path, path) is None or any(each.match(path) for each in self.ignored):
            return False
        return not self.is_mounted(path) and (self.included is None or self.included.match(path))

    def reaches(self, directory: str) -> bool:
        """Return whether the rule may cover a directory, or anything in it."""
        if _below(self.path, directory) is None:
            return _below(directory, self.path) is not None
        is_ignored = any(each.match_all_below(directory) for each in self.ignored)
        return not (is_ignored or self.is_mounted(directory))

    def target_of(self, path: str) -> str:
        """Return where a path that the rule covers is in the containers."""
        return posixpath.normpath(posixpath.join(self.target, _below(self.path, path) or ""))


def rules_of(
    project: ComposeProject, services: Sequence[str], warn: Callable[[str], None]
) -> list[WatchRule]:
    """Return the rules of some services, of which there must be one. Raises ApiError."""
    rules = []
    for name in services:
        for index, entry in enumerate(project.services[name].get("develop", {}).get("watch", ())):
            with located(key := f"services.{name}.develop.watch[{index}]"):
                rule = _parse(project, name, entry)
            if rule.is_mounted(rule.path):
                warn(f"{key}: {entry['path']} is not watched, because it is in a bind mount")
            else:
                rules.append(rule)
    if not rules:
        reason = "none of the selected services is configured for watch: add `develop.watch` to one"
        raise invalid(project.source, reason)
    return rules


def _parse(project: ComposeProject, name: str, entry: Tree) -> WatchRule:
    service, action = project.services[name], WatchAction(entry["action"])
    if action is WatchAction.REBUILD and "build" not in service:
        raise invalid("action", "rebuild needs a service that has a `build`")
    if action.syncs and "target" not in entry:
        raise invalid("target", f"{action} needs the path in the container")
    path = os.path.realpath(entry["path"])
    patterns = [*entry.get("ignore", ()), *(f"**/{each}" for each in _NEVER_WATCHED.split())]
    with located("ignore"):
        ignored = [_patterns(path, patterns), *_ignored_by_build(service.get("build", {}))]
    with located("include"):
        included = _patterns(path, entry["include"]) if "include" in entry else None
    binds = (each["source"] for each in project.mounts_of(name) if each["type"] == "bind")
    is_initial = entry.get("initial_sync") or entry.get("x-initialSync")
    return WatchRule(
        name,
        action,
        path,
        "/" + entry.get("target", "").lstrip("/"),
        ignored,
        included,
        initial_sync=bool(is_initial and action.syncs),
        hook=_hook(project, name, entry) if action is WatchAction.SYNC_EXEC else None,
        mounted=[*map(os.path.realpath, binds)] if action.syncs else (),
    )


def _hook(project: ComposeProject, name: str, entry: Tree) -> WatchHook:
    hook = entry.get("exec", {})
    if not hook.get("command"):
        raise invalid("exec.command", "sync+exec needs a command")
    if hook.get("privileged") and not project.services[name].get("privileged"):
        raise invalid("exec.privileged", "a command cannot have more privileges than its service")
    values = {
        key: project.environment.get(key) if value is None else value
        for key, value in hook.get("environment", {}).items()
    }
    environment = tuple(f"{key}={value}" for key, value in values.items() if value is not None)
    return WatchHook(
        tuple(hook["command"]), hook.get("user", ""), hook.get("working_dir", ""), environment
    )


def _ignored_by_build(build: Tree) -> list[PathPatterns]:
    if not (folder := Path(build.get("context", ""))).is_absolute():
        return []
    dockerfile = folder / build["dockerfile"] if "dockerfile" in build else None
    try:
        text = contexts.read_ignore_file("docker", folder, dockerfile)
    except OSError as error:
        raise invalid(str(error.filename), str(error.strerror)) from None
    return [PathPatterns(os.path.realpath(folder), IgnoreRules(text))]


def _patterns(directory: str, patterns: Sequence[str]) -> PathPatterns:
    return PathPatterns(directory, IgnoreRules("\n".join(patterns)))


def _below(directory: str, path: str) -> str | None:
    """Return a path relative to a directory, "" if they are equal, and None if it is outside."""
    prefix = directory.rstrip("/") + "/"
    return path[len(prefix) :] if f"{path}/".startswith(prefix) else None
