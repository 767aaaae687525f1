"""Read a Compose project: find its files, and resolve variables, overrides, includes and extends.

Files are read through a `ProjectFiles`, so this module decides everything and touches nothing.
Source: the packages `cli` and `loader` of compose-go 2.16.

Holdfast has a loader of its own so that Docker is not a dependency.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from holdfast.api.errors import ApiError
from holdfast.applications.compose import documents, environments, variables
from holdfast.applications.compose.documents import ComposeDocument
from holdfast.applications.compose.environments import EnvironmentPart, Environments
from holdfast.applications.compose.errors import invalid, located
from holdfast.applications.compose.known_values import DOTENV, KnownValues, ValueLedger
from holdfast.applications.compose.remarks import LoadRemarks
from holdfast.applications.compose.sections import DEFAULT_CONTEXT, SECTIONS
from holdfast.applications.compose.value_scopes import EnvFile, ValueScope
from holdfast.applications.model.templates import is_private, names_in

if TYPE_CHECKING:
    from holdfast.applications.compose.folders import FolderScan
    from holdfast.applications.compose.projects import ComposeProject

FILE_NAMES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
OVERRIDE_NAMES = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)
STDIN = "-"
DEPTH_MAX = 16
"""The limit on a chain of `include` or `extends`."""
FILES_MAX = 256
"""The limit on the Compose files that one project reads."""
COPY_BYTES_MAX = 160 << 10
"""The limit on the files in one ConfigMap or Secret, which must fit its last-applied annotation."""
COPY_ENTRIES_MAX = 200
"""The limit on their number, with their directories."""
_REMOTE = re.compile(r"\w+://|git@|github\.com/")
_PROCESS_PATH = re.compile(r"services\.(.+?)\.(?:command|entrypoint|environment(?:\.(.+)|(\[)))")
_TEMPLATE_PATH = re.compile(
    r"x-|configs\..+\.content$|services\..+?\.(command|entrypoint|environment|healthcheck\.test"
    r"|pre_start\[\d+\]\.(command|entrypoint|environment)|post_start|pre_stop"
    r"|x-holdfast\.release)\b"
)
"""Matches the places whose templates a description keeps, and the usual ones of anchors."""


class BoundFile(NamedTuple):
    """A regular file at or below the source of a bind mount."""

    data: bytes
    is_executable: bool


class ProjectFiles(Protocol):
    """The file system, as reading and conversion need it. Paths are absolute."""

    def is_file(self, path: str) -> bool:
        """Return whether something other than a directory exists at `path`."""

    def read(self, path: str) -> bytes:
        """Return the contents of a file, or of standard input for `STDIN`. Raises ApiError."""

    def is_tracked(self, path: str) -> bool:
        """Return whether Git tracks a file, so that every clone has it."""

    def untracked(self, path: str) -> Sequence[str]:
        """Return the files at or below a path that its Git repository lacks, if it is in one."""

    def snapshot(self, path: str) -> dict[str, BoundFile] | None:
        """Return the files below `path` by relative path, or the file itself under the key "".

        A missing path has no files. None means that the contents are too large or cannot be copied.
        """

    def scan(
        self,
        path: str,
        project: str,
        private: Collection[str] = (),
        skipped: Collection[str] = (),
        *,
        follows_links: bool = True,
    ) -> FolderScan:
        """Return what is at or below a path in the directory `project`, without `.git`.

        It leaves out the `private` files below it, and the `skipped` paths, which are relative to
        it. Only a link in `path` itself is followed, and never out of the project. Raises
        ValueError with the rest of a sentence about the path, also if it exceeds a limit.
        """


@dataclass(frozen=True, slots=True)
class LoadOptions:
    """The command line and the environment that select a project."""

    working_directory: str
    environment: Mapping[str, str]
    files: Sequence[str] = ()
    name: str = ""
    directory: str = ""
    env_files: Sequence[str] = ()
    profiles: Sequence[str] = ()
    target: str = ""
    """The named environment that --to selects."""
    finds_override: bool = True
    """Whether compose.override.yaml counts without being named. It never does with a `target`."""
    known: KnownValues | None = None
    """The values that the cluster has for the project."""
    rewrite: Callable[[dict[str, Any]], dict[str, Any]] | None = None
    """Returns what to read in place of a document, before its variables are expanded."""


class ProjectOutline(NamedTuple):
    """What a command must know about a project before it turns to a cluster."""

    name: str
    is_name_given: bool
    """Whether the name comes from a file, a flag or a variable, and not from the directory."""
    directory: str
    paths: Sequence[str]
    variables: Mapping[str, str]
    """Those of the shell and of `.env`."""
    environments: Environments

    @property
    def source(self) -> str:
        """The Compose files, for error messages."""
        return ", ".join(self.paths)


def find_files(options: LoadOptions, files: ProjectFiles) -> list[str]:
    """Return the Compose files that the options name, or those of the nearest directory, if any."""
    cwd = options.working_directory
    separator = options.environment.get("COMPOSE_PATH_SEPARATOR") or ":"
    named = options.files or options.environment.get("COMPOSE_FILE", "").split(separator)
    if any(named):
        return [path if path == STDIN else _absolute(cwd, path) for path in named if path]
    directory = _absolute(cwd, options.directory)
    while True:
        main, override = (
            [path for name in names if files.is_file(path := posixpath.join(directory, name))]
            for names in (FILE_NAMES, OVERRIDE_NAMES)
        )
        if main:
            return main[:1] + (
                override[:1] if options.finds_override and not options.target else []
            )
        if directory == posixpath.dirname(directory):
            return []
        directory = posixpath.dirname(directory)


def outline(
    options: LoadOptions, files: ProjectFiles, warn: Callable[[str], None]
) -> ProjectOutline | None:
    """Return the name and the environments of a project, or None if there is no Compose file.

    This needs none of the services' variables and files. Raises ApiError.
    """
    return _Loader(files, warn, options.environment.get("HOME", "/")).outline(options)


def load(options: LoadOptions, files: ProjectFiles, warn: Callable[[str], None]) -> ComposeProject:
    """Return the project with all its services. Raises ApiError that names the file and the key."""
    from holdfast.applications.compose import projects

    loader = _Loader(files, warn, options.environment.get("HOME", "/"), options.known)
    if (found := loader.outline(options)) is None:
        raise missing_file(options)
    loader.rewrite = options.rewrite
    name, directory, source = found.name, found.directory, found.source
    ledger, values = loader.remarks.values, loader.values
    values = ledger.scope({**values.shell, "COMPOSE_PROJECT_NAME": name}, values.files)
    profiles = options.profiles or values.values.get("COMPOSE_PROFILES", "").split(",")
    if not options.files:
        ledger.note_setting("COMPOSE_FILE", "-f", values)
    if not (options.profiles or options.target):
        ledger.note_setting("COMPOSE_PROFILES", "--profile", values)
    parts: Sequence[EnvironmentPart] = ()
    if options.target:
        environments.check_known(found.environments, options.target, source)
        parts = found.environments[options.target]
        # What a laptop enables for development must not reach a named environment.
        profiles = [*options.profiles, *environments.profiles_of(parts)]
    model = loader.model(found.paths, _Scope(directory, values, ()), parts)
    loader.remarks.cut_commands = [
        (service, key)
        for service, settings in model["services"].items()
        for key in ("entrypoint", "command", "pre_start", "post_start", "pre_stop")
        if _is_cut(settings.get(key))
    ]
    loader.remarks.writable_mounts = {
        (service, mount.get("target", ""))
        for service, settings in model["services"].items()
        for mount in settings.get("volumes", ())
        if mount.get("read_only") is False
    }
    with located(source):
        model = projects.normalize(model, name)
    active = frozenset(profile.strip() for profile in profiles)
    included = {n: scope for n, scope in loader.included_values.items() if n not in values.values}
    for variable in _mounted_variables(model):
        ledger.note_names([variable], included.get(variable, values))
    environment = {name: scope.values[name] for name, scope in included.items()} | values.values
    return projects.ComposeProject(
        name, directory, source, model, environment, active, loader.remarks
    )


def missing_file(options: LoadOptions) -> ApiError:
    """Return the error for options that select no Compose file."""
    cwd = options.working_directory
    return invalid("", f"there is no compose.yaml in {cwd} or above it; name a file with -f")


def check_name(name: str) -> None:
    """Raise ApiError unless `name` is a valid project name."""
    if not re.fullmatch(r"[a-z0-9][a-z0-9_-]*", name):
        reason = "must start with a letter or digit, and have only a-z, 0-9, - and _"
        raise invalid("", f'the project name "{name}" {reason}')


class _Scope(NamedTuple):
    """What the files of one project, or of one included project, have in common."""

    directory: str
    """The base of relative paths."""
    values: ValueScope
    includers: tuple[str, ...]
    """The files whose `include` led here."""


class _Loader:
    """Reads the files of one project, each at most once."""

    def __init__(
        self,
        files: ProjectFiles,
        warn: Callable[[str], None],
        home: str,
        known: KnownValues | None = None,
    ) -> None:
        self._files = files
        self._warn = warn
        self._home = home
        self._parsed: dict[str, list[ComposeDocument]] = {}
        self._count = 0
        self._directory = "/"
        self._values = ValueLedger(known)
        self.remarks = LoadRemarks(values=self._values)
        self.values = self._values.scope({})
        """The values of the main project, once `outline` has found it."""
        self._named_files: set[str] | None = None
        """The env files that the selected environment and the flags name, if there is one."""
        self.rewrite: Callable[[dict[str, Any]], dict[str, Any]] | None = None
        self.included_values: dict[str, ValueScope] = {}
        """The included project that gives a value to each variable of its secrets and configs."""

    def outline(self, options: LoadOptions) -> ProjectOutline | None:
        """Find the files, and return what they say about the whole project."""
        cwd = options.working_directory
        env_names = options.env_files or options.environment.get("COMPOSE_ENV_FILES", "").split(",")
        env_files = [_absolute(cwd, path) for path in env_names if path]

        def directory_of(paths: Sequence[str]) -> str:
            if options.directory or not paths or paths[0] == STDIN:
                return _absolute(cwd, options.directory)
            return posixpath.dirname(paths[0])

        if options.target:
            self._named_files = {*env_files}
        # The env file can set COMPOSE_FILE, which can in turn change the project directory.
        first_directory = directory_of(find_files(options, self._files) if options.files else ())
        self._directory = first_directory
        values = self._with_files(
            self._values.scope(options.environment), first_directory, env_files
        )
        if not (paths := find_files(replace(options, environment=values.values), self._files)):
            return None
        self._directory = directory = directory_of(paths)
        if directory != first_directory and not env_files:
            values = self._with_files(values, directory, ())
        self.values, environment = values, values.values
        given = options.name or environment.get("COMPOSE_PROJECT_NAME", "")
        if given:
            check_name(given)
        given = given or self._declared_name(paths, environment)
        name = re.sub(r"[^a-z0-9_-]", "", (given or posixpath.basename(directory)).lower())
        if not (name := name.lstrip("_-")):
            raise invalid(paths[0], "the project has no usable name; give it one with -p")
        named = environments.collect((path, each) for path in paths for each in self._parse(path))
        return ProjectOutline(name, bool(given), directory, paths, environment, named)

    def _with_files(self, outer: ValueScope, directory: str, paths: Sequence[str]) -> ValueScope:
        """Return the values of `outer`, and below them those of env files or a directory's .env."""
        scope, files = outer, list[EnvFile]()
        for path in paths or filter(self._files.is_file, [posixpath.join(directory, DOTENV)]):
            if file := self._counting_file(path, scope.values):
                files.insert(0, file)
                scope = self._values.scope(outer.shell, [*outer.files, *files])
        return scope

    def _counting_file(
        self, path: str, visible: Mapping[str, str], *, is_raw: bool = False
    ) -> EnvFile | None:
        """Return an env file, unless it is one of this machine's that a deploy must not read."""
        known = self._values.known
        is_tracked = known.is_deploy and self._files.is_file(path) and self._files.is_tracked(path)
        is_named = self._named_files is None or path in self._named_files
        if known.is_deploy and not (is_tracked or (is_named and known.reads_machine)):
            return None
        assigned = self._env_file(path, visible, is_raw=is_raw)
        return EnvFile(posixpath.relpath(path, self._directory), assigned, visible, is_tracked)

    def _declared_name(self, paths: Sequence[str], environment: Mapping[str, str]) -> str:
        """Return the last top-level `name` of the files, or ""."""
        name = ""
        for path in paths:
            for document in self._parse(path):
                with located(f"{path}: name"):
                    text = str(document.tree.get("name") or "")
                    name = (
                        str(variables.FileInterpolator(environment, self._warn).tree(text)) or name
                    )
        return name

    def model(
        self, paths: Sequence[str], scope: _Scope, parts: Sequence[EnvironmentPart] = ()
    ) -> dict[str, Any]:
        """Return the merged files and parts of an environment, with the variables resolved."""
        from holdfast.applications.model import validation

        model: dict[str, Any] = {}
        for path in paths:
            for document in self._documents(path, scope):
                with located(path):
                    model = self._merged(model, document, path, scope)
        for part in parts:
            with located(part.location):
                document = self._canonical(part.override, scope)
                self._resolve_paths(document.tree, scope.directory)
                if self._named_files is not None:
                    self._named_files.update(_env_files_in(document.tree, scope.directory))
                model = documents.without(model, environments.replaced_hosts(document.tree))
                model = self._merged(model, document, part.path, scope)
        if len(model["services"]) > validation.SERVICES_MAX:
            raise invalid(paths[0], f"services: there are more than {validation.SERVICES_MAX}")
        for name, service in model["services"].items():
            with located(f"{paths[0]}: services.{name}"):
                self._resolve_variables(name, service, scope.values)
        return model

    def _merged(
        self, model: dict[str, Any], document: ComposeDocument, path: str, scope: _Scope
    ) -> dict[str, Any]:
        tree = self._with_includes(document.tree, path, scope)
        bases = {path: ComposeDocument(tree, document.resets)}
        services = {
            name: self._extended(name, path, scope, bases, ()) for name in tree.get("services", {})
        }
        earlier = documents.without(model, document.resets)
        merged: dict[str, Any] = documents.merge(earlier, tree | {"services": services})
        return merged

    def _parse(self, path: str) -> list[ComposeDocument]:
        if path not in self._parsed:
            data = self._files.read(path)
            with located(path):
                self._parsed[path] = documents.parse(data)
        return self._parsed[path]

    def _documents(self, path: str, scope: _Scope) -> list[ComposeDocument]:
        """Return a file's documents, interpolated, in long form and with absolute paths."""
        canonical = []
        for document in self._parse(path):
            self._count += 1
            if self._count > FILES_MAX:
                raise invalid(path, f"the project has more than {FILES_MAX} files")
            with located(path):
                canonical.append(
                    self._canonical(environments.without_environments(document), scope)
                )
            self._resolve_paths(canonical[-1].tree, scope.directory)
        return canonical

    def _canonical(self, document: ComposeDocument, scope: _Scope) -> ComposeDocument:
        from holdfast.applications.compose import schema

        ledger = self._values
        values, advice = scope.values, ledger.known.advice
        interpolator = variables.FileInterpolator(values.values, self._warn, advice)
        written = self.rewrite(document.tree) if self.rewrite else document.tree
        tree = schema.canonical(interpolator.tree(written))
        used = interpolator.used
        ledger.note(used.values(), values)
        fixed = (used[path] for path in used if not _TEMPLATE_PATH.match(path))
        ledger.note_fixed(name for template in fixed for name in names_in(template))
        for value in interpolator.incomplete:
            self._record_incomplete(value)
        return ComposeDocument(tree, document.resets)

    def _record_incomplete(self, value: variables.IncompleteValue) -> None:
        if (match := _PROCESS_PATH.match(value.path)) is None:
            return
        service, name, is_listed = match.groups()
        if name or is_listed:
            entry = value.text if is_listed else f"{name}={value.text}"
            self.remarks.incomplete_entries[entry] = value.variable
        elif is_private(value.variable):
            self.remarks.incomplete_commands[service] = value.variable

    def _with_includes(self, tree: dict[str, Any], path: str, scope: _Scope) -> dict[str, Any]:
        included: dict[str, Any] = {}
        for entry in tree.pop("include", ()):
            paths = [self._local(scope.directory, name, "include") for name in entry["path"]]
            includers = (*scope.includers, path)
            if not paths or set(paths) & set(includers) or len(includers) > DEPTH_MAX:
                reason = f"is empty, forms a cycle, or is nested more than {DEPTH_MAX} deep"
                raise invalid("include", reason)
            directory = entry.get("project_directory", posixpath.dirname(paths[0]))
            directory = _absolute(scope.directory, directory)
            env_files = [_absolute(scope.directory, name) for name in entry.get("env_file", ())]
            present = [each for each in env_files if not self._is_remembered(each)]
            values = scope.values
            if present or not env_files:
                values = self._with_files(values, directory, present)
            model = self.model(paths, _Scope(directory, values, includers))
            sections = {key: model[key] for key in SECTIONS if key in model}
            self._keep_included_values(sections, values)
            included = documents.merge(included, sections)
        merged: dict[str, Any] = documents.merge(included, tree)
        return merged

    def _is_remembered(self, path: str) -> bool:
        """Return whether an included project's env file is absent, but was stored."""
        name = posixpath.relpath(path, self._directory)
        return not self._files.is_file(path) and self._values.has_interpolated(name)

    def _keep_included_values(self, model: dict[str, Any], scope: ValueScope) -> None:
        sources = (each for key in ("secrets", "configs") for each in model.get(key, {}).values())
        for name in {each.get("environment", "") for each in sources} & scope.values.keys():
            if self.included_values.setdefault(name, scope).values[name] != scope.values[name]:
                reason = f"two projects give the variable {name} of a secret or config other values"
                raise invalid("include", f"{reason}; rename it in one of them")

    def _extended(
        self,
        name: str,
        path: str,
        scope: _Scope,
        bases: dict[str, ComposeDocument],
        chain: tuple[tuple[str, str], ...],
    ) -> dict[str, Any]:
        """Return a service merged into the one that it extends. `bases` caches files by path."""
        document = bases[path]
        service = dict(document.tree["services"][name])
        extends = service.pop("extends", None)
        if extends is None:
            return service
        key = f"services.{name}.extends"
        if (path, name) in chain or len(chain) > DEPTH_MAX:
            raise invalid(key, f"forms a cycle, or a chain of more than {DEPTH_MAX} services")
        base_path = extends.get("file", path)
        if base_path not in bases:
            with located(key):
                base_scope = scope._replace(directory=posixpath.dirname(base_path))
                bases[base_path] = self._documents(base_path, base_scope)[0]
        if extends["service"] not in bases[base_path].tree.get("services", {}):
            raise invalid(key, f'{base_path} has no service "{extends["service"]}"')
        base = self._extended(extends["service"], base_path, scope, bases, (*chain, (path, name)))
        resets = [reset[2:] for reset in document.resets if reset[:2] == ("services", name)]
        merged: dict[str, Any] = documents.merge(
            documents.without(base, resets), service, ("services", name)
        )
        return merged

    def _resolve_paths(self, tree: dict[str, Any], directory: str) -> None:
        places = [
            place for service in tree.get("services", {}).values() for place in _paths(service)
        ]
        for section in ("secrets", "configs"):
            places += [(source, "file") for source in tree.get(section, {}).values()]
        for volume in tree.get("volumes", {}).values():
            if volume.get("driver") == "local" and volume.get("driver_opts", {}).get("o") == "bind":
                places.append((volume["driver_opts"], "device"))
        for parent, key in places:
            if parent.get(key) and not _REMOTE.match(parent[key]):
                parent[key] = self._local(directory, parent[key], key)
        for service in tree.get("services", {}).values():
            if "build" in service:
                # The default must not override the context of an earlier file.
                service["build"][DEFAULT_CONTEXT] = directory
            if "label_file" in service:
                service["label_file"] = [_absolute(directory, p) for p in service["label_file"]]

    def _local(self, directory: str, path: str, key: str) -> str:
        if _REMOTE.match(path):
            raise invalid(key, f'"{path}" is not a local file; download it first')
        if path.startswith("/"):
            return path
        if not path.startswith("~"):
            self.remarks.relative_paths.add(absolute := _absolute(directory, path))
            return absolute
        absolute = _absolute(directory, f"{self._home}/{path[1:]}")
        self.remarks.home_paths[absolute] = posixpath.normpath(path)
        return absolute

    def _resolve_variables(self, key: str, service: dict[str, Any], scope: ValueScope) -> None:
        """Replace `env_file` by its variables, and give variables without a value the shell's."""
        written, values = service.get("environment", {}), scope.values
        passed = [name for name, value in written.items() if value is None]
        own = written | {name: values.get(name) for name in passed}
        known = {name: value for name, value in own.items() if value is not None}
        assigned: dict[str, str] = {}
        paths: dict[str, str] = {}
        for entry in service.pop("env_file", ()):
            with located("env_file"):
                given = self._service_env_file(key, service, entry, {**assigned, **known}, scope)
            assigned |= given
            path = posixpath.relpath(entry["path"], self._directory)
            paths |= dict.fromkeys(given.keys() - own.keys(), path)
        service["environment"] = assigned | own
        hooked = (hook.get("environment") or {} for hook in service.get("pre_start", ()))
        self._values.note_names((n for each in hooked for n in each if each[n] is None), scope)
        self._values.note_names(passed, scope)
        followed = self._values.note_service(key, service["environment"], paths)
        self.remarks.inherited[key] = sorted({*passed, *(paths.keys() - followed)})
        labels: dict[str, str] = {}
        for path in service.get("label_file", ()):
            with located("label_file"):
                labels |= self._env_file(path, labels)
        service["labels"] = labels | service.get("labels", {})
        if "build" in service:
            arguments = service["build"].get("args", {})
            self._values.note_names((name for name in arguments if arguments[name] is None), scope)
            service["build"]["args"] = {
                name: values[name] if value is None else value
                for name, value in arguments.items()
                if value is not None or name in values
            }

    def _service_env_file(
        self,
        key: str,
        service: Mapping[str, Any],
        entry: Mapping[str, Any],
        own: Mapping[str, str],
        scope: ValueScope,
    ) -> dict[str, str]:
        """Return the variables of an entry of `env_file`, for which the cluster may stand in."""
        path, ledger, is_raw = entry["path"], self._values, bool(entry.get("format"))
        name, is_required = posixpath.relpath(path, self._directory), entry.get("required", True)
        exists, visible = self._files.is_file(path), {**own, **scope.values}
        file = self._counting_file(path, visible, is_raw=is_raw) if exists else None
        # Stored variables take the place of .env. Another file may be all that its service may see.
        is_trusted = name == DOTENV or "build" in service
        if is_required and ledger.replaces_env_file(name, file, key, is_trusted=is_trusted):
            self.remarks.takes_stored.add(key)
            return {**file.assigned} if file and file.is_tracked else {}
        if file is not None or ledger.has_env_file(name):
            return ledger.env_file(name, file, scope, own)
        if not is_required:
            self.remarks.missing_files[key] = path
            return {}
        if not exists:
            self._files.read(path)  # It raises the error that names the cause.
        reason = f"Git does not track {name}, so it does not count for an environment"
        advice = f"Store its values with `{ledger.known.advice} --env-file FILE`, or name"
        hint = f"{advice if is_trusted else 'Name'} a file under the environment's own env_file"
        raise invalid("", f"{reason}. {hint}")

    def _env_file(
        self, path: str, visible: Mapping[str, str], *, is_raw: bool = False
    ) -> dict[str, str]:
        data = self._files.read(path)
        with located(path):
            text = variables.decode(data)
            if is_raw:
                return variables.parse_raw_env(text, visible)
            assigned, doubts = variables.parse_dotenv(text, visible)
        for name, doubt in doubts.items():
            if doubt is variables.ValueDoubt.ESCAPED:
                self.remarks.escaped_values.append((path, name))
            elif doubt is not variables.ValueDoubt.DOUBLED:
                self._warn(f"the value of {name} {doubt}")
        return assigned


def _is_cut(value: object) -> bool:
    """Return whether a command, or that of one of some hooks, ends at a shell operator."""
    from holdfast.applications.compose.short_forms import CutCommand

    hooks = (each for each in value if isinstance(each, dict)) if isinstance(value, list) else ()
    return isinstance(value, CutCommand) or any(_is_cut(v) for each in hooks for v in each.values())


def _mounted_variables(model: Mapping[str, Any]) -> list[str]:
    """Return the variables that services mount as files. Those of builds never leave the client."""
    return [
        model[section][mount["source"]].get("environment", "")
        for service in model["services"].values()
        for section in ("secrets", "configs")
        for mount in service.get(section, ())
    ]


def _env_files_in(tree: Mapping[str, Any], directory: str) -> list[str]:
    """Return the env files that the services and includes of a canonical document name."""
    own = (each.get("env_file", ()) for each in tree.get("services", {}).values())
    included = (name for each in tree.get("include", ()) for name in each.get("env_file", ()))
    paths = [entry["path"] for entries in own for entry in entries]
    return [*paths, *(_absolute(directory, name) for name in included)]


def _paths(service: dict[str, Any]) -> list[tuple[dict[str, Any], str]]:
    """Return the mapping and the key of each place where a service can have a path."""
    contexts = service.get("build", {}).get("additional_contexts", {})
    return [
        (service.get("build", {}), "context"),
        (service.get("extends", {}), "file"),
        *((contexts, name) for name in contexts if ":" not in contexts[name]),
        *((entry, "path") for entry in service.get("env_file", ())),
        *((rule, "path") for rule in service.get("develop", {}).get("watch", ())),
        *((mount, "source") for mount in service.get("volumes", ()) if mount["type"] == "bind"),
    ]


def _absolute(directory: str, path: str) -> str:
    return posixpath.normpath(posixpath.join(directory, path))
