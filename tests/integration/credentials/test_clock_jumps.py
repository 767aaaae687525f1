"""Machines that were off for days or a year return by themselves, and a removed one does not.

The machines share the host's clock, so libfaketime moves it for Holdfast's programs alone. They are
not those of the suite `lifecycle`, because their objects keep dates from the future.
"""

from __future__ import annotations

import contextlib
import socket
import ssl
import subprocess
import time
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from holdfast.api.objects.storage import tokens
from holdfast.api.tls import certificates, token_lifetimes
from holdfast.cli.features.machines.layout import NODE_DIR
from tests.machines import packages, sets
from tests.support.installed_cluster import FIRST, WAIT_S, InstalledCluster
from tests.support.shifted_clocks import ENVIRONMENT, LIBRARY, OFFSET
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

DAY_S = 86400
CONTROL = ("control-1", "control-2", "control-3")
REMOVED = "node-1"


class TimeShiftedCluster(InstalledCluster):
    """A cluster whose programs and command line run `days` ahead."""

    days = 0

    def attempt(self, machine: str, *argv: str, **options: Any) -> subprocess.CompletedProcess[str]:
        prefix = ("env", *ENVIRONMENT) if argv[0] == "holdfast" and self.days else ()
        return super().attempt(machine, *prefix, *argv, **options)

    def install_faketime(self, name: str) -> None:
        library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
        self.run(name, "mv", self.copy(name, library), LIBRARY)
        self.set_clocks(0, name)
        for program in ("control", "node", "netproxy", "gateway"):
            folder = f"/etc/systemd/system/holdfast-{program}.service.d"
            text = f"[Service]\nEnvironment={' '.join(ENVIRONMENT)}\n"
            self.run(name, "sh", "-c", f"mkdir {folder} && cat > {folder}/clock.conf", stdin=text)

    def set_clocks(self, days: int, *names: str) -> None:
        self.days = days
        for name in names:
            self.run(name, "sh", "-c", f"echo +{days}d > {OFFSET}.new && mv {OFFSET}.new {OFFSET}")

    def power_off_until(self, days: int, *names: str) -> None:
        """Cut the power of machines whose clocks will be `days` ahead when they boot."""
        for name in names:
            self.run(
                name,
                "sh",
                "-c",
                f"echo 'f+ {OFFSET} - - - - +{days}d' > /etc/tmpfiles.d/clock.conf; sync",
            )
        self.machines.power_off(*names)
        self.days = days

    def is_today(self, moment: float) -> bool:
        return abs(time.time() + self.days * DAY_S - moment) < DAY_S

    def has_new_certificate(self, name: str, folder: str = "credentials") -> bool:
        pem = self.run(name, "cat", f"{NODE_DIR}/{folder}/tls.crt")
        return self.is_today(certificates.from_pem(pem.encode()).not_before)

    def serves(self, name: str, host: str) -> bool:
        """Return whether a machine answers for a host, with a certificate that is valid today."""
        tls = ssl.create_default_context()
        tls.check_hostname, tls.verify_mode = (
            False,
            ssl.CERT_NONE,
        )  # This process has the real time.
        with (
            contextlib.suppress(OSError),
            self.machines.lan.namespace("lan").entered(),
            socket.create_connection((self.addresses[name], 443), 5) as plain,
            tls.wrap_socket(plain, server_hostname=host) as connection,
        ):
            connection.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
            leaf = certificates.from_der(connection.getpeercert(binary_form=True) or b"")
            is_valid = leaf.not_before < time.time() + self.days * DAY_S < leaf.not_after
            return is_valid and b" 200 " in connection.recv(100)
        return False

    def publish(self, host: str) -> None:
        """Create a Service and an Ingress, which only connected gateways can learn of."""
        name = host.partition(".")[0]
        self.holdfast(
            "expose",
            "deployment/web",
            f"--name={name}",
            "--port=8080",
            f"--host={host}",
            "--issuer=cluster-ca",
        )

    def assert_working(self, new_host: str) -> None:
        def has_new_token() -> bool:
            read = ("holdfast", "exec", "deployment/web", "--", "cat", f"{tokens.PATH}/token")
            return self.is_today(
                token_lifetimes.unverified_validity(self.attempt(FIRST, *read).stdout)[0]
            )

        for name in CONTROL:
            for folder in ("credentials", "gateway/credentials"):
                until(
                    partial(self.has_new_certificate, name, folder), f"{name}: {folder}", WAIT_S, 2
                )
        until(has_new_token, "the pod's token", WAIT_S, 5)
        self.publish(new_host)
        address = self.holdfast(
            "get", "service", new_host.partition(".")[0], "-ojsonpath={.spec.clusterIP}"
        )
        connect = ("timeout", "3", "bash", "-c", f": < /dev/tcp/{address}/8080")
        for name in CONTROL:
            until(
                lambda name=name: not self.attempt(name, *connect).returncode,
                f"{name}'s netproxy",
                WAIT_S,
                2,
            )
            for host in ("first.example", new_host):
                until(partial(self.serves, name, host), f"{name} serves {host}", WAIT_S, 2)
        self.holdfast("wait", "--for=condition=Ready", "nodes", *CONTROL, "--timeout=5m")


def set_up(cluster: TimeShiftedCluster) -> None:
    packages.install(cluster.machines, cluster.names)
    for name in cluster.names:
        cluster.install_faketime(name)
    cluster.create()
    cluster.holdfast("cordon", REMOVED)
    cluster.holdfast("create", "deployment", "web", "--image=localhost/holdfast-demo:1")
    cluster.publish("first.example")
    for name in CONTROL:
        until(partial(cluster.serves, name, "first.example"), "the application", WAIT_S, 2)


def one_machine_is_off(cluster: TimeShiftedCluster, days: int) -> None:
    cluster.power_off_until(cluster.days + days, CONTROL[2])
    cluster.set_clocks(cluster.days, *CONTROL[:2])
    cluster.machines.power_on(CONTROL[2])
    cluster.assert_working(f"one-{days}.example")


def all_machines_are_off(cluster: TimeShiftedCluster, days: int) -> None:
    cluster.power_off_until(cluster.days + days, *CONTROL)
    cluster.machines.power_on(*CONTROL)
    cluster.assert_working(f"all-{days}.example")


def removed_node_stays_out(cluster: TimeShiftedCluster) -> None:
    cluster.machines.power_on(REMOVED)
    journal = partial(cluster.run, REMOVED, "journalctl", "-b", "-u", "holdfast-node")
    until(lambda: "its Node was deleted" in journal(), "the refusal", WAIT_S, 2)
    assert REMOVED not in cluster.holdfast("get", "nodes")
    cluster.machines.power_off(REMOVED)


def test_machines_return_after_3_and_400_days_and_after_a_wrong_clock() -> None:
    with sets.booted(3, 1, same=True, prepared=True) as machines:
        set_up(cluster := TimeShiftedCluster(machines))
        cluster.power_off_until(2 * (3 + 400), REMOVED)
        cluster.days = 0
        cluster.holdfast("delete", "node", REMOVED)
        for days in (3, 400):
            one_machine_is_off(cluster, days)
            all_machines_are_off(cluster, days)
        removed_node_stays_out(cluster)
        cluster.set_clocks(0, *CONTROL)
        cluster.assert_working("corrected.example")
