"""Find the programs of `outside_programs` on this machine, and ask them for their versions.

The machine's own program comes first, because the distribution gives it security updates. The
release's copy is used only if that one is missing, too old or has limits that the copy lacks. The
functions block, but run a program only once for as long as its file stays the same.
"""

from __future__ import annotations

import datetime
import functools
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

from holdfast.system.packages import outside_programs
from holdfast.system.packages.outside_programs import InstalledProgram, OutsideProgram

SHIPPED_DIRECTORY = "libexec"
"""Where a packaged release, or the virtual environment of a clone, has its copies."""
FILES_SUFFIX = ".d"
"""A copy that has private libraries keeps them in a directory with its name and this suffix."""
FETCHED_FILE = "fetched"
"""The file in that directory with the day on which the copy was Debian's newest."""
COPY_AGE_DAYS_MAX = 90
"""After this time, Debian has probably fixed a flaw in HAProxy or in one of its libraries."""
VERSION_TIMEOUT_S = 10.0
_PACKAGED_RELEASE = Path("/usr/lib/holdfast")
_ADMIN_PATH = ("/usr/local/sbin", "/usr/sbin", "/sbin")


def survey(*, is_node: bool) -> list[InstalledProgram]:
    """Find the programs that a node uses, or those of a machine that is only a control node."""
    return [find(program) for program in outside_programs.used_by(is_node=is_node)]


def find(program: OutsideProgram, release: Path = Path(sys.prefix)) -> InstalledProgram:
    """Return the copy of a program that Holdfast uses. Check its `problem` before you run it."""
    own = examine(program, _system_path(program))
    if not program.is_shipped or not (own.problem or program.is_second_choice(own.version)):
        return own
    # Not through the link `current`: after a rollback, a master of HAProxy 3.0 would execute 2.6,
    # which never answers the command to reload.
    for tree in (release.resolve(), _PACKAGED_RELEASE):
        if (path := tree / SHIPPED_DIRECTORY / program.name).exists():
            copy = examine(program, str(path))
            if own.problem or (copy.version and not program.is_second_choice(copy.version)):
                return copy
    return own


def find_haproxy() -> str:
    """Return the path of HAProxy's executable, or where the distribution would install it."""
    return find(outside_programs.HAPROXY).path or "/usr/sbin/haproxy"


def haproxy_staleness(path: str, now: float) -> str:
    """Return a sentence if `path` is an included HAProxy that was fetched long ago, or else ""."""
    try:
        text = Path(path + FILES_SUFFIX, FETCHED_FILE).read_text()
        day = datetime.date.fromisoformat(text.strip())
    except (OSError, ValueError):
        return ""
    if (datetime.date(*time.gmtime(now)[:3]) - day).days <= COPY_AGE_DAYS_MAX:
        return ""
    return f"the included HAProxy and its OpenSSL lack any security updates made since {day}"


def examine(program: OutsideProgram, path: str | None) -> InstalledProgram:
    """Return the program at `path` with its version. Without a path it is not installed."""
    if not path:
        return InstalledProgram(program)
    if program.version_arguments is None:
        command: tuple[str, ...] = ("dpkg-query", "-W", "-f=${Version}\n", program.package)
    else:
        command = (path, *program.version_arguments)
    try:
        status = Path(path).stat()
        version = _version(command, (status.st_ino, status.st_ctime_ns))
    except (OSError, subprocess.SubprocessError):
        version = ""
    return InstalledProgram(program, path, version)


def _system_path(program: OutsideProgram) -> str | None:
    if program.paths:
        files = (file for pattern in program.paths for file in Path("/").glob(pattern[1:]))
        return next(map(str, files), None)
    return shutil.which(program.name, path=os.pathsep.join([*os.get_exec_path(), *_ADMIN_PATH]))


@functools.lru_cache(maxsize=64)
def _version(command: tuple[str, ...], _file_identity: tuple[int, int]) -> str:
    output = subprocess.check_output(
        command,
        stdin=subprocess.DEVNULL,
        stderr=subprocess.STDOUT,
        env={"PATH": os.defpath},  # The program must not use the caller's NOTIFY_SOCKET.
        timeout=VERSION_TIMEOUT_S,
    )
    return outside_programs.version_in(output.decode(errors="replace"))
