"""The flags that `init` and `join` share, and the settings that they give."""

from __future__ import annotations

import difflib
from collections.abc import Callable, Mapping
from typing import Any

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.enrollment.cluster_settings import PREFIX
from holdfast.cli.features.machines import settings
from holdfast.cli.features.machines.preflight import PreflightOptions
from holdfast.cli.features.machines.settings_table import SETTINGS

_OPTIONS = (
    click.option("--name", help="Name of this machine in the cluster. Defaults to the host name."),
    click.option(
        "--address",
        help="IPv4 address at which the other machines reach this one. By default it is detected.",
    ),
    click.option(
        "--set",
        "assignments",
        multiple=True,
        metavar="NAME=VALUE",
        help="A setting of this machine, such as labels=zone=a or tls_sans=api.example.com."
        " May be repeated.",
    ),
    click.option(
        "--config",
        type=click.File("rb"),
        metavar="FILE",
        help="A YAML file of settings, which the other flags override. Use - for standard input.",
    ),
    click.option(
        "--no-host-ports",
        is_flag=True,
        help="Do not need ports 80 and 443 to be free, nor give them to a new cluster's gateway.",
    ),
    # The playbooks name the staged release to run, and have chosen the command that installs it.
    click.option("--release", default="", hidden=True),
    click.option("--check", is_flag=True, help="Only run the preflight check, and change nothing."),
    click.option(
        "--ignore-check",
        multiple=True,
        metavar="CHECK",
        help="Treat a failure of this preflight check as a warning. May be repeated.",
    ),
)


def options(function: Callable[..., None]) -> Callable[..., None]:
    """Add the flags to a command."""
    for option in reversed(_OPTIONS):
        function = option(function)
    return function


def given_settings(flags: Mapping[str, Any]) -> dict[str, object]:
    """Return the settings that the command line gives. Raises ApiError for an invalid one."""
    given: dict[str, object] = {}
    if file := flags.get("config"):
        given = settings.decode(file.read(settings.FILE_BYTES_MAX + 1), file.name)
        for name in given:
            _check_name("--config", name)
    given |= {
        name: value for name, value in flags.items() if name in SETTINGS and value is not None
    }
    for assignment in flags["assignments"]:
        name, equals, value = assignment.partition("=")
        name = name.removeprefix(PREFIX).replace("-", "_")
        _check_name("--set", name)
        if not equals:
            raise ApiError(Reason.BAD_REQUEST, f"--set {name} has no value: write {name}=VALUE")
        given[name] = value
    return {name: settings.parse_value(name, value) for name, value in given.items()}


def preflight_options(flags: Mapping[str, Any]) -> PreflightOptions:
    """Return what the command line says about the checks."""
    only_check = flags["check"] or flags.get("dry_run", False)
    return PreflightOptions(only_check, flags["ignore_check"], not flags["no_host_ports"])


def _check_name(flag: str, name: str) -> None:
    if name not in SETTINGS:
        similar = difflib.get_close_matches(name, SETTINGS, 1)
        hint = f"; did you mean {similar[0]}?" if similar else ""
        raise ApiError(Reason.BAD_REQUEST, f"{flag}: there is no setting {name!r:.80}{hint}")
