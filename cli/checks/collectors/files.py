"""Collect the modes and owners of sensitive files, and the validity periods of certificates.

`holdfast check` evaluates these facts. `scope.up` means that `holdfast up` runs the cluster on this
machine. A control node keeps the cluster's CA in its directory "authority".
"""

from __future__ import annotations

import glob
import os
import stat
import time
from collections.abc import Iterator
from pathlib import Path

from holdfast.api.errors import ApiError
from holdfast.api.tls import certificates as reading
from holdfast.api.tls import credentials
from holdfast.cli.checks import facts
from holdfast.cli.checks.collectors.runner import in_daemon_thread
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.checks.facts import CertificateSubject
from holdfast.cli.session import LOCAL_KUBECONFIG
from holdfast.runtime import endpoints

CA_CERTIFICATE = "authority/ca.pem"
SECRET, PRIVATE, OWNER_WRITABLE = 0o600, 0o700, 0o755
CONTROL = {
    ".": OWNER_WRITABLE,
    "authority": PRIVATE,
    "authority/ca.key": SECRET,
    "store.db*": SECRET,
    "join-token": SECRET,
}
NODE = {
    ".": OWNER_WRITABLE,
    "credentials": PRIVATE,
    "credentials/set-*/tls.key": SECRET,
    "gateway": PRIVATE,
    "gateway/credentials/set-*/tls.key": SECRET,
    "join-token": SECRET,
    "pods": PRIVATE,
    "storage": PRIVATE,
    "logs": PRIVATE,
    endpoints.PRIVATE_SOCKET: 0o660,
    "netproxy.snapshot": SECRET,
}
MACHINE = {
    "etc/holdfast": PRIVATE,
    "etc/holdfast/*token*": SECRET,
    "etc/holdfast/*.key": SECRET,
    "etc/holdfast/*kubeconfig*": SECRET,
    "etc/systemd/system/holdfast*": OWNER_WRITABLE,
    "opt/holdfast": OWNER_WRITABLE,
    "opt/holdfast/current": OWNER_WRITABLE,
    "opt/holdfast/current/bin/*": OWNER_WRITABLE,
    "usr/local/bin/holdfast": OWNER_WRITABLE,
    "etc/cni/net.d": OWNER_WRITABLE,
    str(endpoints.SYSTEM_SOCKET.relative_to("/")): 0o660,
}
"""CONTROL, NODE and MACHINE each map a glob pattern to the permission bits that its files may have.

The patterns are relative to a control node's directory, a node's directory and /, respectively.
"""
_REPAIRABLE = ("/var/lib/holdfast", "/etc/holdfast", "/opt/holdfast")


async def collect_files(scope: CheckScope) -> facts.FilesFact | None:
    """Collect the modes and owners of the sensitive files that exist."""
    file_facts = await in_daemon_thread(lambda: tuple(_files(scope)))
    damaged = (str(LOCAL_KUBECONFIG), scope.kubeconfig_error) if scope.kubeconfig_error else None
    repairable = _REPAIRABLE if scope.is_installed else ()
    return facts.FilesFact(file_facts, damaged, repairable) if file_facts or damaged else None


def _files(scope: CheckScope) -> Iterator[facts.FileFact]:
    for path in scope.kubeconfigs:
        yield from _modes(path.parent, {glob.escape(path.name): SECRET}, (os.geteuid(), 0))
    if not scope.programs:
        return
    if scope.up:
        yield from _modes(scope.settings.data_dir, {".": PRIVATE, "logs": PRIVATE})
    else:
        yield from _modes(Path("/"), MACHINE, (0,))
    seen = set()
    instances = scope.instances_of("control") if scope.settings.hollow else scope.programs
    for instance in instances:
        if instance.directory not in seen and instance.directory.is_dir():
            seen.add(instance.directory)
            patterns = CONTROL if instance.program == "control" else NODE
            yield from _modes(instance.directory, patterns, (0,) if scope.is_installed else ())


def _modes(
    folder: Path, patterns: dict[str, int], owners: tuple[int, ...] = ()
) -> Iterator[facts.FileFact]:
    """Yield the files that match the patterns.

    `owners` are the user IDs that may own them. The default is the owner of `folder`.
    """
    owners = owners or (folder.stat().st_uid,)
    for pattern, allowed in patterns.items():
        for path in [folder] if pattern == "." else sorted(folder.glob(pattern)):
            try:
                status = path.stat()
            except FileNotFoundError:
                continue  # The file was just deleted, or is a dangling symlink.
            yield facts.FileFact(
                str(path), stat.S_IMODE(status.st_mode), allowed, status.st_uid, owners
            )


async def collect_certificates(scope: CheckScope) -> facts.CertificatesFact | None:
    """Collect the certificates on disk, and the one in the kubeconfig.

    A control node's own certificate is not among them, because it is kept and renewed in memory.
    """
    parsed, damaged = [], []
    for subject, location, pem in await in_daemon_thread(lambda: list(_certificates(scope))):
        try:
            certificate = reading.from_pem(pem, location)
        except ApiError as error:
            damaged.append(error.message)
        else:
            parsed.append(
                facts.CertificateFact(
                    subject, location, certificate.not_before, certificate.not_after
                )
            )
    if not parsed and not damaged:
        return None
    return facts.CertificatesFact(time.time(), tuple(parsed), tuple(damaged))


def _certificates(scope: CheckScope) -> Iterator[tuple[CertificateSubject, str, bytes]]:
    locations = [
        (CertificateSubject.CA, instance.directory / CA_CERTIFICATE)
        for instance in scope.instances_of("control")[:1]
    ]
    locations += [
        (CertificateSubject.NODE, instance.directory / "credentials" / credentials.CERTIFICATE)
        for instance in scope.instances_of("node")
    ]
    for subject, path in locations:
        if path.exists():
            yield subject, str(path), path.read_bytes()
    if scope.endpoint is not None and scope.endpoint.certificate_pem:
        yield CertificateSubject.ADMIN, str(scope.kubeconfigs[0]), scope.endpoint.certificate_pem
