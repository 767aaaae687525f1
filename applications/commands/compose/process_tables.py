"""List a container's processes from its /proc, because few images have `ps`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
import re
from datetime import UTC, datetime

COMMAND = (
    "sh",
    "-c",
    "echo $$; exec head -c 4096 /proc/uptime /proc/[0-9]*/stat /proc/[0-9]*/status"
    " /proc/[0-9]*/cmdline",
)
"""It prints its own PID, and then each file below its name."""
COLUMNS = ("UID", "PID", "PPID", "C", "STIME", "TTY", "TIME", "CMD")
_TICKS_PER_S = 100
_PTS_MAJOR = 136


def parse(output: str, now: float) -> list[dict[str, str]]:
    """Return the columns of `ps -ef` for each process in the output of `COMMAND`."""
    own_pid, *parts = re.split(r"\n==> /proc/([\w/]+) <==\n", output)
    files = dict(zip(parts[::2], parts[1::2], strict=True))
    pids = {name.partition("/")[0] for name in files} - {"uptime", own_pid.strip()}
    rows = []
    for pid in sorted(pids, key=lambda each: (len(each), each)):
        with contextlib.suppress(LookupError, ValueError, OverflowError):  # It has just exited.
            rows.append(_row(pid, files, now))
    return rows


def _row(pid: str, files: dict[str, str], now: float) -> dict[str, str]:
    """Return the columns of one process.

    The numbers of the fields are those in proc_pid_stat(5).
    """
    head, _, rest = files[f"{pid}/stat"].rpartition(") ")
    fields = dict(enumerate(rest.split(), 3))
    cpu_s = (int(fields[14]) + int(fields[15])) // _TICKS_PER_S
    age_s = max(1.0, float(files["uptime"].split()[0]) - int(fields[22]) / _TICKS_PER_S)
    started = datetime.fromtimestamp(now - age_s, UTC).astimezone()
    major, minor = divmod(int(fields[7]), 256)
    uid = files[f"{pid}/status"].partition("\nUid:")[2].split()[1]
    words = files[f"{pid}/cmdline"].replace("\0", " ").strip()
    cells = (
        "root" if uid == "0" else uid,
        pid,
        fields[4],
        str(int(100 * cpu_s / age_s)),
        started.strftime("%H:%M" if age_s < 86400 else "%b%d"),
        f"pts/{minor}" if major == _PTS_MAJOR else "?",
        f"{cpu_s // 3600:02}:{cpu_s // 60 % 60:02}:{cpu_s % 60:02}",
        words or f"[{head.partition('(')[2]}]",
    )
    return dict(zip(COLUMNS, cells, strict=True))
