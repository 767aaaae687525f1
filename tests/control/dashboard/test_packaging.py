"""Test that the dashboard's files are shipped, and that they never turn text into markup."""

from __future__ import annotations

import re

import pytest
from hatchling.builders.sdist import SdistBuilder
from hatchling.builders.wheel import WheelBuilder

from tests.tidy.source import ROOT

STATIC = ROOT / "control/dashboard/static"


@pytest.mark.parametrize("builder", [WheelBuilder, SdistBuilder])
def test_every_file_is_shipped(builder):
    shipped = {file.distribution_path for file in builder(str(ROOT)).recurse_included_files()}
    files = {f"holdfast/{path.relative_to(ROOT)}" for path in STATIC.rglob("*.*")}
    assert "holdfast/control/dashboard/static/vendor/LICENSES.txt" in files
    assert files <= shipped


def test_no_module_writes_markup():
    writes_markup = re.compile(r"(inner|outer|Adjacent)HTML|document\.write", re.IGNORECASE)
    modules = [path for path in STATIC.rglob("*.js") if path.parent.name != "vendor"]
    assert modules
    assert not [path for path in modules if writes_markup.search(path.read_text())]


def test_the_lock_file_names_no_registry():
    assert '"resolved"' not in (ROOT / "tools/dashboard/package-lock.json").read_text()
