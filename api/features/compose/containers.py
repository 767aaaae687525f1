"""Convert the keys of a service that describe its process: command, user, limits and health check.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import math
import re

from holdfast.api import names, times
from holdfast.api.features.compose.context import PodDraft, Tree, compact
from holdfast.api.features.compose.names import variables_secret
from holdfast.api.features.compose.projects import ComposeProject
from holdfast.api.objects.pods import probes

SAFE_SYSCTLS = re.compile(
    r"kernel\.shm_rmid_forced|net\.ipv4\.(ip_local_port_range|ip_local_reserved_ports"
    r"|ip_unprivileged_port_start|ping_group_range|tcp_fin_timeout"
    r"|tcp_keepalive_(intvl|probes|time)|tcp_[rw]mem|tcp_syncookies)"
)
"""The sysctls that nodes allow. A pod with any other one fails."""
ARCHITECTURE_LABEL = "kubernetes.io/arch"
_ID = "(?:1?[0-9]|20)?[0-9]{1,8}"
_NUMERIC_USER = re.compile(rf"({_ID}|root)?(?::({_ID}|root)?)?")
_COUNT_MAX = 2**31 - 1
_SIGNALS = dict(
    zip(
        ("1", "2", "3", "9", "10", "12", "15", "28"),
        ("HUP", "INT", "QUIT", "KILL", "USR1", "USR2", "TERM", "WINCH"),
        strict=True,
    )
)
_PLATFORM = re.compile(r"linux(?:/(\w+)(?:/[\w.]*)?)?|(amd64|arm64|x86_64|aarch64)", re.ASCII)
_PULL_POLICIES = {"always": "Always", "never": "Never"}


def image_name(project: ComposeProject, name: str) -> str:
    """Return a service's `image`, or the name that Compose gives to its build."""
    return str(project.services[name].get("image") or f"{project.name}-{name}".lower())


def has_named_user(service: Tree) -> bool:
    """Return whether a service's `user` must be looked up in its image."""
    return "user" in service and not _NUMERIC_USER.fullmatch(service["user"])


def health_command(service: Tree) -> list[str]:
    """Return the command of a service's health check, or [] if it has none."""
    check = service.get("healthcheck", {})
    form, *words = check.get("test", ["NONE"])
    if form == "NONE" or not words or check.get("disable"):
        return []
    return ["/bin/sh", "-c", " ".join(words)] if form == "CMD-SHELL" else words


def start_period_s(service: Tree) -> int:
    """Return how long Docker would let a service start before it counts as unhealthy, or 0."""
    check = service.get("healthcheck", {})
    if "start_period" not in check:
        return 0
    retries_s = (_seconds(check.get("interval", "0")) or 30) * (check.get("retries") or 3)
    return int(_seconds(check["start_period"]) + retries_s)


def escape(text: str) -> str:
    """Return a text in which the node expands no `$(NAME)` and collapses no `$$`."""
    return re.sub(r"\$(?=[$(])", "$$", text)


def convert(pod: PodDraft) -> None:
    """Fill in the container, and the fields of the pod that concern its process."""
    service = pod.service
    command, arguments = service["entrypoint"], service["command"]
    if command in ([], [""]):
        command, arguments = arguments, None
        if not command:
            pod.refuse("entrypoint", "an empty one needs a command, or the image's would run")
    pod.container |= compact(
        {
            **_image(pod),
            "command": [escape(word) for word in command or ()],
            "args": [escape(word) for word in arguments or ()],
            "workingDir": service.get("working_dir"),
            **_variables(pod),
            "resources": _resources(service),
            "readinessProbe": _probe(pod),
            "lifecycle": _lifecycle(pod),
            "securityContext": _security_context(pod),
            "stdin": service.get("stdin_open"),
            "tty": service.get("tty"),
        }
    )
    for key in ("pid", "ipc"):
        if service.get(key, "private") not in ("host", "private", "shareable"):
            pod.warn(key, "ignored: services are separate pods, which share no namespaces")
    pod.spec |= compact(
        {
            "terminationGracePeriodSeconds": _seconds(service.get("stop_grace_period", "10s")),
            "securityContext": _pod_security_context(pod),
            "hostPID": service.get("pid") == "host",
            "hostIPC": service.get("ipc") == "host",
            # The pod's pause process then is PID 1, and reaps orphans as Docker's init does.
            "shareProcessNamespace": service.get("init") and service.get("pid") != "host",
            "nodeSelector": _platform(pod),
        }
    )


def _variables(pod: PodDraft) -> Tree:
    """Return the fields with a container's variables, and add the Secret that they refer to."""
    conversion, values = pod.conversion, {}
    for name, value in sorted(pod.service.get("environment", {}).items()):
        if names.env(name):
            report = pod.refuse if name and value is not None else pod.warn
            report("environment", f'"{name}" cannot be set: a name must be ASCII text without "="')
        elif value is not None:
            values[name] = value
    site, data = conversion.options.site, None
    secret = variables_secret(conversion.project.name if site else conversion.name_of(pod.name))
    if site is not None:
        data = site.variables
    elif pod.name in conversion.options.secret_variables:
        keys = [name for name in values if not names.config_key(name)]
        if keys or secret in conversion.options.secrets:
            data = {key: values.pop(key).encode(errors="surrogateescape") for key in keys}
    fields: Tree = {"env": [{"name": name, "value": escape(values[name])} for name in values]}
    if data is not None:
        encoded = {key: base64.b64encode(value).decode() for key, value in data.items()}
        origin = "the variables" if site else f"services.{pod.name}.environment"
        conversion.add(origin, "Secret", secret, compact({"data": encoded}), pod.name)
    if site is not None or data is not None:
        fields["envFrom"] = [{"secretRef": compact({"name": secret, "optional": bool(site)})}]
    return fields


def _image(pod: PodDraft) -> Tree:
    built = pod.conversion.options.images.get(pod.name)
    policy = pod.service.get("pull_policy", "missing")
    if policy not in (*_PULL_POLICIES, "missing", "build"):
        pod.warn("pull_policy", f'"{policy}" is treated as missing')
    if built:
        return {"image": built, "imagePullPolicy": "IfNotPresent"}
    image = image_name(pod.conversion.project, pod.name)
    if "build" in pod.service:
        pod.warn("build", f'not built, so the nodes must have or be able to pull "{image}"')
    return {"image": image, "imagePullPolicy": _PULL_POLICIES.get(policy, "IfNotPresent")}


def architecture_of(service: Tree) -> str:
    """Return the architecture of a service's `platform` as nodes name it, or ""."""
    match = _PLATFORM.fullmatch(service.get("platform", "linux").lower())
    architecture = (match[1] or match[2] or "") if match else ""
    return {"x86_64": "amd64", "aarch64": "arm64"}.get(architecture, architecture)


def _platform(pod: PodDraft) -> Tree:
    if not _PLATFORM.fullmatch(pod.service.get("platform", "linux").lower()):
        pod.warn("platform", "ignored: it must be one Linux platform, such as linux/arm64")
    build = pod.conversion.options.builds.get(pod.name)
    architecture = architecture_of(pod.service) or (build.architecture if build else "")
    return compact({ARCHITECTURE_LABEL: architecture})


def _seconds(duration: str) -> int:
    return max(0, math.ceil(times.parse_duration(duration) / 1e9))


def _resources(service: Tree) -> Tree:
    declared = service.get("deploy", {}).get("resources", {})
    limits, reservations = declared.get("limits", {}), declared.get("reservations", {})
    quota = max(0, service.get("cpu_quota", 0)) / service.get("cpu_period", 100_000)
    cpu_limit = limits.get("cpus") or service.get("cpus") or quota
    cpu_request = reservations.get("cpus") or service.get("cpu_shares", 0) / 1024
    memory_limit = max(0, int(limits.get("memory") or service.get("mem_limit", 0)))
    memory_request = int(reservations.get("memory") or service.get("mem_reservation", 0))
    resources: Tree = {"limits": {}, "requests": {}}
    for name, unit, limit, request in (
        ("cpu", "m", math.ceil(round(cpu_limit * 1000, 3)), round(cpu_request * 1000)),
        ("memory", "", memory_limit, memory_request),
    ):
        if limit > 0:
            resources["limits"][name] = f"{limit}{unit}"
        # A missing request would default to the limit, which reserves what Compose does not.
        if limit > 0 or request > 0:
            resources["requests"][name] = f"{max(0, min(request, limit or request))}{unit}"
    return compact(resources)


def _probe(pod: PodDraft) -> Tree:
    """Return a readiness probe. Like a Docker health check, it never restarts the container."""
    check = pod.service.get("healthcheck", {})
    if not (command := health_command(pod.service)):
        if check and "test" not in check and not check.get("disable"):
            pod.warn("healthcheck", "ignored: it has no test, and the image's own is not read")
        return {}
    period_s = _seconds(check.get("interval", "0")) or 30
    # A probe has one period. The shorter one is used, with enough failures for the same patience.
    patience_s = period_s * (check.get("retries") or 3)
    if "start_period" in check or "start_interval" in check:
        period_s = min(period_s, _seconds(check.get("start_interval", "0")) or 5)
    return {
        "exec": {"command": [escape(word) for word in command]},
        "periodSeconds": period_s,
        "timeoutSeconds": _seconds(check.get("timeout", "0")) or 30,
        "failureThreshold": min(max(1, math.ceil(patience_s / period_s)), _COUNT_MAX),
    }


def _lifecycle(pod: PodDraft) -> Tree:
    lifecycle: Tree = {}
    for key, field in (("post_start", "postStart"), ("pre_stop", "preStop")):
        if hooks := [hook for hook in pod.service.get(key, ()) if hook.get("command")]:
            lifecycle[field] = {"exec": {"command": hooks[0]["command"]}}
            if len(hooks) > 1:
                pod.refuse(key, "only one hook can run; join the commands with sh -c '... && ...'")
    if signal := pod.service.get("stop_signal", "").upper().removeprefix("SIG"):
        signal = f"SIG{_SIGNALS.get(signal, signal)}"
        if signal not in probes.SIGNALS:
            pod.refuse("stop_signal", "give the name of a signal, such as SIGINT")
        else:
            lifecycle["stopSignal"] = signal
            pod.spec["os"] = {"name": "linux"}
    return lifecycle


def _security_context(pod: PodDraft) -> Tree:
    service = pod.service
    capabilities = {
        verb: [name.upper().removeprefix("CAP_") for name in service.get(f"cap_{verb}", ())]
        for verb in ("add", "drop")
    }
    context = compact(
        {
            "capabilities": compact(capabilities),
            "privileged": service.get("privileged"),
            "readOnlyRootFilesystem": service.get("read_only"),
        }
    )
    user = pod.conversion.options.users.get(pod.name, service.get("user", ""))
    if match := _NUMERIC_USER.fullmatch(user):
        for field, number in zip(("runAsUser", "runAsGroup"), match.groups(), strict=True):
            if number:
                context[field] = 0 if number == "root" else int(number)
    elif user:
        pod.warn("user", f'ignored: only `up` can look up "{user}", so give its number')
        context |= compact({"runAsNonRoot": user.partition(":")[0] not in ("", "0", "root")})
    is_privileged = bool(service.get("privileged")) or "SYS_ADMIN" in capabilities["add"]
    return context | _security_options(pod, is_privileged=is_privileged)


def _security_options(pod: PodDraft, *, is_privileged: bool) -> Tree:
    context: Tree = {}
    for option in pod.service.get("security_opt", ()):
        match re.split("[:=] *", option.strip(), maxsplit=1):
            case ["no-new-privileges"] | ["no-new-privileges", "true"] if not is_privileged:
                context["allowPrivilegeEscalation"] = False
            case ["no-new-privileges"] | ["no-new-privileges", "true"]:
                reason = "no-new-privileges cannot be combined with privileged or SYS_ADMIN"
                pod.refuse("security_opt", f"{reason}; remove one of them")
            case ["no-new-privileges", "false"] | ["seccomp", "builtin"]:
                pass
            case ["seccomp", "unconfined"]:
                context["seccompProfile"] = {"type": "Unconfined"}
            case ["seccomp", _]:
                reason = "a seccomp file cannot be loaded; remove it to get the default profile"
                pod.refuse("security_opt", reason)
            case ["apparmor", "unconfined"]:
                context["appArmorProfile"] = {"type": "Unconfined"}
            case ["apparmor", "" | "docker-default"]:
                pass
            case ["apparmor", profile]:
                context["appArmorProfile"] = {"type": "Localhost", "localhostProfile": profile}
            case _:
                pod.warn("security_opt", f'"{option}" is ignored')
    return context


def _pod_security_context(pod: PodDraft) -> Tree:
    groups, sysctls = [], []
    for group in pod.service.get("group_add", ()):
        if re.fullmatch(_ID, group):
            groups.append(int(group))
        else:
            pod.warn("group_add", f'"{group}" is ignored: give the group by number')
    requested = dict(pod.service.get("sysctls", {}))
    if pod.service.get("network_mode") != "host":
        # Docker lets any user listen on a low port, and images rely on that.
        requested.setdefault("net.ipv4.ip_unprivileged_port_start", "0")
    for name, value in sorted(requested.items()):
        if pod.service.get("network_mode" if name.startswith("net.") else "ipc") == "host":
            pod.warn("sysctls", f"{name} is ignored: it would change the node")
        elif SAFE_SYSCTLS.fullmatch(name):
            sysctls.append({"name": name, "value": value})
        else:
            pod.warn("sysctls", f"{name} is ignored: nodes allow only the safe sysctls")
    return compact({"supplementalGroups": groups, "sysctls": sysctls})
