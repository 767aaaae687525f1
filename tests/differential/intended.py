"""The differences from Docker Compose that the manual lists, in the same words.

A difference that loses data, opens access or skips work is never intended. Safer behavior may be.
Each entry explains only the facts, and only the values, that follow from it.
"""

from __future__ import annotations

import itertools
import re
from collections import Counter
from collections.abc import Callable
from typing import NamedTuple

from tests.differential.mismatches import Mismatch
from tests.differential.scenarios import CRASH

_FILE = "(file|text) "
_MARK = f"{_FILE}/.*/by-.*"
_NOT_REACHED = ("unknown name", "no connection")


class ListedDifference(NamedTuple):
    """A row of the manual's table."""

    difference: str
    reason: str
    facts: str = ""
    """A pattern for the facts that it may explain. It is empty if no scenario shows it."""
    applies: Callable[[Mismatch], object] = bool


def _follows_a_replacement(m: Mismatch) -> bool:
    if re.fullmatch(_FILE + ".*", m.fact):
        return m.is_in_tmpfs and any(map(m.replaces_only_in_cluster, m.history))
    if m.fact.startswith("starts after ") and m.docker is None and m.holdfast == "yes":
        other = m._replace(subject=m.fact.removeprefix("starts after "))
        return other.replaces_only_in_cluster(m.step) or m.replaces_only_in_cluster(m.step)
    is_extra = m.fact != "starts" or int(m.holdfast or 0) == m.step.replicas(m.service)
    return is_extra and m.replaces_only_in_cluster(m.step)


def _follows_no_replacement(m: Mismatch) -> bool:
    if re.fullmatch(_FILE + ".*", m.fact):
        is_kept = any(map(m.is_without_effect, range(len(m.history))))
        return is_kept and m.mount in (None, "tmpfs") and m.has_only_more
    return m.holdfast in (None, "0") and m.is_without_effect(len(m.history) - 1)


def _hooks(text: str | None) -> Counter[str]:
    return Counter(text.split("; ") if text else ())


def _runs_more_hooks(m: Mismatch) -> bool:
    """A `pre_start` hook that has the service's settings is not the same as Docker's."""
    docker, holdfast = (_hooks(text) for text in (m.docker, m.holdfast))
    missing, extra = docker - holdfast, holdfast - docker
    changed = sum(count for hook, count in extra.items() if "pre_start" in hook)
    is_inherited = m.keys.keys() & {"entrypoint", "user", "working_dir"}
    if missing and not (is_inherited and all("pre_start" in hook for hook in missing)):
        return False
    has_ended = m.service.exit_code is not None or any(map(m.has_stopped, m.history))
    is_started = m.step.verb == "restart" and has_ended
    is_new_pod = is_started or m.replaces_only_in_cluster(m.step)
    return changed == missing.total() or (not missing and is_new_pod)


def _only_inherits(m: Mismatch) -> bool:
    return _hooks(m.docker).total() == _hooks(m.holdfast).total() and _runs_more_hooks(m)


def _has_reused_volume(m: Mismatch) -> bool:
    was_removed = any(step.words in (("down",), ("down", m.service.name)) for step in m.history)
    was_removed |= any(step.verb == "rm" for step in m.history)
    is_one_off = m.subject == "command" and m.step.verb == "run"
    return m.mount == "anonymous" and (was_removed or is_one_off) and m.has_only_more


def _has_open_volume(m: Mismatch) -> bool:
    if m.fact == "file /data":
        return (m.docker, m.holdfast) == ("0:0 drwxr-xr-x", "0:0 drwxrwxrwx")
    # Without capabilities, root cannot add to the file that another user could write only here.
    is_locked_out = "ALL" in m.keys.get("cap_drop", ()) and m.has_earlier_marks
    return (m.has_only_more or is_locked_out) and not m.is_always_root


def _has_steady_tmpfs(m: Mismatch) -> bool:
    if m.fact == "file /scratch":
        owner, _, mode = (m.holdfast or "").partition(" ")
        wanted = "drwxrwx---" if "mode=770" in str(m.keys.get("tmpfs")) else "drwxrwxrwt"
        return (m.docker, mode) == (f"{owner} drwxr-xr-x", wanted)
    return m.is_in_tmpfs and m.has_only_more and not m.is_always_root


def _copies_into_tmpfs(m: Mismatch) -> bool:
    if m.fact != "exit code":
        return m.is_in_tmpfs and m.docker is None
    target = m._replace(subject=m.step.words[-1].partition(":")[0], fact="file /tmp/copied")
    return m.step.verb == "cp" and m.holdfast == "0" and target.is_in_tmpfs


def _borrows_read_only(m: Mismatch) -> bool:
    services = m.step.project.services
    borrower = services[m.fact.partition("/by-")[2] or m.service.name]
    lenders = (name[:-3] for name in borrower.keys.get("volumes_from", ()) if name.endswith(":ro"))
    lent = {path for name in lenders for path in m.step.project.mounts_of(services[name])}
    path = m.fact.partition(" ")[2].partition("/by-")[0]
    return path in lent and m.holdfast in (None, "ro")


def _has_other_weight(m: Mismatch) -> bool:
    """Shares become thousandths of a CPU, which rounds them."""
    return "cpu_shares" not in m.keys or 0 <= int(m.docker or 0) - int(m.holdfast or 0) <= 2


def _names_replicas(m: Mismatch) -> bool:
    """The first replica may still know the name from when it was the only one."""
    if m.peer is None or m.step.replicas(m.peer) <= 1:
        return False
    return {*(m.holdfast or "").split(" | ")} <= {*_NOT_REACHED, m.docker}


def _has_outlived_scaling(m: Mismatch) -> bool:
    scaling = ("scale", f"{m.service.name}=0")
    before = itertools.takewhile(lambda step: step.words != scaling, m.history)
    had_exited = any(step.verb == CRASH and m.has_stopped(step) for step in before)
    return had_exited and any(step.words == scaling for step in m.history) and m.has_only_more


DIFFERENCES = (
    ListedDifference(
        "`up` also replaces a service if the text of one of its secrets or configs has changed, if"
        " a service changes with which it shares a network or has `links` or `restart: true`, and"
        " if it has a named volume and goes from one replica to several or back.",
        "The cluster has a copy of the file, a release restarts a service by replacing it, and"
        " replicas fill a new volume in another way.",
        f"starts|signals|host name|(starts after|stops before) .*|{_FILE}/(scratch|tmp).*",
        _follows_a_replacement,
    ),
    ListedDifference(
        "`up` leaves a service running after a change that has no effect on it, such as one of"
        " `logging`, or of another service whose volumes it has through `volumes_from`.",
        "The new container would be the same.",
        f"starts|signals|hooks|{_MARK}",
        _follows_no_replacement,
    ),
    ListedDifference(
        "A `pre_start` hook has its service's `entrypoint`, `user` and `working_dir`.",
        "The specification says so. Compose 5.5 still takes them from the image.",
        "hooks",
        _only_inherits,
    ),
    ListedDifference(
        "`post_start` also runs after a crash, `pre_stop` before a replacement, and `pre_start`"
        " when `restart` starts a stopped service.",
        "The node runs them at every start and stop, whereas Compose does only in some commands.",
        "hooks",
        _runs_more_hooks,
    ),
    ListedDifference(
        "In `deploy`, a service without `restart` is restarted.",
        "Nobody watches a server as you watch `up`.",
    ),
    ListedDifference(
        "A service that listens, and has no volumes or published ports, starts its new container"
        " before the old one stops.",
        "A change loses no request. `deploy.update_config.order: stop-first` prevents it.",
        "stops before it starts",
        lambda m: m.docker == "yes" and not m.service.is_exclusive,
    ),
    ListedDifference(
        "A first health check does not count while a service that declares a port has only local"
        " sockets, for up to a minute.",
        "It would [pass against a database's temporary server](#when-a-new-pod-is-ready).",
    ),
    ListedDifference(
        "Further replicas of a running service do not wait for its dependencies.",
        "These were met when its first replica started.",
        "starts after .*",
        lambda m: m.step.replicas(m.service) > m.history[-2:][0].replicas(m.service) > 0,
    ),
    ListedDifference(
        "A secret or config from a file belongs to root, and has the mode 0444 or its `mode`.",
        "It is a copy, because the node may be another machine.",
        "file (/run/secrets/.*|/app.conf)",
        lambda m: (m.docker, m.holdfast) == ("0:0 -rw-r--r--", "0:0 -r--r--r--"),
    ),
    ListedDifference(
        "An anonymous volume, or an image's `VOLUME`, is used again after `down` or `rm`, and by"
        " `run`.",
        "Docker keeps its data too, but where no service finds it. `down -v` deletes it.",
        _MARK,
        _has_reused_volume,
    ),
    ListedDifference(
        "Scaling to 0 leaves a container that has already exited, so `up` finds its files again.",
        "The service has no replica to take away. `rm` deletes the container.",
        _MARK,
        _has_outlived_scaling,
    ),
    ListedDifference(
        "Every user of a container may write to a new volume at a path that the image lacks.",
        "A service that is not root can use it without a `chown`. Only the services that mount it"
        " can reach it.",
        f"{_FILE}/data(/by-.*)?",
        _has_open_volume,
    ),
    ListedDifference(
        "With `volumes_from: [SERVICE:ro]`, the volumes are read-only.",
        "The specification says so. Compose 5.5 mounts them for writing.",
        f"mount .*|{_MARK}",
        _borrows_read_only,
    ),
    ListedDifference(
        "A `tmpfs` has the same mode at each start.",
        "In Docker it can change to 0755 at a restart, and lock the service's user out.",
        f"{_FILE}/scratch(/by-.*)?",
        _has_steady_tmpfs,
    ),
    ListedDifference(
        "`cp` can copy into a `tmpfs`.",
        "Docker puts the files beneath the mount, where no program sees them.",
        f"{_FILE}/tmp/copied.*|exit code",
        _copies_into_tmpfs,
    ),
    ListedDifference(
        "A replaced container keeps its host name if the old one stops first. Each run of a Job"
        " gets a new one.",
        "Programs such as RabbitMQ store their data under that name.",
        "host name",
        lambda m: "as before" in (m.holdfast or "") or m.service.exit_code is not None,
    ),
    ListedDifference(
        "A variable without a value keeps the value that the image gives it.",
        'A pod cannot remove a variable of its image. Set it to `""` instead.',
        "variable (VERSION|KEPT)",
        lambda m: m.docker is None and m.is_without_value(m.fact.removeprefix("variable ")),
    ),
    ListedDifference(
        "A container can have the variables `HOLDFAST_WORD_1` and so on.",
        "They keep [passwords](#passwords) out of the pod's spec.",
        r"variable HOLDFAST_WORD_\d+",
        lambda m: m.docker is None,
    ),
    ListedDifference(
        "With `tty: true`, a command of `exec -T` has the variable `TERM` too.",
        "It inherits all of the container's variables.",
        "variable TERM",
        lambda m: m.subject == "command" and m.keys.get("tty") and m.docker is None,
    ),
    ListedDifference(
        "When CPU time is short, services share it by their reservations, or else their limits.",
        "The cluster promises a service what it has reserved. `cpu_shares` counts as that.",
        "cpu weight",
        _has_other_weight,
    ),
    ListedDifference(
        "A name resolves even if its service is stopped or on another network, although no"
        " connection succeeds.",
        "A name has one lasting address, so a proxy such as nginx can start first.",
        "connect .*",
        lambda m: m.docker in _NOT_REACHED and m.holdfast in (*_NOT_REACHED, "knows the service"),
    ),
    ListedDifference(
        "The alias of a link resolves in all services.",
        "A project has one set of names. Its networks decide who may connect.",
        "connect linked-.*",
        lambda m: "links" not in m.keys and m.peer is not None and m.holdfast == m.peer.name,
    ),
    ListedDifference(
        "A service with `network_mode: service:NAME` also resolves under its own name.",
        "It leads to the same address as `NAME`, for the same services.",
        "connect .*",
        lambda m: m.peer is not None and m.peer.is_guest and m.holdfast == m.peer.name,
    ),
    ListedDifference(
        "In `run`, a service's name leads to the service, even if its `hostname` begins with it.",
        "In Docker, such a container would find only itself.",
        "connect .*",
        lambda m: (
            m.step.verb == "run"
            and m.holdfast == m.service.name
            and m.keys.get("hostname", "").startswith(f"{m.service.name}.")
        ),
    ),
    ListedDifference(
        "Replicas have only their service's name, which leads to any of them.",
        "To let them discover each other, set `deploy.endpoint_mode: dnsrr`.",
        r"connect p\d+-.*-1:.*",
        _names_replicas,
    ),
    ListedDifference(
        "With `network_mode: none`, a service still reaches itself by its names.",
        "Its pod has an address, from and to which no packet passes.",
        "connect .*",
        lambda m: m.keys.get("network_mode") == "none" and m.holdfast == m.service.name,
    ),
    ListedDifference(
        "Services on other networks reach a published port under the service's name, unless it is"
        " bound to a loopback address.",
        "In Docker they reach it too, under the machine's address.",
        "connect .*",
        lambda m: m.peer is not None and m.holdfast == m.peer.name and m.peer.is_public,
    ),
    ListedDifference(
        "An unquoted date in `environment` or `labels` stays as you wrote it, and a large number"
        " does not turn into `1e+06`.",
        "The program gets what the file says.",
    ),
    ListedDifference(
        "[Stored variables](environments.md#variables) win over the shell and `.env`. For a"
        " deployed project, a disagreement stops the command.",
        "Everyone who deploys gets the same result.",
    ),
    ListedDifference(
        "An edit of a live object that contradicts the file stays, with a warning, and a service"
        " keeps its volumes unless you add `--allow-detach`.",
        "A release neither undoes an emergency fix nor hides data.",
    ),
)


def explain(mismatch: Mismatch) -> ListedDifference | None:
    """Return the listed difference of which a mismatch is a case."""
    candidates = (each for each in DIFFERENCES if re.fullmatch(each.facts, mismatch.fact))
    return next((each for each in candidates if each.applies(mismatch)), None)
