"""Test the switch between releases on real files, with a simulated systemd.

The suite `lifecycle` runs it with the real one.
"""

from __future__ import annotations

import contextlib
from pathlib import Path

import pytest

from holdfast.cli.features.machines import releases
from holdfast.cli.features.machines.switch import GUARD, PROGRAMS, ReleaseSwitcher, SwitchError
from holdfast.system.packages.package_files import ReleaseError

OLD, NEW = "0.3.0+old", "0.3.0+new"
CONTROL, NODE, NETPROXY, *_ = PROGRAMS


class Death(BaseException):
    """The process that switches has died."""


class SimulatedSystemd:
    """A machine without a gateway. `fault` is what the new release does wrong."""

    def __init__(self, directory: Path, fault: str = "", dies_at: int = 0) -> None:
        self.root, self.units = directory / "opt", directory / "units"
        (self.units / "multi-user.target.wants").mkdir(parents=True)
        (self.units / NODE).write_text(OLD)
        for release in (OLD, NEW):
            (self.root / release).mkdir(parents=True)
            (self.root / release / "manifest.json").touch()
        releases.switch(OLD, self.root)
        self.starts = {unit: [OLD] for unit in (CONTROL, NODE, NETPROXY)}
        self.fault, self.dies_at, self.calls = fault, dies_at, 0
        self.switcher = ReleaseSwitcher(self.root, self.units, self.run, 0.0, 0.0)

    def run(self, *command: str) -> str:
        self.calls += 1
        if self.calls == self.dies_at:
            raise Death
        match command:
            case (_, "init", "--write-units"):
                if self.fault == "import":
                    raise ReleaseError("ImportError")
                (self.units / NODE).write_text(NEW)
                (self.units / "holdfast-added.service").touch()
            case ("systemctl", "restart", unit) if unit != GUARD:
                self.starts[unit].append(releases.current(self.root))
                if (self.fault, unit, self.starts[unit][-1]) == ("start", NODE, NEW):
                    raise ReleaseError("the job failed")
            case ("systemctl", "show", _, *units):
                if self.fault == "crash" and self.starts[NODE][-1] == NEW:
                    self.starts[NODE].append(NEW)
                return "\n\n".join(
                    f"ActiveState=active\nInvocationID={len(self.starts[unit])}"
                    if unit in self.starts
                    else "ActiveState=inactive"
                    for unit in units
                )
        return ""

    def assert_files_of(self, release: str) -> None:
        assert releases.current(self.root) == (self.units / NODE).read_text() == release
        added = {"holdfast-added.service"} if release == NEW else set()
        assert {path.name for path in self.units.rglob("*holdfast-*")} == {NODE, *added}

    def running(self) -> set[str]:
        return {starts[-1] for starts in self.starts.values()}


def test_each_running_program_restarts_once(tmp_path: Path) -> None:
    host = SimulatedSystemd(tmp_path)
    host.switcher.switch(NEW)
    host.switcher.guard()
    host.assert_files_of(NEW)
    assert list(host.starts.values()) == [[OLD, NEW]] * 3


@pytest.mark.parametrize(
    ("fault", "expected", "untouched"),
    [
        ("import", "ImportError", {CONTROL, NODE, NETPROXY}),
        ("start", "does not start", {NETPROXY}),
        ("crash", "did not stay up", set()),
        ("hang", "not ready", set()),
    ],
)
def test_a_bad_release_is_undone(
    tmp_path: Path, fault: str, expected: str, untouched: set[str]
) -> None:
    host = SimulatedSystemd(tmp_path, fault)
    with pytest.raises(SwitchError, match=f"{expected}.*is back on"):
        host.switcher.switch(NEW, probe=lambda: "not ready" if fault == "hang" else "")
    host.assert_files_of(OLD)
    assert host.running() == {OLD}
    assert {unit for unit, starts in host.starts.items() if starts == [OLD]} == untouched


@pytest.mark.parametrize("fault", ["", "start"])
@pytest.mark.parametrize("is_power_cut", [False, True])
def test_a_death_at_any_step_is_undone(tmp_path: Path, fault: str, is_power_cut: bool) -> None:
    complete = SimulatedSystemd(tmp_path / "complete", fault)
    with contextlib.suppress(SwitchError):
        complete.switcher.switch(NEW)
    for step in range(1, complete.calls):  # The last call follows the commit.
        host = SimulatedSystemd(tmp_path / str(step), fault, step)
        with pytest.raises(Death):
            host.switcher.switch(NEW)
        if is_power_cut:
            host.switcher.guard()
        else:
            host.switcher.recover()
            assert host.running() == {OLD}
        host.assert_files_of(OLD)
