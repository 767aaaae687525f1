"""Test the check for the kernel module vxlan."""

from __future__ import annotations

from pathlib import Path

import pytest

from holdfast.cli.checks.collectors.machine import lacks_module
from holdfast.cli.checks.evaluators.machine import check_kernel
from holdfast.cli.checks.facts import KernelFact
from holdfast.cli.checks.results import CheckStatus

OTHERS = {"lib/modules/5.15/modules.dep": "kernel/net/openvswitch/vport-vxlan.ko:"}


@pytest.mark.parametrize(
    ("files", "is_lacking"),
    [
        (OTHERS, True),
        ({}, False),
        ({"lib/modules/5.15/modules.dep": "kernel/drivers/net/vxlan/vxlan.ko.zst:"}, False),
        (OTHERS | {"lib/modules/5.15/modules.builtin": "kernel/drivers/net/vxlan.ko"}, False),
        (OTHERS | {"sys/module/vxlan/version": "0.1"}, False),
    ],
)
def test_lacks_module(tmp_path: Path, files: dict[str, str], is_lacking: bool) -> None:
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert lacks_module("vxlan", "5.15", tmp_path) == is_lacking


@pytest.mark.parametrize(
    ("release", "advice"),
    [
        ("5.15.0-1061-raspi", "linux-modules-extra-raspi"),
        ("6.8.0-1010-raspi", "the modules of Linux 6.8.0-1010-raspi"),
        ("5.15.0-119-generic", "the modules of Linux 5.15.0-119-generic"),
    ],
)
def test_the_advice_names_what_to_install(release: str, advice: str) -> None:
    (result,) = check_kernel(KernelFact(release, lacks_vxlan=True))
    assert result.status is CheckStatus.WARNING
    assert advice in result.fix
