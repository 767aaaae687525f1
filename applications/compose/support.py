"""Decide whether each key of a project is honored, ignored with a warning, or refused.

Only a key that cannot change what a program does may be ignored, so one that no table lists is
refused. Values that cannot be honored are reported by the module that describes their key.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

from holdfast.applications.compose.reading import ProjectReading
from holdfast.applications.compose.variables import ValueDoubt
from holdfast.system.packages.outside_programs import PLAIN_OCI_RUNTIMES

DOCKER_SOCKET = (
    "cannot be mounted, because it gives root access to the machine and Docker does not know this"
    " cluster's containers; remove the mount, or leave the service out by giving it a profile and"
    " taking it out of every depends_on"
)


def _keys(names: str) -> dict[str, Any]:
    return dict.fromkeys(names.split(), True)


_FILE_MOUNT = _keys("source target mode uid gid")
# True honors a key with everything below it, and "*" stands for any name.
_SERVICE: dict[str, Any] = {
    **_keys("annotations attach cap_add cap_drop command container_name cpu_period cpu_quota"),
    **_keys("cpu_shares cpus depends_on dns dns_opt dns_search entrypoint environment expose"),
    **_keys("extra_hosts group_add healthcheck hostname image init ipc label_file labels links"),
    **_keys("mem_limit mem_reservation network_mode pid platform privileged profiles pull_policy"),
    **_keys("read_only restart scale security_opt shm_size stdin_open stop_grace_period"),
    **_keys("stop_signal sysctls tmpfs tty user working_dir"),
    **_keys("devices domainname gpus pids_limit ulimits"),
    "build": {
        **_keys("additional_contexts args context dockerfile dockerfile_inline extra_hosts labels"),
        **_keys("entitlements network no_cache no_cache_filter platforms privileged pull shm_size"),
        **_keys("ssh tags target ulimits"),
        "secrets": _keys("source target"),
    },
    "develop": True,
    "configs": _FILE_MOUNT,
    "secrets": _FILE_MOUNT,
    "deploy": {
        **_keys("endpoint_mode labels mode replicas"),
        **_keys("placement restart_policy rollback_config update_config"),
        "resources": {
            "limits": _keys("cpus memory pids"),
            "reservations": _keys("cpus memory devices"),
        },
    },
    "networks": {"*": _keys("aliases")},
    "ports": _keys("app_protocol host_ip mode name protocol published target"),
    **_keys("post_start pre_stop volumes_from"),
    "pre_start": {
        **_keys("command entrypoint environment image per_replica privileged user volumes"),
        "working_dir": True,
    },
    "volumes": {
        **_keys("consistency image read_only source target type"),
        "bind": _keys("create_host_path propagation"),
        "tmpfs": _keys("mode size"),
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
_ATTACHED = r"services\..+\.networks\..+"
_BRIDGE = r"networks\..+\.driver_opts\.com\.docker\.network"
_OPEN_NETWORK = "the cluster cannot restrict a network in this way"
# In both tables, a pattern is for PATH=VALUE, in which only a single value is spelled out.
_HARMLESS = {
    r"services\..+\.build\.(cache_from|cache_to|provenance|sbom|secrets\.(uid|gid|mode))=.*": (
        "it does not change the image's files"
    ),
    r"services\..+\.logging=": "the node keeps the logs, which `holdfast compose logs` prints",
    r"services\..+\.(credential_spec|cpu_count|cpu_percent|isolation)=.*": "it is for Windows",
    r"services\..+\.(memswap_limit|mem_swappiness)=.*": "pods do not swap",
    r"services\..+\.(oom_kill_disable|oom_score_adj)=.*": (
        "a node that runs out of memory chooses by what the pods have reserved"
    ),
    r"services\..+\.(blkio_config|cpuset)=.*": "the node decides how fast a container may run",
    r"services\..+\.pull_refresh_after=.*": "only pull_policy decides when an image is pulled",
    r"services\..+\.(cgroup=private|userns_mode=(host|keep-id.*)|use_service_name_alias=True)": (
        "a pod has that anyway"
    ),
    rf"services\..+\.runtime=({'|'.join(PLAIN_OCI_RUNTIMES)})": (
        "the container runs with the node's default runtime"
    ),
    rf"{_ATTACHED}\.(gw_)?priority=.*": "a pod has one interface for all its networks",
    r"services\..+\.bind\.(selinux=.*|recursive=(enabled|writable))": "a mount does not need it",
    r"(services\..+\.volumes\.volume|(networks|volumes|secrets|configs)\..+)\.labels=": (
        "only Docker would read them"
    ),
    r"networks\..+\.(ipam\..*|enable_ipv4=True|enable_ipv6=.*)": (
        "pods get their addresses from the cluster"
    ),
    rf"{_BRIDGE}\.(driver\.mtu=.*|bridge\.(name=.*|host_binding_ipv4=0\.0\.0\.0"
    r"|enable_(icc|ip_masquerade)=(true|1)|gateway_mode_ipv[46]=nat))": (
        "all pods use the cluster's network"
    ),
    r"models=": "no service can use one",
}
_REFUSED = {
    r"services\..+\.pre_start\..*": "a hook has this from its service, so set it there",
    r"services\..+\.(provider|models)=.*": (
        "it needs a plugin of Docker; run that program as a service, or give its address"
    ),
    r"services\..+\.use_api_socket=.*": f"Docker's socket {DOCKER_SOCKET}",
    r"services\..+\.runtime=.*": (
        "the container would run without this runtime's sandbox; remove it to accept that"
    ),
    r"services\..+\.userns_mode=.*": (
        "the container would have the node's own users; remove it to accept that"
    ),
    r"services\..+\.umask=.*": "files would get other permissions; set it in the entry point",
    r"services\..+\.uts=.*": "a pod has a host name of its own; set hostname instead",
    r"services\..+\.cgroup=.*": "a container sees only its own cgroup; remove it to accept that",
    r"services\..+\.cgroup_parent=.*": "its limits would not apply; set cpus and mem_limit instead",
    r"services\..+\.cpu_rt_(period|runtime)=.*": (
        "pods get no real-time scheduling; reserve CPU with deploy.resources.reservations instead"
    ),
    r"services\..+\.device_cgroup_rules=": "list the devices under devices instead",
    r"services\..+\.generic_resources=": "nodes do not count them; use devices or gpus instead",
    r"services\..+\.storage_opt=": "an image's files have no quota; use a volume with a size",
    r"services\..+\.external_links=": (
        "use the other service's own name, and join its network with external: true"
    ),
    rf"({_ATTACHED}\.(ipv[46]_address|link_local_ips)|services\..+\.mac_address)=.*": (
        "pods get their addresses from the cluster; remove it, and use the service's name"
    ),
    rf"{_ATTACHED}\.(driver_opts|interface_name)=.*": (
        "a pod has the one interface eth0 for all its networks; remove it, and use that"
    ),
    rf"{_ATTACHED}\.use_service_name_alias=.*": "a service's name always resolves; remove it",
    r"services\..+\.bind\.recursive=.*": (
        "mounts below the source would be writable; mount only the directories that it needs"
    ),
    r"(configs|secrets)\..+\.template_driver=.*": (
        "the template would not be filled in; write ${NAME} in the content of a config instead"
    ),
    r"secrets\..+\.driver(_opts)?=.*": "no driver can provide it; use file or environment",
    r"networks\..+\.enable_ipv4=.*": "pods get their addresses from the cluster; remove it",
    r"networks\..+\.host_binding_ipv4=.*": (
        "ports would be published on all addresses; write the address into each entry of ports"
    ),
    r"networks\..+\.enable_icc=.*": f"{_OPEN_NETWORK}; use separate networks",
    r"networks\..+\.(enable_ip_masquerade=.*|gateway_mode_ipv[46]=isolated)": (
        f"{_OPEN_NETWORK}; use internal: true"
    ),
    r"networks\..+\.driver_opts\.encrypted=.*": (
        "one network cannot be encrypted; remove it, and turn on WireGuard for the whole cluster"
    ),
    r"networks\..+\.driver_opts\..*": "the cluster's network has no such option; remove it",
    r"jobs=.*": "they would not run; make each a service with x-holdfast.schedule",
}
_LOCAL_LOG_DRIVERS = ("json-file", "local", "journald", "none")
UNLISTED = "the cluster cannot honor it; remove it if the service works without it"


def report_ignored_keys(reading: ProjectReading, model: dict[str, Any]) -> None:
    """Refuse, or warn about, each key of the model that has no effect."""
    for path, value in _ignored(model, _PROJECT, ""):
        setting = f"{path}={'' if isinstance(value, dict | list) else value}"
        if reason := _look_up(_HARMLESS, setting):
            reading.warn(path, f"ignored: {reason}")
        else:
            reading.refuse(path, _look_up(_REFUSED, setting) or UNLISTED)
    for name, service in model.get("services", {}).items():
        if service.get("logging", {}).get("driver", "local") not in _LOCAL_LOG_DRIVERS:
            reason = "no log would reach it; remove it, and read the logs with `holdfast logs`"
            reading.refuse(f"services.{name}.logging.driver", reason)


def _look_up(table: dict[str, str], setting: str) -> str:
    return next((table[each] for each in table if re.fullmatch(each, setting)), "")


def report_remarks(reading: ProjectReading) -> None:
    """Report the text that reading the files as Compose does has dropped or changed."""
    project = reading.project
    for path, name in project.remarks.escaped_values:
        reading.refuse(path, f"the value of {name} {ValueDoubt.ESCAPED}")
    for name, key in project.remarks.cut_commands:
        if name in reading.services:
            reason = "it ends at its first &&, ;, pipe or redirection; to run all, use sh -c '...'"
            reading.refuse(f"services.{name}.{key}", reason)


def _ignored(value: Any, honored: dict[str, Any], prefix: str) -> Iterator[tuple[str, object]]:
    for entry in value if isinstance(value, list) else [value or {}]:
        for key, item in entry.items():
            below = honored.get(key, honored.get("*"))
            if isinstance(below, dict):
                yield from _ignored(item, below, f"{prefix}{key}.")
            elif below is None and not key.startswith("x-"):
                yield prefix + key, item
