"""Name the keys of a project that a description does not honor.

The tables list what is honored, so a key that nobody thought of is reported, not dropped. Values
that cannot be honored are reported by the module that describes their key.

A key is refused if ignoring it could lose data, open access or skip work without any sign.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

from holdfast.api.features.compose import extension
from holdfast.api.features.compose.reading import ProjectReading
from holdfast.api.features.compose.variables import ValueDoubt
from holdfast.api.outside_programs import PLAIN_OCI_RUNTIMES

DOCKER_SOCKET = (
    "cannot be mounted, because it gives root access to the machine and Docker does not know this"
    " cluster's containers; remove the mount, or leave the service out by giving it a profile"
)


def _keys(names: str) -> dict[str, Any]:
    return dict.fromkeys(names.split(), True)


_FILE_MOUNT = _keys("source target mode uid gid")
_RESOURCES = _keys("cpus memory")
# True honors a key with everything below it, and "*" stands for any name.
_SERVICE: dict[str, Any] = {
    **_keys("annotations attach cap_add cap_drop command container_name cpu_period cpu_quota"),
    **_keys("cpu_shares cpus depends_on dns dns_opt dns_search entrypoint environment expose"),
    **_keys("extra_hosts group_add healthcheck hostname image init ipc label_file labels links"),
    **_keys("mem_limit mem_reservation network_mode pid platform privileged profiles pull_policy"),
    **_keys("read_only restart scale security_opt shm_size stdin_open stop_grace_period"),
    **_keys("stop_signal sysctls tmpfs tty user working_dir"),
    "build": {
        **_keys("additional_contexts args context dockerfile dockerfile_inline extra_hosts labels"),
        **_keys("network no_cache pull shm_size ssh tags target"),
        "secrets": _keys("source target"),
    },
    "configs": _FILE_MOUNT,
    "secrets": _FILE_MOUNT,
    "deploy": {
        **_keys("endpoint_mode labels mode replicas"),
        "placement": {},
        "resources": {"limits": _RESOURCES, "reservations": _RESOURCES},
        "restart_policy": _keys("condition max_attempts"),
        "update_config": _keys("failure_action monitor order"),
    },
    "networks": {"*": _keys("aliases")},
    "ports": _keys("app_protocol host_ip mode name protocol published target"),
    "post_start": _keys("command"),
    "pre_stop": _keys("command"),
    "volumes": {
        **_keys("consistency image read_only source target type"),
        "bind": _keys("create_host_path propagation"),
        "tmpfs": _keys("size"),
        "volume": _keys("nocopy subpath"),
    },
}
_PROJECT: dict[str, Any] = {
    "name": True,
    "services": {"*": _SERVICE},
    "networks": {
        "*": {**_keys("attachable driver external internal name"), "driver_opts": {}, "ipam": {}}
    },
    "volumes": {"*": _keys("driver driver_opts external name")},
    "secrets": {"*": _keys("environment external file name")},
    "configs": {"*": _keys("content environment external file name")},
}
_FIXED_ADDRESS = "pods get their addresses from the cluster, so use service names"
_REASONS = {
    "config": _FIXED_ADDRESS,
    "ipv4_address": _FIXED_ADDRESS,
    "ipv6_address": _FIXED_ADDRESS,
    "constraints": "add a nodeSelector to the output of `holdfast compose convert`",
    "develop": "files are not watched, so run `up --build` after a change",
    "devices": "pods get devices from a device plugin",
    "gpus": "pods get devices from a device plugin",
    "logging": "the node keeps the logs, which `holdfast compose logs` prints",
    "runtime": "the container runs with the node's default runtime",
    "ulimits": "containers inherit the limits of the node's runtime",
}
_HOOK = r"services\..+\.(post_start|pre_stop)"
_OPEN_NETWORK = "the cluster cannot restrict a network in this way"
# A pattern is for PATH=VALUE, in which only a single value is spelled out.
_REFUSED = {
    r"services\..+\.volumes_from=": "mount the same named volume in both services instead",
    r"services\..+\.pre_start=.*": (
        "it would not run; use x-holdfast.release, or a service that this one awaits with"
        " service_completed_successfully"
    ),
    rf"{_HOOK}\.(environment|privileged|user|working_dir)=.*": (
        "a hook runs as the service's own command does; remove this, or set it inside the hook"
    ),
    r"services\..+\.provider=.*": "it needs Docker's plugin",
    r"services\..+\.use_api_socket=.*": f"Docker's socket {DOCKER_SOCKET}",
    rf"services\..+\.runtime=(?!({'|'.join(PLAIN_OCI_RUNTIMES)})$).*": (
        "the container would run without this runtime's sandbox; remove it to accept that"
    ),
    r"services\..+\.userns_mode=(?!host$|keep-id).*": (
        "the container would have the node's own users; remove it to accept that"
    ),
    r"services\..+\.umask=.*": "files would get other permissions; set it in the entry point",
    r"services\..+\.bind\.recursive=(disabled|readonly)": (
        "mounts below the source would be writable; mount only the directories that it needs"
    ),
    r"(configs|secrets)\..+\.template_driver=.*": "the template would not be filled in",
    r"networks\..+\.host_binding_ipv4=(?!0\.0\.0\.0$).*": (
        "ports would be published on all addresses; write the address into each entry of ports"
    ),
    r"networks\..+\.enable_icc=(false|0)": f"{_OPEN_NETWORK}; use separate networks",
    r"networks\..+\.(enable_ip_masquerade=(false|0)|gateway_mode_ipv[46]=isolated)": (
        f"{_OPEN_NETWORK}; use internal: true"
    ),
    r"jobs=.*": "they would not run; make each a service with x-holdfast.schedule",
}


def report_ignored_keys(reading: ProjectReading, model: dict[str, Any]) -> None:
    """Refuse, or warn about, each key of the model that has no effect."""
    for path, value in _ignored(model, _PROJECT, ""):
        setting = f"{path}={'' if isinstance(value, dict | list) else value}"
        if pattern := next((each for each in _REFUSED if re.fullmatch(each, setting)), None):
            reading.refuse(path, _REFUSED[pattern])
            continue
        reason = _REASONS.get(path.rpartition(".")[2], "the cluster has no equivalent")
        reading.warn(path, f"ignored: {reason}")


def report_remarks(reading: ProjectReading) -> None:
    """Report the text that reading the files as Compose does has dropped or changed."""
    project = reading.project
    for path, name in project.remarks.escaped_values:
        reading.refuse(path, f"the value of {name} {ValueDoubt.ESCAPED}")
    for name, key in project.remarks.cut_commands:
        if name in reading.services:
            # Docker cuts it too, but a task's command comes from a crontab, where a shell ran it.
            is_task = extension.settings_of(project.services[name]).schedule
            report = reading.refuse if is_task else reading.warn
            reason = "it ends at its first &&, ;, pipe or redirection; to run all, use sh -c '...'"
            report(f"services.{name}.{key}", reason)


def _ignored(value: Any, honored: dict[str, Any], prefix: str) -> Iterator[tuple[str, object]]:
    for entry in value if isinstance(value, list) else [value or {}]:
        for key, item in entry.items():
            below = honored.get(key, honored.get("*"))
            if isinstance(below, dict):
                yield from _ignored(item, below, f"{prefix}{key}.")
            elif below is None and not key.startswith("x-"):
                yield prefix + key, item
