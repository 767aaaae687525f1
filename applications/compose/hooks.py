"""Describe the hooks of a service: `pre_start`, `post_start` and `pre_stop`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.values import names
from holdfast.applications.compose.projects import program_of
from holdfast.applications.model.users import has_named_user

if TYPE_CHECKING:
    from holdfast.applications.compose.processes import TemplateWriter
    from holdfast.applications.compose.reading import ServiceReading, Tree


def describe(service: ServiceReading, writer: TemplateWriter) -> None:
    """Fill in all hooks."""
    for index, hook in enumerate(service.model.get("pre_start", ())):
        _describe_pre_start(service, f"pre_start[{index}]", hook, writer)
    lifecycle = service.spec.lifecycle
    for key, handler in (("post_start", lifecycle.postStart), ("pre_stop", lifecycle.preStop)):
        if hooks := [hook for hook in service.model.get(key, ()) if hook.get("command")]:
            _check_privileges(service, key, hooks)
            handler.exec.command.extend(_one_command(service, key, hooks, writer))


def _describe_pre_start(
    service: ServiceReading, key: str, hook: Tree, writer: TemplateWriter
) -> None:
    """Add a `pre_start` hook to a service's spec.

    A hook has what it does not state from its service.
    """
    model, spec = service.model, service.spec.preStart.add()
    entrypoint, command = program_of(model | {k: v for k, v in hook.items() if v is not None})
    spec.entrypoint.extend(writer.words(entrypoint))
    spec.command.extend(writer.words(command))
    for name, value in _variables(service, key, hook).items():
        spec.variables.add(name=name, value=writer.hidden(value))
    for field, name in (("image", "image"), ("user", "user"), ("workingDir", "working_dir")):
        if hook.get(name, model.get(name)) != model.get(name):
            setattr(spec, field, hook[name])
    if has_named_user(spec.user):
        service.refuse(f"{key}.user", "only the service's own user is looked up; give a number")
    for field, name in (("privileged", "privileged"), ("perReplica", "per_replica")):
        if hook.get(name):
            setattr(spec, field, True)
    for mount in hook.get("volumes", ()):
        if _makes_writable(service, mount):
            spec.writablePaths.append(mount["target"])
        elif mount not in model.get("volumes", ()):
            reason = "a hook has the service's mounts, and can only make a named volume writable"
            service.refuse(f"{key}.volumes", f"{reason}; mount {mount['target']} in the service")


def _makes_writable(service: ServiceReading, mount: Tree) -> bool:
    """Return whether a hook's mount is one of the service's named volumes without its `ro`."""
    project = service.reading.project
    return mount["type"] == "volume" and any(
        each.get("read_only")
        and not mount.get("read_only")
        and each.get("volume", {}) == mount.get("volume", {})
        and all(each.get(key) == mount.get(key, "") for key in ("type", "source", "target"))
        and "driver_opts" not in project.model["volumes"][each["source"]]
        for each in service.model.get("volumes", ())
    )


def _variables(service: ServiceReading, key: str, hook: Tree) -> dict[str, str]:
    """Return a hook's own variables. One without a value has the shell's, if any."""
    found, shell = {}, service.reading.project.environment
    for name, given in sorted(hook.get("environment", {}).items()):
        if names.env(name):
            service.refuse(
                f"{key}.environment", f'the name "{name}" must be ASCII text without "="'
            )
        elif (value := shell.get(name) if given is None else given) is not None:
            found[name] = value
    return found


def _check_privileges(service: ServiceReading, key: str, hooks: Sequence[Tree]) -> None:
    for name in ("user", "privileged"):
        own = service.model.get(name)
        if any(hook.get(name, own) != own for hook in hooks):
            reason = "this hook runs with the service's own; remove this, or use pre_start"
            service.refuse(f"{key}.{name}", reason)


def _one_command(
    service: ServiceReading, key: str, hooks: Sequence[Tree], writer: TemplateWriter
) -> list[str]:
    """Return the templates of a command that runs the hooks in order, until one fails.

    A container has one hook of each kind. The script names users' words only by their positions.
    """
    if len(hooks) == 1 and hooks[0].keys().isdisjoint(("environment", "working_dir")):
        return writer.words(hooks[0]["command"])
    arguments: list[str] = []

    def passed(*words: str) -> list[str]:
        arguments.extend(words)
        return [f'"${{{len(arguments) - back}}}"' for back in reversed(range(len(words)))]

    scripts = []
    for hook in hooks:
        steps = []
        if directory := hook.get("working_dir"):
            steps.append(f"cd {passed(*writer.words([directory]))[0]}")
        for name, value in _variables(service, key, hook).items():
            steps.append("export " + "=".join(passed(*writer.words([name]), writer.hidden(value))))
        steps.append(" ".join(("exec", *passed(*writer.words(hook["command"])))))
        scripts.append(f"({' && '.join(steps)})")
    return [*writer.words(["/bin/sh", "-c", " && ".join(scripts), "sh"]), *arguments]
