"""Install Debian packages without asking questions, removing packages or restarting services.

Upgrades and the storage daemon use it. The functions block. apt uses the HTTP proxy of the caller's
environment, unless its own configuration names one.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from holdfast.system.network import proxy_variables

LOCK_S = 300
"""How long to wait for dpkg's lock, which unattended upgrades may hold."""
_FRONTEND_LOCK = Path("/var/lib/dpkg/lock-frontend")
_APT_GET = (
    *("env", "DEBIAN_FRONTEND=noninteractive", "NEEDRESTART_SUSPEND=1"),
    *("apt-get", "--quiet", "--yes", f"--option=DPkg::Lock::Timeout={LOCK_S}"),
)
_OPTIONS = (
    *("--no-remove", "--no-install-recommends", "--no-install-suggests"),
    "-oDpkg::Options::=--force-confold",
)


class AptError(Exception):
    """apt-get failed. The message is its first error."""


def satisfy(relations: Sequence[str], *, in_own_unit: bool = False) -> None:
    """Install the packages that these entries of a Depends field name. Raises AptError.

    With `in_own_unit`, systemd runs apt-get, outside the caller's sandbox and network namespace.
    """
    _apt_get(("update",), in_own_unit)  # If this fails, the existing lists may still do.
    if error := _apt_get((*_OPTIONS, "satisfy", "--", *relations), in_own_unit):
        raise AptError(error)


@contextlib.contextmanager
def excluded(wait_s: float = LOCK_S, lock: Path = _FRONTEND_LOCK) -> Iterator[None]:
    """Wait until no packages are being installed, and keep it so in the block. Raises AptError."""
    deadline = time.monotonic() + wait_s
    with lock.open("a") as file:
        while True:
            with contextlib.suppress(BlockingIOError, PermissionError):
                fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            if time.monotonic() >= deadline:
                raise AptError(f"apt or dpkg was still running after {wait_s:g} s")
            time.sleep(1)
        yield


def _apt_get(arguments: Sequence[str], in_own_unit: bool) -> str:
    """Run apt-get, and return why it failed, or "" if it succeeded."""
    proxies = proxy_variables.for_child(os.environ)
    # With a pipe instead of a file, dpkg would break off if the caller is restarted.
    with tempfile.NamedTemporaryFile("ab") as errors, tempfile.NamedTemporaryFile("w") as variables:
        # A unit inherits nothing, and every user could read a proxy's password in its properties.
        variables.write(_environment_file(proxies))
        variables.flush()
        unit = (
            *("systemd-run", "--quiet", "--collect", "--service-type=oneshot"),
            f"--property=StandardError=append:{errors.name}",
            f"--property=EnvironmentFile={variables.name}",
        )
        command = [*(unit if in_own_unit else ()), *_APT_GET, *arguments]
        quiet, environment = subprocess.DEVNULL, {**os.environ, **proxies}
        code = subprocess.call(command, stdin=quiet, stdout=quiet, stderr=errors, env=environment)
        lines = Path(errors.name).read_text(errors="replace").strip().splitlines()
    reasons = [line.removeprefix("E: ") for line in lines if line.startswith("E: ")]
    return [*reasons, *lines[-1:], f"exit code {code}"][0] if code else ""


def _environment_file(variables: Mapping[str, str]) -> str:
    """Return the variables in the format of `EnvironmentFile=` in systemd.exec(5)."""
    escaped = {name: re.sub(r'["\\`$]', r"\\\g<0>", value) for name, value in variables.items()}
    return "".join(f'{name}="{value}"\n' for name, value in escaped.items())
