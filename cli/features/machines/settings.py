"""Validate, read and write /etc/holdfast/machine.yaml, from which a machine's units are rendered.

`init` and `join` write the file. All functions raise ApiError.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.enrollment.cluster_settings import PREFIX
from holdfast.cli.cluster.settings import LocalClusterSettings, with_ranges
from holdfast.cli.features.machines import layout
from holdfast.cli.features.machines.settings_table import SETTINGS
from holdfast.cli.program_table import GATEWAY, PROGRAMS, MachineRole
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability
from holdfast.system.network import ip_families

FILE_BYTES_MAX = 1 << 20
ADDRESSES = ("address", "ipv6_address")
"""The settings that hold the machine's own addresses."""
_HEADER = "# The settings of this machine. Change one with `holdfast init --set NAME=VALUE`.\n"


@dataclass(frozen=True, slots=True)
class MachineSettings:
    """The valid settings of a machine. `parse` creates them."""

    values: Mapping[str, Any]
    """A value for each entry of `SETTINGS`."""
    unknown: tuple[str, ...] = field(default=(), compare=False)
    """The other names that were given: mistakes, or the settings of a later release."""

    @property
    def name(self) -> str:
        """The name of the machine's Node and of its control node."""
        return str(self.values["name"])

    @property
    def address(self) -> str:
        """The IPv4 address at which the other machines reach this one."""
        return str(self.values["address"])

    @property
    def port(self) -> int:
        """The control nodes' gRPC port, from which their other ports follow."""
        return int(self.values["port"])

    @property
    def is_control(self) -> bool:
        return MachineRole.CONTROL in self.values["roles"]

    @property
    def is_node(self) -> bool:
        return MachineRole.NODE in self.values["roles"]

    @property
    def programs(self) -> list[str]:
        """The programs that have a unit on this machine, in the order in which they start."""
        return [
            name
            for name, program in PROGRAMS.items()
            if program.role in self.values["roles"]
            and (program is not GATEWAY or self.values["gateway"])
        ]

    @property
    def network(self) -> LocalClusterSettings:
        """The ports and ranges, in the form that the checks of `holdfast up` take."""
        pods, services = self.values["pod_cidr"], self.values["service_cidr"]
        return LocalClusterSettings(
            layout.DATA, port=self.port, pod_cidr=pods, service_cidr=services
        )

    def changed(self, changes: Mapping[str, object]) -> MachineSettings:
        """Return the settings with the changes that an installed machine allows."""
        new = parse({**self.values, **changes})
        for name, old in self.values.items():
            if new.values[name] == old:
                continue
            if name in ADDRESSES:
                if self.is_control:
                    raise _invalid(
                        f"this control node's setting {name} is {old}: to move it, run `holdfast"
                        f" repair --address {new.values[name]}` on it, or the playbook repair.yml"
                    )
            elif SETTINGS[name].is_fixed:
                raise _invalid(
                    f"this machine's setting {name} is {old}, and cannot change until the machine"
                    " has left the cluster with `holdfast leave`"
                )
        return new


def parse_value(name: str, value: object) -> object:
    """Return the normal form of one setting's value."""
    try:
        return SETTINGS[name].parse(value)
    except ValueError as error:
        shown = "" if name == "http_proxy" else f", not {value!r:.80}"  # It may have a password.
        raise _invalid(f"the setting {name} must be {error}{shown}") from None


def parse(given: Mapping[str, object]) -> MachineSettings:
    """Validate settings and add the defaults."""
    values = {key: parse_value(key, given.get(key, spec.default)) for key, spec in SETTINGS.items()}
    settings = MachineSettings(values, tuple(name for name in given if name not in SETTINGS))
    if not values["roles"]:
        raise _invalid("the setting roles must have control, node or both")
    for name in ("pod_cidr", "service_cidr"):
        try:
            ip_families.parse_ranges(f"the setting {name}", str(values[name]))
        except ValueError as error:
            raise _invalid(str(error)) from None
    if settings.network.has_ipv6 and not values["ipv6_address"]:
        raise _invalid("the cluster has IPv6 ranges, so add --set ipv6_address=ADDRESS")
    if values["follow_address"] and (settings.is_control or settings.network.has_ipv6):
        raise _invalid("the setting follow_address is not for control nodes or IPv6 clusters")
    if values["rebalance"] and values["placement"] == "pack":
        raise _invalid("the setting rebalance must be 0 if placement is pack")
    return settings


def check_new_ranges(settings: MachineSettings) -> None:
    """Check that a new cluster's address ranges are large enough, and do not overlap."""
    with_ranges(settings.network, None, None, None)


def load(path: Path = layout.SETTINGS) -> MachineSettings:
    """Return the stored settings. The error's reason is NotFound if there are none."""
    try:
        stored = decode(path.read_bytes(), str(path))
    except FileNotFoundError:
        raise ApiError(Reason.NOT_FOUND, f"{path} is missing: run `holdfast init`") from None
    except PermissionError:
        raise ApiError(Reason.FORBIDDEN, f"only root may read {path}: use sudo") from None
    try:
        return parse(stored)
    except ApiError as error:
        raise _invalid(f"{path}: {error.message}") from None


def decode(data: bytes, source: str) -> dict[str, object]:
    """Return the values in a file of settings, by their names without the prefix."""
    if len(data) > FILE_BYTES_MAX:
        raise _invalid(f"{source} is larger than 1 MiB")
    try:
        stored = yaml.safe_load(data)
    except yaml.MarkedYAMLError as error:  # Its text quotes the line, which may have a password.
        line = error.problem_mark.line + 1 if error.problem_mark else 1
        raise _invalid(f"{source} is not YAML: {error.problem} in line {line}") from None
    except (yaml.YAMLError, ValueError, RecursionError) as error:
        raise _invalid(f"{source} is not YAML: {' '.join(str(error).split())}") from None
    if not isinstance(stored, dict):
        raise _invalid(f"{source} must map the names of settings to their values")
    return {str(name).removeprefix(PREFIX): value for name, value in stored.items()}


def encode(settings: MachineSettings) -> str:
    """Return the text of a file of settings."""
    stored = {PREFIX + name: value for name, value in settings.values.items()}
    return _HEADER + yaml.safe_dump(stored, sort_keys=False)


def save(settings: MachineSettings, path: Path = layout.SETTINGS) -> None:
    """Store the settings durably. Raises OSError."""
    path.parent.mkdir(mode=0o700, exist_ok=True)
    atomic_files.write(path, encode(settings).encode(), Durability.NEW)


def _invalid(message: str) -> ApiError:
    return ApiError(Reason.BAD_REQUEST, message)
