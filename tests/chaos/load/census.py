"""Report continuously which pods of the chaos workload have processes on this machine.

    python3 - MEMBER_MARK,POD_MARK SECONDS <census.py

This script is sent to the machines as it is, so it uses only the standard library. A pod's process
has a marker among its arguments, followed by the pod's name, its UID and possibly a data ID. The
script finds it in /proc, regardless of what agents and control nodes report. MEMBER_MARK marks the
pods of StatefulSets, and POD_MARK all others. The first line of JSON has this machine's clock, and
each later line is one of:

    [time, "member", name, uid]                           ten times a second, for MEMBER_MARK
    [time, "pods", [[name, uid, process, data ID], ...]]  twice a second, for both marks
    [time, "stall", seconds, server, cause]               when a server's process did not run

`process` is the string "boot ID/PID/start time". The data ID is the random ID that the pod found in
its volume or wrote there, or "" if the pod has none. A stall explains a request that timed
out. It has the time at which it began, and is printed when it ends.
"""

import contextlib
import itertools
import json
import sys
import time
from pathlib import Path

EVERY_S = 0.1
SNAPSHOT_EVERY = 5
STATE, PARENT, START_TIME = 0, 1, 19
"""Fields of /proc/PID/stat, counted from the one after the command's name."""
SERVERS = ("httpd", "haproxy", "holdfast.netproxy")
"""The programs that answer the prober's requests."""
STALL_MIN_S = 0.3


def print_record(record):
    """Print one line of JSON."""
    sys.stdout.write(json.dumps(record) + "\n")
    sys.stdout.flush()


def command_lines():
    """Return the arguments of each process, by process ID."""
    by_pid = {}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # the process has exited
            words = (process / "cmdline").read_bytes().decode(errors="replace").split("\0")
            by_pid[process.name] = words
    return by_pid


def marked_processes(commands, marks):
    """Return the arguments of each marked process, from its mark on, by process ID."""
    return {
        pid: words[index:]
        for pid, words in commands.items()
        for index, word in enumerate(words[:-3])
        if word in marks
    }


def stat_fields(pid):
    """Return the fields of /proc/PID/stat after the command's name. Raises OSError."""
    return Path("/proc", pid, "stat").read_text().rpartition(")")[2].split()


def waiting_servers(commands):
    """Yield (pid, CPU time, server, cause) for each process of the SERVERS that is not idle.

    A process that yields the same values in two scans has not run between them.
    """
    for pid, words in commands.items():
        for server in {word.rpartition("/")[2] for word in words[:4]}.intersection(SERVERS):
            with contextlib.suppress(OSError):
                state = stat_fields(pid)[STATE]
                if state == "R":
                    cause = "waited for a CPU"
                elif state in "DT":
                    cause = "was blocked in " + Path("/proc", pid, "wchan").read_text()
                else:
                    continue
                yield pid, Path("/proc", pid, "schedstat").read_text().split()[0], server, cause


def report_stalls(waits, commands):
    """Print the stalls that have ended. `waits` has the first and last sighting of each wait."""
    before, waiting, after = time.time(), set(waiting_servers(commands)), time.time()
    for wait in waiting:
        waits.setdefault(wait, [after, after])[1] = before
    for wait in waits.keys() - waiting:
        first, last = waits.pop(wait)
        if last - first >= STALL_MIN_S:
            print_record([first, "stall", last - first, *wait[2:]])


def main_processes(processes):
    """Yield [name, uid, process, data ID] for each marked process whose parent is not marked.

    This leaves out forks, which have the same arguments as the pod's main process.
    """
    boot = Path("/proc/sys/kernel/random/boot_id").read_text()[:8]
    for pid, words in processes.items():
        with contextlib.suppress(OSError):
            fields = stat_fields(pid)
            if fields[PARENT] not in processes:
                yield [words[1], words[2], f"{boot}/{pid}/{fields[START_TIME]}", words[3]]


def main(marks, seconds):
    """Scan /proc and print records for `seconds` seconds. `marks` is "MEMBER_MARK,POD_MARK".

    The two marks are joined into one argument. If either were an argument of its own, this process
    would look like a pod's.
    """
    member_mark, pod_mark = marks.split(",")
    print_record({"clock": time.time()})
    deadline, waits = time.monotonic() + float(seconds), {}
    for count in itertools.count():
        if time.monotonic() >= deadline:
            return
        timestamp, commands = time.time(), command_lines()
        processes = marked_processes(commands, (member_mark, pod_mark))
        for mark, name, uid, *_ in processes.values():
            if mark == member_mark:
                print_record([timestamp, "member", name, uid])
        if count % SNAPSHOT_EVERY == 0:
            print_record([timestamp, "pods", list(main_processes(processes))])
        report_stalls(waits, commands)
        time.sleep(EVERY_S)
        if (late_s := time.time() - timestamp - EVERY_S) >= STALL_MIN_S:
            print_record([timestamp, "stall", late_s, "the observer itself", "was delayed"])


if __name__ == "__main__":
    main(*sys.argv[1:])
