"""Tests for the settings that open the API on a control node's public address."""

from __future__ import annotations

import re

import pytest

from holdfast.cli.features.machines import public_api, settings, units

PUBLIC = "11.0.0.1"
PRIVATE = {"roles": ["control", "node"], "name": "a", "address": "10.0.0.2"}


@pytest.mark.parametrize(
    ("values", "has_marker", "flag", "is_open"),
    [
        ({}, False, None, False),
        ({}, True, None, True),
        ({"public_api": True}, False, "auto", True),
        ({"public_api": False}, True, "none", False),
        ({"external_address": PUBLIC}, False, PUBLIC, True),
        ({"external_address": PUBLIC, "public_api": False}, True, "none", False),
        ({"external_address": "none"}, True, "none", False),
        ({"control_plane_endpoint": f"{PUBLIC}:6443"}, False, None, True),
    ],
)
def test_the_report_agrees_with_the_unit(
    values: dict[str, object], has_marker: bool, flag: str | None, is_open: bool
) -> None:
    machine = settings.parse(PRIVATE | values)
    found = re.search(
        r"--external-address (\S+)", units.render(machine)["holdfast-control.service"]
    )
    assert (found and found[1]) == flag
    fact = public_api.evaluate(machine, PUBLIC, has_marker=has_marker)
    assert fact == (PUBLIC, is_open, bool(values))


def test_closing_the_api_leaves_the_sites_on_the_public_address() -> None:
    closed = units.render(settings.parse(PRIVATE | {"public_api": False}))
    assert "--node-external-ip" not in closed["holdfast-node.service"]


@pytest.mark.parametrize(("own", "default"), [(PUBLIC, PUBLIC), ("10.0.0.2", "192.168.1.2")])
def test_a_machine_without_a_second_public_address_has_nothing_to_close(
    own: str, default: str
) -> None:
    machine = settings.parse(PRIVATE | {"address": own})
    assert public_api.evaluate(machine, default, has_marker=True) is None
