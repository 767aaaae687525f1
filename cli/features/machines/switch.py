"""Switch this machine to another release, and go back unless that comes up and stays up.

A switch is a transaction. Before it changes anything, it saves the release and the units in an undo
log, and starts a guard: a temporary systemd unit that runs this module from the same release as the
caller. Deleting the log commits the switch. If the caller dies first, the guard gets its lock and
goes back. After a power cut, the guard does that before any program starts. Going back needs
neither the new release's code nor the control plane.

Restarting the programs does not affect pods. All functions block.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from holdfast.cli.features.machines import releases
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability
from holdfast.system.packages.package_files import ReleaseError
from holdfast.system.process import ready, subprocesses

GUARD = "holdfast-switch-guard.service"
_ON_DEMAND = ("holdfast-gateway.service", "holdfast-storaged.service")
_NETPROXY = "holdfast-netproxy.service"
PROGRAMS = ("holdfast-control.service", "holdfast-node.service", _NETPROXY, *_ON_DEMAND)
"""The units to restart, in order."""
_GUARD_TEXT = """\
[Unit]
Description=Undo an interrupted switch to another release of Holdfast
ConditionPathExists={log}
Before={programs} holdfast-machine.service

[Service]
Type=notify
ExecStart={python} -I -m holdfast.cli.features.machines.switch
OOMScoreAdjust=-999
"""
_UNIT_MODE = 0o644
_DNS_TABLE = "table inet holdfast_switch"
_DROP_DNS_ERRORS = (
    f"add {_DNS_TABLE} {{ chain output {{ type filter hook output priority 0; "
    # The offsets, in bits, are those of the destination port in the packet that the error quotes.
    "icmp type destination-unreachable icmp code 3 @th,240,16 53 drop; "
    "icmpv6 type destination-unreachable icmpv6 code 4 @th,400,16 53 drop; }; }"
)
"""Makes resolvers repeat a query instead of failing while nothing listens. It is for the restart of
a netproxy whose unit does not leave its sockets with systemd."""


class SwitchError(ReleaseError):
    """A switch has failed. The message says why, and which release the machine has now."""


def _run(*command: str, timeout_s: float = 300.0) -> str:
    """Return the output of a command. Raises ReleaseError with its last line of errors."""
    shown = " ".join(command[:3])
    try:
        result = subprocesses.run(command, timeout_s=timeout_s)
    except subprocess.TimeoutExpired:
        raise ReleaseError(f"`{shown}` did not end within {timeout_s:g} s") from None
    except OSError as error:
        raise ReleaseError(f"cannot run {command[0]}: {error.strerror}") from None
    if result.returncode:
        reason = result.stderr.strip().rpartition("\n")[2] or f"exit code {result.returncode}"
        raise ReleaseError(f"`{shown}` failed: {reason}")
    return result.stdout


class _UndoLog(NamedTuple):
    """The machine as it was before a switch."""

    release: str
    units: dict[str, str]
    """The text of each unit file, by name."""
    invocations: dict[str, str]
    """For each program that ran, the ID that systemd gave to that start."""


class ReleaseSwitcher(NamedTuple):
    """Switches the machine that has these directories."""

    root: Path = releases.ROOT
    units: Path = Path("/etc/systemd/system")
    run: Callable[..., str] = _run
    stable_s: float = 15.0
    """How long the programs must stay up once the machine is healthy."""
    healthy_within_s: float = 180.0

    def switch(
        self,
        release: str,
        write_units: Callable[[], object] | None = None,
        probe: Callable[[], str] = lambda: "",
    ) -> None:
        """Run the programs from an installed release. Raises SwitchError after going back.

        By default, that release writes its own units. `probe` returns why the restarted machine is
        not healthy yet, or "".
        """
        with self._locked():
            self._undo()
            units = {path.name: path.read_text("utf-8") for path in self._unit_files()}
            log = _UndoLog(releases.current(self.root), units, self._invocations())
            if not log.release:
                raise SwitchError(f"this machine runs no release from {self.root}")
            try:
                self._begin(log)
                if write_units is None:
                    self.run(str(self.root / release / "bin/holdfast"), "init", "--write-units")
                else:
                    write_units()
                releases.switch(release, self.root)
                self.run("systemctl", "daemon-reload")
                self._watch({unit: self._restart(unit) for unit in log.invocations}, probe)
                atomic_files.sync(*self._unit_files(), self.units)
            except Exception as error:
                outcome = f"the machine is back on {log.release}"
                try:
                    self._undo()
                except (ReleaseError, OSError) as second:
                    outcome = f"going back to {log.release} failed too: {second}"
                raise SwitchError(f"{release} did not come up ({error}), and {outcome}") from error
            self._end()

    def recover(self) -> None:
        """Wait for a switch in progress, and undo one that was interrupted. Raises ReleaseError."""
        with self._locked():
            self._undo()

    def guard(self) -> None:
        """Run as the guard unit. The programs cannot start until it has announced its readiness."""
        try:
            with self._locked(fcntl.LOCK_NB):  # The machine has booted.
                self._restore_files()
                ready.announce()
                self._end()
        except BlockingIOError:
            ready.announce()
            self.recover()

    # --- the transaction --------------------------------------------------------------------------

    @property
    def _log(self) -> Path:
        return self.root / ".switch.json"

    @property
    def _reserve(self) -> Path:
        """A file that is deleted to make room for going back, in case the disk has filled up."""
        return self.units / ".holdfast-reserve"

    @property
    def _wanted_at_boot(self) -> Path:
        return self.units / "multi-user.target.wants"

    @contextlib.contextmanager
    def _locked(self, flags: int = 0) -> Iterator[None]:
        path = self.root / ".switch.lock"
        path.touch(atomic_files.PRIVATE_MODE)
        with path.open() as file:
            fcntl.flock(file, fcntl.LOCK_EX | flags)
            yield

    def _begin(self, log: _UndoLog) -> None:
        python = Path(sys.prefix).resolve() / "bin/python3"  # not through the link `current`
        text = _GUARD_TEXT.format(log=self._log, programs=" ".join(PROGRAMS), python=python)
        atomic_files.write(self._reserve, bytes(1 << 20), Durability.NONE)
        atomic_files.write(self.units / GUARD, text.encode(), Durability.NEW, _UNIT_MODE)
        with atomic_files.staging(self._wanted_at_boot / GUARD) as link:
            link.symlink_to(self.units / GUARD)
        atomic_files.sync(self._wanted_at_boot)
        atomic_files.write(self._log, json.dumps(log).encode(), Durability.NEW)
        self.run("systemctl", "daemon-reload")
        self.run("systemctl", "restart", GUARD)

    def _end(self) -> None:
        self._log.unlink(missing_ok=True)
        atomic_files.sync(self.root)
        for path in (self._wanted_at_boot / GUARD, self.units / GUARD, self._reserve):
            path.unlink(missing_ok=True)
        self._try_nft(f"delete {_DNS_TABLE}")

    def _undo(self) -> None:
        """Return to what the undo log says, if there is one. Untouched programs keep running."""
        errors = []
        if log := self._restore_files():
            now = self._invocations()
            for unit in PROGRAMS:
                try:
                    if now.get(unit) != log.invocations.get(unit):
                        self._restart(unit)
                except ReleaseError as error:
                    errors.append(error)
        self._end()
        if errors:
            raise errors[0]

    def _restore_files(self) -> _UndoLog | None:
        if not self._log.exists():
            return None
        log = _UndoLog(*json.loads(self._log.read_bytes()))
        self._reserve.unlink(missing_ok=True)
        releases.switch(log.release, self.root)
        for path in self._unit_files():
            if path.name not in log.units:
                (self._wanted_at_boot / path.name).unlink(missing_ok=True)
                path.unlink()
        for name, text in log.units.items():
            atomic_files.write(self.units / name, text.encode(), Durability.NEW, _UNIT_MODE)
        self.run("systemctl", "daemon-reload")
        return log

    def _unit_files(self) -> list[Path]:
        paths = self.units.glob("holdfast-*")
        return [path for path in paths if path.is_file() and path.name != GUARD]

    # --- the programs -----------------------------------------------------------------------------

    def _states(self) -> dict[str, dict[str, str]]:
        output = self.run("systemctl", "show", "--property=ActiveState,InvocationID", *PROGRAMS)
        blocks = output.strip().split("\n\n")
        states = (dict(line.split("=", 1) for line in block.splitlines()) for block in blocks)
        return dict(zip(PROGRAMS, states, strict=True))

    def _invocations(self) -> dict[str, str]:
        return {
            unit: state.get("InvocationID", "")
            for unit, state in self._states().items()
            if state["ActiveState"] != "inactive"
        }

    def _restart(self, unit: str) -> str:
        """Restart a program, wait until it is ready, and return the ID of that start."""
        since = time.time()
        if unit == _NETPROXY:
            self._try_nft(_DROP_DNS_ERRORS)
        try:
            self.run("systemctl", "restart", unit)
        except ReleaseError:
            raise ReleaseError(f"{unit} does not start: {self._last_line(unit, since)}") from None
        return self._invocations().get(unit, "")

    def _try_nft(self, command: str) -> None:
        with contextlib.suppress(ReleaseError):
            self.run("nft", command)

    def _watch(self, started: Mapping[str, str], probe: Callable[[], str]) -> None:
        """Return once the machine is healthy, and is so again after `stable_s` without a crash."""
        since, deadline = time.time(), time.monotonic() + self.healthy_within_s
        stable_at = None
        while True:
            problem = probe() if stable_at is None or time.monotonic() >= stable_at else None
            states = self._states()
            for unit, invocation in started.items():
                state = states[unit]["ActiveState"]
                if unit in _ON_DEMAND and state == "inactive":
                    continue  # It exits normally when it has nothing to serve.
                if (state, states[unit].get("InvocationID")) != ("active", invocation):
                    raise ReleaseError(f"{unit} did not stay up: {self._last_line(unit, since)}")
            if problem == "":
                if stable_at is not None:
                    return
                stable_at = time.monotonic() + self.stable_s
            elif problem and time.monotonic() >= deadline:
                raise ReleaseError(problem)
            time.sleep(min(1.0, self.stable_s))

    def _last_line(self, unit: str, since: float) -> str:
        """Return the last error that a program has printed, or else where to look for one."""
        log = ""
        with contextlib.suppress(ReleaseError):
            options = ("--output=cat", "--lines=200", f"--since=@{int(since)}")
            log = self.run("journalctl", f"--unit={unit}", *options)
        errors = re.findall(r"^[\w.]*(?:[eE]rror|Exception): .{1,300}", log, re.MULTILINE)
        return errors[-1] if errors else f"see `journalctl --unit {unit}`"


switch = ReleaseSwitcher().switch
"""Switch this machine. See `ReleaseSwitcher.switch`."""

if __name__ == "__main__":
    ReleaseSwitcher().guard()
