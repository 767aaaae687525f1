"""Compile what a service runs: its image, commands, variables, user and limits.

The role `view` reads pod templates, so no value appears in one. Variables are in the Secret
SERVICE-env. A word of a command that has a reference is in the Secret SERVICE-words, and reaches
the container as a variable.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import itertools
import posixpath
import shlex
from collections.abc import Iterator, Mapping, Sequence

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.objects.application_helpers import PRE_START
from holdfast.api.objects.application_labels import PROJECT_GRACE_S
from holdfast.api.objects.labels import ARCHITECTURE_LABEL
from holdfast.api.values import names as name_rules
from holdfast.applications.compiler import shell_lines
from holdfast.applications.compiler.context import PodDraft
from holdfast.applications.compiler.volumes import BUSYBOX
from holdfast.applications.model import descriptions, health_checks, names, templates
from holdfast.applications.model.one_off import escape
from holdfast.applications.model.users import has_named_user

_LOW_PORTS = "net.ipv4.ip_unprivileged_port_start"


class SecretWords:
    """Collects the texts that a container gets from a Secret, as variables."""

    def __init__(self, container: core.Container, secret: str, prefix: str) -> None:
        """Collect words for a Secret, as the variables `prefix` + NUMBER of a container."""
        self._container = container
        self._secret = secret
        self._prefix = prefix
        self.data: dict[str, bytes] = {}
        """The contents of the Secret."""

    def for_container(self, container: core.Container) -> SecretWords:
        """Return the words of another container, which go into the same Secret."""
        other = SecretWords(container, self._secret, self._prefix)
        other.data = self.data
        return other

    def hide(self, value: bytes, variable: str = "") -> str:
        """Give the container a variable with this value, and return its name."""
        key = f"{self._prefix}{len(self.data) + 1}"
        self.data[key] = value
        reference = self._container.env.add(name=variable or key).valueFrom.secretKeyRef
        reference.localObjectReference.name, reference.key = self._secret, key
        return variable or key

    def arguments(self, words: Sequence[str], texts: Sequence[str]) -> list[str]:
        """Return a container's `command` or `args` for some templates and their expansions."""
        return [
            f"$({self.hide(_bytes(text))})" if templates.names_in(word) else escape(text)
            for word, text in zip(words, texts, strict=True)
        ]

    def process_arguments(
        self, words: Sequence[str], texts: Sequence[str], variables: Mapping[str, bytes]
    ) -> list[str]:
        """Return `arguments` for a line of a Procfile, with as little of its shell as possible."""
        if (*texts[:-1],) != shell_lines.SHELL:
            return self.arguments(words, texts)
        if (plain := shell_lines.words_of(texts[-1], variables)) is None:
            return self.arguments(words, [*texts[:-1], shell_lines.with_exec(texts[-1])])
        is_hidden = bool(templates.names_in(words[-1]))
        return ["".join(self._part(part, is_hidden=is_hidden) for part in word) for word in plain]

    def _part(self, part: shell_lines.WordPart, *, is_hidden: bool) -> str:
        if part.is_variable:
            return f"$({part.text})"
        return f"$({self.hide(_bytes(part.text))})" if is_hidden else part.text.replace("$", "$$")


def compile_container(pod: PodDraft) -> None:
    """Fill in the container, and the fields of the pod that concern its process."""
    service, container = pod.service, pod.container
    probe = service.healthCheck if service.HasField("healthCheck") else None
    container.MergeFrom(
        core.Container(
            name=pod.layout.object_name(pod.name),
            workingDir=service.workingDir or None,
            resources=service.resources if service.resources.ByteSize() else None,
            readinessProbe=health_checks.probe_of(service)
            if pod.layout.has_docker_health
            else probe,
            lifecycle=service.lifecycle if service.lifecycle.ByteSize() else None,
            securityContext=service.securityContext if service.securityContext.ByteSize() else None,
            stdin=service.stdin or None,
            tty=service.tty or None,
        )
    )
    _set_image(pod)
    _set_user(pod)
    _set_pod_fields(pod)
    words = SecretWords(container, names.words_secret(container.name), "HOLDFAST_WORD_")
    try:
        _set_variables(pod, words)
        _set_commands(pod, words)
    except ApiError as error:
        pod.compilation.errors[error.message] = None
    if words.data:
        secret, name = core.Secret(data=words.data), names.words_secret(container.name)
        pod.secrets.append(pod.compilation.add(f"{pod.key}.command", name, secret, pod.name))


def _set_image(pod: PodDraft) -> None:
    service, container, resolved = pod.service, pod.container, pod.service.resolvedImage
    container.image = resolved.reference or service.image
    is_pinned = container.image != service.image and "@" in container.image
    is_pulled_again = is_pinned and service.imagePullPolicy == "Always"
    container.imagePullPolicy = "IfNotPresent" if is_pulled_again else service.imagePullPolicy
    # The tag of a build comes from its contents, and so names it as a digest would.
    is_named = "@" in container.image or service.HasField("build")
    if is_named or not resolved.digest:
        return
    if resolved.digest != pod.compilation.facts.unmarked_digests.get(pod.name):
        pod.annotations[names.IMAGE_DIGEST_ANNOTATION] = resolved.digest


def set_numeric_user(context: core.SecurityContext, user: str) -> None:
    """Set the user and the group that are given as numbers or as "root"."""
    for field, number in zip(("runAsUser", "runAsGroup"), user.split(":"), strict=False):
        if number:
            setattr(context, field, 0 if number == "root" else int(number))


def _set_user(pod: PodDraft) -> None:
    user, context = pod.service.user, pod.container.securityContext
    if has_named_user(user) or pod.service.resolvedImage.onlyGroup:
        user = pod.service.resolvedImage.user or user
    if not has_named_user(user):
        set_numeric_user(context, user)
        return
    if pod.compilation.facts.is_portable:
        pod.warn("user", f'ignored: only `up` can look up "{user}", so give its number')
    if user.partition(":")[0] not in ("", "0", "root"):
        context.runAsNonRoot = True


def _set_pod_fields(pod: PodDraft) -> None:
    service, settings = pod.service, pod.service.pod
    has_grace = settings.HasField("terminationGracePeriodSeconds")
    architecture = service.build.architecture
    selector = {ARCHITECTURE_LABEL: architecture} if architecture else {}
    pod.spec.MergeFrom(
        core.PodSpec(
            terminationGracePeriodSeconds=(
                settings.terminationGracePeriodSeconds if has_grace else PROJECT_GRACE_S
            ),
            securityContext=settings.securityContext
            if settings.securityContext.ByteSize()
            else None,
            hostPID=settings.hostPID or None,
            hostIPC=settings.hostIPC or None,
            # The pod's pause process then is PID 1, and reaps orphans as Docker's init does.
            shareProcessNamespace=settings.init or None,
            nodeSelector=selector | dict(settings.nodeSelector),
            os=core.PodOS(name="linux") if service.lifecycle.stopSignal else None,
        )
    )
    sysctls = pod.spec.securityContext.sysctls
    if service.networkMode != "host" and all(each.name != _LOW_PORTS for each in sysctls):
        # Docker lets any user listen on a low port, and images rely on that.
        sysctls.add(name=_LOW_PORTS, value="0")
        sysctls.sort(key=lambda each: each.name)


def _set_variables(pod: PodDraft, words: SecretWords) -> None:
    compilation, container = pod.compilation, pod.container
    pod.variables = descriptions.variables_of(compilation.description, pod.name)
    compilation.count_output(sum(map(len, pod.variables.values())))
    if compilation.facts.is_portable and not pod.layout.variables_holder:
        for name, value in sorted(pod.variables.items()):
            container.env.add(name=name, value=escape(value.decode(errors="replace")) or None)
        return
    data = {}
    for name, value in sorted(pod.variables.items()):
        if name_rules.config_key(name):  # It cannot be the key of a Secret.
            words.hide(value, name)
        else:
            data[name] = value
    _add_variables_secret(pod, data)


def _add_variables_secret(pod: PodDraft, data: Mapping[str, bytes]) -> None:
    compilation, is_shared = pod.compilation, bool(pod.layout.variables_holder)
    name = pod.layout.variables_secret(pod.name)
    # One that has become empty stays, so that the pod template need not change.
    exists = bool(data) or name in compilation.facts.secrets
    if exists:
        origin = "the variables" if is_shared else f"{pod.key}.environment"
        secret = core.Secret(data=data)
        pod.secrets.append(compilation.add(origin, name, secret, pod.name, is_shared=is_shared))
    if exists or is_shared:  # A user may make the shared one later.
        reference = pod.container.envFrom.add().secretRef
        reference.localObjectReference.name = name
        if is_shared:
            reference.optional = True


def _set_commands(pod: PodDraft, words: SecretWords) -> None:
    container = pod.container
    expanded = descriptions.commands_of(pod.compilation.description, pod.name)
    pod.compilation.count_output(sum(len(text) for texts in expanded for text in texts))
    written = descriptions.command_templates(pod.service)
    if pod.compilation.facts.is_portable:
        written = [[*map(templates.literal, texts)] for texts in expanded]
    entrypoint, command, check, post_start, pre_stop, hooks, *_ = zip(
        written, expanded, strict=True
    )
    container.command.extend(words.arguments(*entrypoint))
    if pod.layout.has_processes and not container.command:
        # `ingresses` sets PORT for a service that lacks it.
        is_served = pod.service.HasField("http") and not pod.service.http.passthrough
        variables = {**({"PORT": b"0"} if is_served else {}), **pod.variables}
        container.args.extend(words.process_arguments(*command, variables))
    else:
        container.args.extend(words.arguments(*command))
    if check[0]:
        container.readinessProbe.handler.exec.command[:] = map(escape, _exec(pod, words, *check))
    elif pod.layout.has_docker_health and (own := health_checks.inherited_command(pod.service)):
        container.readinessProbe.handler.exec.command[:] = map(escape, own)
    _add_hooks(pod, words, iter(zip(*hooks, strict=True)))
    if post_start[0]:
        container.lifecycle.postStart.exec.command[:] = _exec(pod, words, *post_start)
    if pre_stop[0]:
        container.lifecycle.preStop.exec.command[:] = _exec(pod, words, *pre_stop)


def _add_hooks(pod: PodDraft, words: SecretWords, pairs: Iterator[tuple[str, str]]) -> None:
    """Add a container for each `preStart` hook.

    `pairs` has each template of the hooks with its expansion, in order.
    """
    for index, hook in enumerate(pod.service.preStart):
        if has_named_user(hook.user):
            pod.refuse(f"preStart[{index}].user", "it must be a number")
        container = core.Container(name=f"{PRE_START}-{index}")
        own = words.for_container(container)
        for field, given in ((container.command, hook.entrypoint), (container.args, hook.command)):
            for word, text in itertools.islice(pairs, len(given)):
                field.extend(own.arguments([word], [text]))
        for variable, (word, text) in zip(hook.variables, pairs, strict=False):
            if templates.names_in(word):
                own.hide(_bytes(text), variable.name)
            else:
                container.env.add(name=variable.name, value=escape(text) or None)
        pod.hooks.append(container)


def _exec(
    pod: PodDraft, words: SecretWords, written: Sequence[str], texts: Sequence[str]
) -> list[str]:
    """Return the command of a probe or a hook, in which a node fills in no secret variable.

    A shell does that: the image's if the command starts one anyway, and otherwise busybox.
    """
    if not any(map(templates.names_in, written)):
        return [*texts]
    program, *arguments = (
        f'"${words.hide(_bytes(text))}"' if templates.names_in(word) else shlex.quote(text)
        for word, text in zip(written, texts, strict=True)
    )
    if posixpath.basename(written[0]) in ("sh", "bash") and not templates.names_in(written[0]):
        shell = [texts[0]]
    elif pod.compilation.facts.tools_image:
        # Given a bare name, busybox would run its own applet instead of the image's program.
        shell, program = [BUSYBOX, "sh"], f'"`{BUSYBOX} which {program}`"'
        pod.needs_tools = True
    else:
        shell = ["/bin/sh"]
    return [*shell, "-c", " ".join(("exec", program, *arguments))]


def _bytes(text: str) -> bytes:
    return text.encode(errors="surrogateescape")
