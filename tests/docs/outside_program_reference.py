"""Generate the page on outside programs from `holdfast.system.packages.outside_programs`."""

from __future__ import annotations

from holdfast.system.packages import outside_programs

_PAGE = """\
# Outside programs

<!-- Generated from system/packages/outside_programs.py by `bin/docs --generate`. Do not edit. -->

Holdfast uses these programs of the operating system. Its [Debian package](package.md) and the
Ansible collection install them, and `holdfast check` compares their versions with this table. If an
optional program is missing or too old, only the features that need it are unavailable.

| Program | Package | Minimum | Reason for the minimum | Needed for | Optional | Machines |
|---|---|---|---|---|---|---|
{rows}

The Debian package has copies of these programs: {shipped}.
Ubuntu 22.04's HAProxy 2.4 and restic 0.12 are too old, installing `busybox-static` would remove
`busybox`, and `wireguard-tools` recommends a kernel. Holdfast uses a copy only where the machine's
own program is missing or too old, or where its busybox is not statically linked.

Holdfast also prefers [the included HAProxy](package.md#the-included-haproxy) to one before
{haproxy.recommended}. With those versions, {haproxy.limits}.
It also prefers it to a later series, with which {haproxy.untested_limits}.

Ceph is neither installed nor checked until you turn on replicated volumes. Each node then installs
what it lacks with `apt-get`. If a machine cannot reach a mirror, install the packages yourself:

| Nodes | Packages |
|---|---|
| All | `ceph-common`, `e2fsprogs`, `xfsprogs` |
| With a disk | `ceph-osd` |
| With a monitor (three of those with a disk) | `ceph-mon`, `ceph-mgr`, `ceph-mds` |
| Without kernel clients | `ceph-fuse`, `qemu-block-extra`, `qemu-system-common`, `qemu-utils` |
"""


def text() -> str:
    """Return the page as Markdown."""
    programs = (*outside_programs.PROGRAMS, outside_programs.CEPH)
    rows = (
        f"| {each.name} | `{each.package}` | {each.minimum or 'Any'} | {each.minimum_for}"
        f" | {each.needed_for} | {'Yes' if each.is_optional else 'No'}"
        f" | {'All' if each.on_control else 'Nodes'} |"
        for each in programs
    )
    shipped = ", ".join(f"`{each.name}`" for each in programs if each.is_shipped)
    return _PAGE.format(rows="\n".join(rows), shipped=shipped, haproxy=outside_programs.HAPROXY)
