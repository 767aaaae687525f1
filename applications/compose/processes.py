"""Describe the keys of a service that concern its process: command, user, limits and health check.

The role `view` reads the spec. A text therefore keeps its references, and goes into the values if
its template would reveal a password, or would not expand to exactly what Compose computes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
import posixpath
import re
import shlex
from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.applications.v1.applications_pb2 import HealthSettings, ServiceValues
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.labels import ARCHITECTURE_LABEL
from holdfast.api.objects.pods import probes
from holdfast.api.values import names, quantity, times
from holdfast.applications.compose import hooks
from holdfast.applications.compose.projects import ComposeProject, program_of
from holdfast.applications.compose.variables import InterpolatedText
from holdfast.applications.model import health_checks, templates
from holdfast.applications.model.names import digest
from holdfast.applications.model.templates import to_bytes
from holdfast.applications.model.users import ID

if TYPE_CHECKING:
    from holdfast.applications.compose.reading import ServiceReading, Tree

_COUNT_MAX = 2**31 - 1
_SIGNALS = dict(
    zip(
        ("1", "2", "3", "9", "10", "12", "15", "28"),
        ("HUP", "INT", "QUIT", "KILL", "USR1", "USR2", "TERM", "WINCH"),
        strict=True,
    )
)
_PLATFORM = re.compile(r"linux(?:/(\w+)(?:/[\w.]*)?)?|(amd64|arm64|x86_64|aarch64)", re.ASCII)
_HEALTH_DURATIONS = {
    "interval": "intervalSeconds",
    "timeout": "timeoutSeconds",
    "start_period": "startPeriodSeconds",
    "start_interval": "startIntervalSeconds",
}
_PULL_POLICIES = {"always": "Always", "never": "Never"}
_PRIVATE_WORD = r"(pass(word|wd|phrase)?|secret|token)"
_PASSWORD = re.compile(
    rf"""{_PRIVATE_WORD}[= ]["']?[^-$\s"']|://[^/\s:@]{{0,256}}:[^/\s@$]{{1,256}}@""",
    re.IGNORECASE,
)
"""Finds a password that is written out: in an option, an assignment or a URL."""
_PASSWORD_OPTION = re.compile(rf"-.*{_PRIVATE_WORD}", re.IGNORECASE)
_PASSWORD_LENGTH_MIN = 4
_USER_IN_URL = re.compile(r"://[^/]*@")
"""It may have a password, a guess of which a digest would confirm."""


class TemplateWriter:
    """Turns the texts of one service into templates, and puts what they need into its values."""

    def __init__(self, values: ServiceValues, passwords: Sequence[str] = ()) -> None:
        """A word that spells out one of the `passwords` stays out of the spec."""
        self._values = values
        self._passwords = passwords
        self._known: dict[str, str | None] = {}
        """What each name stands for. Included files can disagree about that, and the first wins."""
        self._hidden = 0

    def exact(self, text: str, depth: int = 0) -> str | None:
        """Return the template that a text came from, or None if none expands to it."""
        if not isinstance(text, InterpolatedText):
            return templates.literal(text)
        if (template := text.template) is None:
            return None
        used = {n: self._known.get(n, text.values.get(n)) for n in templates.names_in(template)}
        values = {name: value for name, value in used.items() if value is not None}
        try:
            if templates.expand(template, values) != text:
                return None
        except ValueError:
            return None
        new = {name: value for name, value in values.items() if name not in self._known}
        self._known |= used
        for name, value in new.items():
            self._add_reference(name, value, depth + 1)
        return template

    def _add_reference(self, name: str, value: str, depth: int) -> None:
        """Keep the template of a value that is made of others, so that it changes with them."""
        self._values.references[name] = to_bytes(value)
        is_made = isinstance(value, InterpolatedText) and depth < templates.NESTING_MAX
        if is_made and (template := self.exact(value, depth)):
            self._values.referenceTemplates[name] = to_bytes(template)

    def words(self, texts: Sequence[str]) -> list[str]:
        """Return the templates of a command, which reveal no password."""
        words = []
        for previous, text in zip(("", *texts), texts, strict=False):
            template = self.exact(text)
            if template is None or self._reveals(previous, template):
                template = self.hidden(text)
            words.append(template)
        return words

    def hidden(self, text: str) -> str:
        """Return a template that reveals nothing of a text."""
        self._hidden += 1
        name = f"HOLDFAST_HIDDEN_{self._hidden}"
        self._add_reference(name, text, 0)
        return f"${{{name}}}"

    def _reveals(self, previous: str, template: str) -> bool:
        if templates.is_single_reference(template):
            return False
        references = (template[start:end] for start, end in templates.references_in(template))
        has_private_default = any(
            any(map(templates.is_private, templates.names_in(reference)))
            for reference in references
            if not templates.is_single_reference(reference)
        )
        return bool(
            has_private_default
            or _PASSWORD.search(template)
            or (_PASSWORD_OPTION.fullmatch(previous) and not template.startswith("-"))
            or any(password in template for password in self._passwords)
        )


def image_name(project: ComposeProject, name: str) -> str:
    """Return a service's `image`, or the name that Compose gives to its build."""
    return str(project.services[name].get("image") or f"{project.name}-{name}".lower())


def architecture_of(service: Tree) -> str:
    """Return the architecture of a service's `platform` as nodes name it, or ""."""
    match = _PLATFORM.fullmatch(service.get("platform", "linux").lower())
    architecture = (match[1] or match[2] or "") if match else ""
    return {"x86_64": "amd64", "aarch64": "arm64"}.get(architecture, architecture)


def health_command(service: Tree) -> list[str]:
    """Return the command of a service's health check, or [] if it has none."""
    check = service.get("healthcheck", {})
    form, *words = check.get("test", ["NONE"])
    if form == "NONE" or not words or check.get("disable"):
        return []
    return (
        ["/bin/sh", "-c", InterpolatedText.joined(words, " ".join)]
        if form == "CMD-SHELL"
        else words
    )


def seconds(duration: str) -> int:
    """Return a duration in whole seconds, as a field of 32 bits can hold it."""
    return min(max(0, math.ceil(times.parse_duration(duration) / 1e9)), _COUNT_MAX)


def describe(service: ServiceReading) -> None:
    """Fill in what a service runs, and the settings of its pod that concern its process."""
    model, spec = service.model, service.spec
    writer = TemplateWriter(service.values, _passwords(service))
    _describe_image(service)
    _describe_commands(service, writer)
    _describe_variables(service, writer)
    _describe_health_check(service, writer)
    hooks.describe(service, writer)
    _describe_stop_signal(service)
    _describe_resources(service)
    _describe_privileges(service)
    _describe_pod(service)
    for field, key in (
        ("workingDir", "working_dir"),
        ("user", "user"),
        ("stdin", "stdin_open"),
        ("tty", "tty"),
    ):
        if model.get(key):
            setattr(spec, field, model[key])


def _passwords(service: ServiceReading) -> list[str]:
    """Return the values of a service's secret variables, unless they are its ordinary words too."""
    variables = service.model.get("environment", {})
    ordinary = [value for name, value in variables.items() if not templates.is_private(name)]
    return [
        value
        for name, value in variables.items()
        if templates.is_private(name) and len(value or "") >= _PASSWORD_LENGTH_MIN
        if value not in (*ordinary, service.name) and value not in service.model.get("image", "")
    ]


def _describe_image(service: ServiceReading) -> None:
    model, spec, project = service.model, service.spec, service.reading.project
    policy = model.get("pull_policy", "missing")
    if policy not in (*_PULL_POLICIES, "missing", "build"):
        reason = "the image would never be pulled again; write always, or else missing"
        service.refuse("pull_policy", reason)
    if built := service.reading.options.builds.get(service.name):
        spec.image = built.image
        spec.build.name = built.name or image_name(project, service.name)
        spec.build.code = _code_of(project, service.name)
        if built.architecture:
            spec.build.architecture = built.architecture
        return
    spec.image = image_name(project, service.name)
    spec.imagePullPolicy = _PULL_POLICIES.get(policy, "IfNotPresent")
    if "build" in model:
        service.warn(
            "build", f'not built, so the nodes must have or be able to pull "{spec.image}"'
        )


def _code_of(project: ComposeProject, name: str) -> str:
    """Return the folder from which a service's image is built, relative to the project's."""
    image = image_name(project, name)
    builders = (other for other in (name, *project.services) if image_name(project, other) == image)
    contexts = (project.services[other].get("build", {}).get("context") for other in builders)
    context: str = next(filter(None, contexts), "")
    if context.startswith("/"):
        return posixpath.relpath(context, project.directory)
    return digest(_USER_IN_URL.sub("://", context or image))


def _describe_commands(service: ServiceReading, writer: TemplateWriter) -> None:
    from holdfast.applications.compose import extension

    model, spec = service.model, service.spec
    entrypoint, command = program_of(model)
    if model["entrypoint"] is not None and not entrypoint:
        service.refuse("entrypoint", "an empty one needs a command, or the image's would run")
    spec.entrypoint.extend(writer.words(entrypoint))
    spec.command.extend(writer.words(command))
    settings = extension.settings_of(model)
    for words, line in (spec.releaseCommand, settings.release), (spec.checkCommand, settings.check):
        words.extend(writer.words(InterpolatedText.split_words(line, shlex.split)))
    if unset := service.reading.project.remarks.incomplete_commands.get(service.name):
        service.values.unset["command"] = unset


def _describe_variables(service: ServiceReading, writer: TemplateWriter) -> None:
    remarks, values = service.reading.project.remarks, service.values
    for name, value in sorted(service.model.get("environment", {}).items()):
        if names.env(name):
            report = service.refuse if name and value is not None else service.warn
            report("environment", f'"{name}" cannot be set: a name must be ASCII text without "="')
            continue
        variable = service.spec.variables.add(name=name)
        if value is None:
            continue
        if (template := writer.exact(value)) is None:
            template = templates.literal(value)
            if unset := remarks.incomplete_entries.get(f"{name}={value}"):
                values.unset[f"environment.{name}"] = unset
        if templates.is_single_reference(template):
            variable.value = template
        else:
            values.variables[name] = to_bytes(template)
    values.inherited.extend(remarks.inherited.get(service.name, ()))
    if service.name in remarks.takes_stored:
        values.takesStored = True
    if path := remarks.missing_files.get(service.name):
        values.unset["env_file"] = posixpath.relpath(path, service.reading.project.directory)


def _describe_health_check(service: ServiceReading, writer: TemplateWriter) -> None:
    """Describe a readiness probe. Like a Docker health check, it never restarts the container."""
    check, spec = service.model.get("healthcheck", {}), service.spec
    if check.get("disable") or check.get("test", [""])[0] == "NONE":
        spec.healthSettings.disabled = True
        return
    if "start_interval" in check and "start_period" not in check:
        reason = "healthcheck.start_interval requires healthcheck.start_period to be set"
        service.refuse("healthcheck", reason)
    settings = HealthSettings(retries=min(max(0, check.get("retries", 0)), _COUNT_MAX) or None)
    for key, field in _HEALTH_DURATIONS.items():
        if duration_s := seconds(check.get(key, "0")):
            setattr(settings, field, duration_s)
    if start_s := health_checks.start_s(settings):
        spec.update.startSeconds = start_s
    if command := health_command(service.model):
        spec.healthCheck.CopyFrom(health_checks.timed(settings))
        spec.healthCheck.handler.exec.command.extend(writer.words(command))
    if command or settings.ByteSize():
        spec.healthSettings.CopyFrom(settings)


def _describe_stop_signal(service: ServiceReading) -> None:
    lifecycle = service.spec.lifecycle
    if signal := service.model.get("stop_signal", "").upper().removeprefix("SIG"):
        lifecycle.stopSignal = f"SIG{_SIGNALS.get(signal, signal)}"
        if lifecycle.stopSignal not in probes.SIGNALS:
            service.refuse("stop_signal", "give the name of a signal, such as SIGINT")


def _describe_resources(service: ServiceReading) -> None:
    model, resources = service.model, service.spec.resources
    declared = model.get("deploy", {}).get("resources", {})
    limits, reservations = declared.get("limits", {}), declared.get("reservations", {})
    quota = max(0, model.get("cpu_quota", 0)) / model.get("cpu_period", 100_000)
    cpu_limit = limits.get("cpus") or model.get("cpus") or quota
    cpu_request = reservations.get("cpus") or model.get("cpu_shares", 0) / 1024
    memory_limit = max(0, int(limits.get("memory") or model.get("mem_limit", 0)))
    memory_request = int(reservations.get("memory") or model.get("mem_reservation", 0))
    for name, unit, limit, request in (
        ("cpu", "m", math.ceil(round(cpu_limit * 1000, 3)), round(cpu_request * 1000)),
        ("memory", "", memory_limit, memory_request),
    ):
        if limit > 0:
            resources.limits.get_or_create(name).string = quantity.canonical(f"{limit}{unit}")
        # A missing request would default to the limit, which reserves what Compose does not.
        if limit > 0 or request > 0:
            amount = max(0, min(request, limit or request))
            resources.requests.get_or_create(name).string = quantity.canonical(f"{amount}{unit}")


def _describe_privileges(service: ServiceReading) -> None:
    model, context = service.model, service.spec.securityContext
    for verb in ("add", "drop"):
        for name in model.get(f"cap_{verb}", ()):
            getattr(context.capabilities, verb).append(name.upper().removeprefix("CAP_"))
    if model.get("privileged"):
        context.privileged = True
    if model.get("read_only"):
        context.readOnlyRootFilesystem = True
    for option in model.get("security_opt", ()):
        _describe_security_option(service, context, option)


def _describe_security_option(
    service: ServiceReading, context: core.SecurityContext, option: str
) -> None:
    is_privileged = context.privileged or "SYS_ADMIN" in context.capabilities.add
    match re.split("[:=] *", option.strip(), maxsplit=1):
        case ["no-new-privileges"] | ["no-new-privileges", "true"] if not is_privileged:
            context.allowPrivilegeEscalation = False
        case ["no-new-privileges"] | ["no-new-privileges", "true"]:
            reason = "no-new-privileges cannot be combined with privileged or SYS_ADMIN"
            service.refuse("security_opt", f"{reason}; remove one of them")
        case ["no-new-privileges", "false"] | ["seccomp", "builtin"]:
            pass
        case ["seccomp", "unconfined"]:
            context.seccompProfile.type = "Unconfined"
        case ["seccomp", _]:
            reason = "a seccomp file cannot be loaded; remove it to get the default profile"
            service.refuse("security_opt", reason)
        case ["apparmor", "unconfined"]:
            context.appArmorProfile.CopyFrom(core.AppArmorProfile(type="Unconfined"))
        case ["apparmor", "" | "docker-default"]:
            pass
        case ["apparmor", profile]:
            context.appArmorProfile.type = "Localhost"
            context.appArmorProfile.localhostProfile = profile
        case ["label", _] | ["disable"]:
            service.warn("security_opt", f'"{option}" is ignored: it only concerns SELinux')
        case _:
            service.refuse("security_opt", f'"{option}" cannot be set; remove it to accept that')


def _describe_pod(service: ServiceReading) -> None:
    model, pod = service.model, service.spec.pod
    for key, field in (("pid", "hostPID"), ("ipc", "hostIPC")):
        if model.get(key) == "host":
            setattr(pod, field, True)
        elif model.get(key, "private") not in ("private", "shareable"):
            reason = "services share no such namespace; write host, or run both programs in one"
            service.refuse(key, reason)
    if model.get("init") and not pod.hostPID:
        pod.init = True
    if "stop_grace_period" in model:
        pod.terminationGracePeriodSeconds = seconds(model["stop_grace_period"])
    if not _PLATFORM.fullmatch(model.get("platform", "linux").lower()):
        service.warn("platform", "ignored: it must be one Linux platform, such as linux/arm64")
    if architecture := architecture_of(model):
        pod.nodeSelector[ARCHITECTURE_LABEL] = architecture
    for group in model.get("group_add", ()):
        if re.fullmatch(ID, group):
            pod.securityContext.supplementalGroups.append(int(group))
        else:
            service.refuse("group_add", f'"{group}" is not looked up; give the group by number')
