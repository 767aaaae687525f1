"""The long test suites, which `bin/test --long` lists and runs.

`SUITES` is the only list of them. A pytest test that a suite names in `tests` gets the marker
`long` (see conftest.py), and `bin/test` without `--long` leaves it out. Every other test belongs to
the quick run. A test belongs here if it takes over a minute, boots machines or needs a large Go
build. These full forms are the nightly set, and suite_gate.py has the short forms.
"""

from __future__ import annotations

import shlex
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from tests.released.commits import RELEASES

ROOT = Path(__file__).parents[1]
MACHINE_PACKAGES = (
    "debootstrap:debootstrap",
    "systemd-nspawn:systemd-container",
    "ssh:openssh-client",
)
"""What booted machines (tests/machines) need, in the format of `LongSuite.packages`."""
PACKAGE_TOOLS = ("readelf:binutils",)
"""What building the Debian package needs."""
CEPH_PACKAGES = (
    "rbd:ceph-common",
    "ceph-mon:ceph-mon",
    "ceph-mgr:ceph-mgr",
    "ceph-osd:ceph-osd",
    "ceph-mds:ceph-mds",
    "ceph-fuse:ceph-fuse",
    "qemu-storage-daemon:qemu-system-common",
    "qemu-storage-daemon:qemu-utils",
    "/usr/share/doc/qemu-block-extra:qemu-block-extra",
)
"""What replicated volumes need on a host whose kernel has no Ceph clients."""
E2E_GROUP = "python -m tests.clients.conformance --group"
"""The command that runs one group of Kubernetes' e2e tests. The group's name follows it."""
COMPARE_INSTRUCTIONS = f"python -m bench.gate {RELEASES[-1]}"
"""The command that fails if an operation takes more instructions than in the last release."""
_WIREGUARD = "tests/integration/netproxy/test_wireguard.py"


class LongSuite(NamedTuple):
    """One form of a long suite. It runs its commands in order, and then its pytest tests."""

    name: str
    minutes: int
    """Roughly how long it takes on two cores once its builds are cached. It balances the shards."""
    covers: str
    """What the suite tests, for the listing."""
    tests: tuple[str, ...] = ()
    """Folders, files or pytest node IDs, relative to the root of the repository."""
    commands: tuple[str, ...] = ()
    """Command lines, run without a shell. `python` is that of the virtual environment."""
    packages: tuple[str, ...] = ()
    """Debian packages beyond those of the quick run, each as `command:package`."""
    needs_go: bool = False
    sample: int = 0
    """If it is not 0, only this many `tests` of each file run, which the seed chooses."""


SUITES = (
    LongSuite(
        "machines",
        3,
        "the booted test machines themselves, and building the package on a bare one",
        tests=("tests/integration/machines",),
        packages=(*MACHINE_PACKAGES, *PACKAGE_TOOLS),
    ),
    LongSuite(
        "alert-delivery",
        4,
        "alerts and heartbeats across changes of the leader, failing receivers and a restore",
        tests=("tests/integration/alert_delivery",),
    ),
    LongSuite(
        "ansible",
        76,
        "the playbooks on booted machines: install, take over, rotate, remove, restore, federate",
        tests=(
            "tests/integration/ansible/test_site.py",
            "tests/integration/ansible/test_maintenance.py",
            "tests/integration/ansible/test_takeover.py",
            "tests/integration/ansible/test_settings.py",
            "tests/integration/ansible/test_removal.py",
            "tests/integration/ansible/test_federation.py",
            "tests/integration/ansible/test_restore.py",
        ),
        packages=MACHINE_PACKAGES,
    ),
    LongSuite(
        "upgrades",
        9,
        "an upgrade from each released commit, with PostgreSQL and an Ingress under load",
        tests=("tests/integration/upgrades",),
        packages=("/usr/sbin/haproxy:haproxy", "curl:curl"),
    ),
    LongSuite(
        "lifecycle",
        51,
        "the Debian package on booted machines: init, join, leave, upgrade, reboot, rotate, pools",
        tests=("tests/integration/lifecycle",),
        packages=(*MACHINE_PACKAGES, *PACKAGE_TOOLS),
    ),
    LongSuite(
        "used-machines",
        14,
        "a machine with Docker, ufw and systemd-networkd, and a cluster going to Debian 13",
        tests=("tests/integration/used_machines",),
        packages=(*MACHINE_PACKAGES, *PACKAGE_TOOLS),
    ),
    LongSuite(
        "drills",
        140,
        "operators' accidents on booted machines, cured with the commands that Holdfast prints",
        tests=("tests/integration/drills",),
        packages=(*MACHINE_PACKAGES, *PACKAGE_TOOLS, "faketime:faketime"),
    ),
    LongSuite(
        "large-objects",
        4,
        "every verb with the largest objects, on three control nodes with 1 GB each",
        tests=("tests/integration/large_objects",),
    ),
    LongSuite(
        "tutorial",
        13,
        "the commands of docs/tutorial.md, on three booted machines",
        tests=("tests/integration/ansible/test_tutorial.py",),
        packages=(*MACHINE_PACKAGES, "buildah:buildah"),
    ),
    LongSuite(
        "newest-system",
        20,
        "the tutorial on Debian unstable, which stands in for Ubuntu 26.04",
        tests=("tests/integration/ansible/test_newest_system.py",),
        packages=(*MACHINE_PACKAGES, "buildah:buildah"),
    ),
    LongSuite(
        "guides",
        16,
        "the transcripts of the main guides, whose output must be what the pages show",
        tests=("tests/integration/guides",),
        packages=(*MACHINE_PACKAGES, *PACKAGE_TOOLS, "buildah:buildah"),
    ),
    LongSuite(
        "chaos",
        40,
        "three seeds of ten minutes of faults on an installed cluster; see `-- --help`",
        commands=("python -m tests.chaos.campaign",),
        packages=MACHINE_PACKAGES,
    ),
    LongSuite(
        "year",
        65,
        "two teams' databases, charts and Compose projects through every pair of operations",
        commands=("python -m tests.year",),
        packages=CEPH_PACKAGES,
    ),
    LongSuite(
        "year-installed",
        57,
        "the same on booted machines, with upgrades, reboots and joins between the operations",
        commands=("python -m tests.year --machines",),
        packages=(*MACHINE_PACKAGES, *PACKAGE_TOOLS),
    ),
    LongSuite(
        "seeds",
        20,
        "over a thousand seeds of the simulation, and that a seed replays exactly",
        tests=("tests/sim/test_seeds.py::test_twenty_seeds_are_the_same_runs_in_every_process",),
        commands=(
            "bin/sim --quiet --core --seeds 1..1000",
            "bin/sim --quiet --mixed --seeds 1..200",
            "bin/sim --quiet --seeds 1..150",
            "bin/sim --quiet --nodes --seeds 1..100",
            "bin/sim --quiet --federation --seeds 1..100",
            "bin/sim --quiet --rewinds --seeds 1..60",
            "python -m tests.features.nodepools.simulation 1 1000",
        ),
    ),
    LongSuite(
        "mutants",
        7,
        "bugs planted in the code, each of which the simulation must find",
        commands=("bin/sim --mutants",),
    ),
    LongSuite(
        "release-histories",
        40,
        "10,000 generated histories of releases against a model, and faults that it must find",
        commands=(
            "python -m tests.applications.histories --seeds 0..9999",
            "python -m tests.applications.histories.mutants",
        ),
    ),
    LongSuite(
        "instructions",
        12,
        "instruction counts beside the last release's, as medians of three rounds",
        commands=(f"{COMPARE_INSTRUCTIONS} --rounds=3",),
        packages=("valgrind:valgrind", "/usr/sbin/haproxy:haproxy"),
    ),
    LongSuite(
        "convergence",
        1,
        "a node whose agent, shims and sandboxes are killed again and again",
        tests=(
            "tests/integration/convergence/test_convergence.py"
            "::test_a_node_converges[agent_killed_repeatedly]",
            "tests/integration/convergence/test_convergence.py"
            "::test_a_node_converges[sandbox_and_shim_lost]",
        ),
    ),
    LongSuite(
        "conformance",
        19,
        "Kubernetes' conformance tests; with `-- --quick`, those that take seconds",
        commands=("python -m tests.clients.conformance",),
        packages=MACHINE_PACKAGES,
        needs_go=True,
    ),
    LongSuite(
        "runtimes",
        16,
        "nodes on CRI-O, containerd 2 and plain CRI, with critest and the node conformance tests",
        tests=("tests/integration/runtimes",),
        commands=(
            "python -m tests.integration.node.containerds",
            "python -m tests.machines.light.crio",
            "python -m tests.clients.conformance --node-conformance",
        ),
        packages=(
            *("conmon:conmon", "skopeo:skopeo", "gcc:gcc", "make:make", "pkg-config:pkg-config"),
            "/usr/include/seccomp.h:libseccomp-dev",
        ),
        needs_go=True,
    ),
    LongSuite(
        "netpol",
        5,
        "Kubernetes' NetworkPolicy tests, with Services in nftables",
        commands=(f"{E2E_GROUP} netpol --up-flags='--proxy-mode nftables'",),
        packages=MACHINE_PACKAGES,
        needs_go=True,
    ),
    LongSuite(
        "netpol-iptables",
        5,
        "the same tests, with Services in iptables",
        commands=(f"{E2E_GROUP} netpol --up-flags='--proxy-mode iptables'",),
        packages=MACHINE_PACKAGES,
        needs_go=True,
    ),
    LongSuite(
        "network",
        18,
        "Kubernetes' other sig-network tests outside conformance",
        commands=(f"{E2E_GROUP} network",),
        packages=MACHINE_PACKAGES,
        needs_go=True,
    ),
    LongSuite(
        "networks",
        17,
        "clusters on a LAN, a VPC, rented servers, a VPN and behind NAT, and their encryption",
        tests=(
            "tests/integration/networks",
            f"{_WIREGUARD}::test_connections_survive_turning_encryption_on_and_off[vxlan]",
            f"{_WIREGUARD}::test_it_fails_closed_and_recovers_without_the_control_plane",
            f"{_WIREGUARD}::test_machines_behind_nat_connect_directly_or_through_a_relay",
            f"{_WIREGUARD}::test_a_blocked_port_holds_up_the_switch_and_is_named_with_its_direction",
        ),
        packages=("kubectl:kubernetes-client",),
    ),
    LongSuite(
        "networks-e2e",
        4,
        "Kubernetes' sig-network conformance tests in a VPC, and with nodes behind NAT",
        commands=(
            "python -m tests.clients.conformance --network vpc sig-network",
            "python -m tests.clients.conformance --network homes sig-network",
        ),
        packages=MACHINE_PACKAGES,
        needs_go=True,
    ),
    LongSuite(
        "wider",
        19,
        "the other e2e tests that Kubernetes runs on each pull request, except sig-network's",
        commands=(f"{E2E_GROUP} wider --skip=^.sig-network",),
        packages=MACHINE_PACKAGES,
        needs_go=True,
    ),
    LongSuite(
        "dual-stack",
        3,
        "Kubernetes' dual-stack tests",
        commands=(f"{E2E_GROUP} dual-stack",),
        packages=MACHINE_PACKAGES,
        needs_go=True,
    ),
    LongSuite(
        "external-storage",
        19,
        "Kubernetes' tests of storage drivers, on replicated volumes",
        commands=("python -m tests.clients.external_storage",),
        packages=CEPH_PACKAGES,
        needs_go=True,
    ),
    LongSuite(
        "gateway-api",
        4,
        "Gateway API's conformance tests for HTTP, gRPC, TLS, TCP and UDP",
        commands=("python -m tests.clients.gateway_api",),
        packages=MACHINE_PACKAGES,
        needs_go=True,
    ),
    LongSuite(
        "policies",
        6,
        "NetworkPolicy on the first packets of 200 pods",
        tests=(
            "tests/integration/cluster/test_network_policy.py::test_first_packets_of_many_pods",
        ),
    ),
    LongSuite(
        "gateway",
        9,
        "Ingresses, Gateways and automatic certificates, with HAProxy and real containers",
        tests=(
            "tests/integration/certificates",
            "tests/integration/gateway/haproxy/test_backend_tls.py",
            "tests/integration/gateway/haproxy/test_client_certificates.py",
            "tests/integration/gateway/haproxy/test_threads.py",
            "tests/integration/gateway/test_certificates.py",
            "tests/integration/gateway/test_ingress.py",
            "tests/integration/gateway/test_missed_changes.py",
            "tests/integration/gateway/test_program.py",
            "tests/integration/gateway/test_scaling.py",
            "tests/integration/gateway/test_tcp_routes.py",
        ),
        packages=(
            "/usr/sbin/haproxy:haproxy",
            "pebble:pebble",
            "psql:postgresql-client",
            "/usr/sbin/knotd:knot",
            "/usr/sbin/pdns_server:pdns-server",
            "/usr/share/doc/pdns-backend-lmdb:pdns-backend-lmdb",
        ),
    ),
    LongSuite(
        "applications",
        12,
        "rollbacks, canaries, configuration, dependencies, Operations and Compose on real pods",
        tests=("tests/integration/applications",),
        packages=("buildah:buildah",),
    ),
    LongSuite(
        "differential",
        50,
        "300 generated Compose projects with day-two steps, beside real Docker Compose",
        commands=("python -m tests.differential --seeds 1..300",),
    ),
    LongSuite(
        "swarm",
        12,
        "20 generated stacks on three nodes, beside real Docker Swarm",
        commands=("python -m tests.swarm --seeds 1..20",),
    ),
    LongSuite(
        "shapes",
        90,
        "212 generated projects with proxies, workers and databases, released under load",
        commands=("python -m tests.shapes --seeds 1..212",),
        packages=("buildah:buildah",),
        needs_go=True,
    ),
    LongSuite(
        "shapes-machines",
        60,
        "eleven projects on three booted machines, whose power cuts must go as `app status` says",
        commands=("python -m tests.shapes.power_cuts",),
        packages=(*MACHINE_PACKAGES, *PACKAGE_TOOLS, "buildah:buildah", "rsync:rsync"),
        needs_go=True,
    ),
    LongSuite(
        "deploys",
        20,
        "a folder's way to HTTPS, also on the newest containerd, and OCI's tests of the registry",
        tests=("tests/integration/deploys",),
        packages=(
            *MACHINE_PACKAGES,
            *PACKAGE_TOOLS,
            "buildah:buildah",
            "podman:podman",
        ),
        needs_go=True,
    ),
    LongSuite(
        "stacks",
        26,
        "Wagtail, Redmine, WordPress, Next.js, Gitea and Laravel, and day-two steps",
        tests=("tests/integration/stacks",),
        packages=("buildah:buildah", "debootstrap:debootstrap"),
    ),
    LongSuite(
        "visitors",
        8,
        "generated requests beside nginx, and real gunicorn, Node and Chromium",
        tests=("tests/integration/visitors",),
        packages=(
            "/usr/sbin/haproxy:haproxy",
            "nginx:nginx",
            "gunicorn:gunicorn",
            "node:nodejs",
            "chromium:chromium",
            "curl:curl",
        ),
    ),
    LongSuite(
        "observability",
        6,
        "Prometheus, usage, logs, traces, changes and the causes of failures on real pods",
        tests=("tests/integration/observability",),
        packages=("promtool:prometheus", "chromium:chromium", "npm:npm"),
    ),
    LongSuite(
        "alerts",
        8,
        "37 faults at once, each with one alert and one resolution across a change of leader",
        tests=("tests/integration/alerts/test_faults.py",),
    ),
    LongSuite(
        "quiet-hour",
        63,
        "an hour of healthy releases, drains and scaling, which must cause no alert",
        tests=("tests/integration/alerts/test_quiet_hour.py",),
    ),
    LongSuite(
        "dashboard",
        9,
        "every page and action of the dashboard in Chromium, with axe-core",
        tests=("tests/integration/dashboard",),
        commands=("bin/dashboard --check",),
        packages=("chromium:chromium", "npm:npm"),
    ),
    LongSuite(
        "data-protection",
        25,
        "backups, restores, snapshots, volume moves and a standby, with killed processes",
        tests=("tests/integration/data_protection",),
        packages=(*MACHINE_PACKAGES, "/usr/sbin/sshd:openssh-server"),
    ),
    LongSuite(
        "replicated",
        15,
        "replicated volumes and their pool, with Ceph and real pods on three nodes",
        tests=("tests/integration/replicated",),
        packages=CEPH_PACKAGES,
    ),
    LongSuite(
        "storage-faults",
        83,
        "PostgreSQL on a replicated volume through 200 seeded faults of three booted machines",
        commands=("python -m tests.storage_faults",),
        packages=(*MACHINE_PACKAGES, *PACKAGE_TOOLS),
    ),
    LongSuite(
        "storage-machines",
        6,
        "replicated volumes on booted Debian 13 machines: Ansible, spare disks, reboots, reset",
        tests=("tests/integration/ansible/test_storage.py",),
        packages=(*MACHINE_PACKAGES, *PACKAGE_TOOLS),
    ),
    LongSuite(
        "credentials",
        11,
        "rotations under faults, and machines that return after 3 and 400 days",
        tests=("tests/integration/credentials",),
        packages=(*MACHINE_PACKAGES, *PACKAGE_TOOLS, "faketime:faketime"),
    ),
    LongSuite(
        "federation",
        5,
        "membership, Placements, routes and shared Services of clusters that are cut off",
        tests=("tests/integration/federation",),
    ),
    LongSuite(
        "compose-e2e",
        7,
        "Docker Compose's own end-to-end tests, against `holdfast compose`",
        commands=("python -m tests.clients.compose_e2e",),
        packages=("buildah", "docker-registry", "skopeo"),
        needs_go=True,
    ),
    LongSuite(
        "mcs",
        4,
        "the conformance tests of the Multi-Cluster Services API, on two clusters",
        commands=("python -m tests.clients.mcs",),
        needs_go=True,
    ),
    LongSuite(
        "helm",
        1,
        "helm 4, built from source, moving a release to server-side apply and upgrading it",
        tests=("tests/clients/test_helm4.py",),
        needs_go=True,
    ),
    LongSuite(
        "installed",
        4,
        "the quick conformance tests on a cluster that Ansible installed, in its hardened units",
        commands=("python -m tests.clients.conformance --installed --quick",),
        packages=MACHINE_PACKAGES,
        needs_go=True,
    ),
    LongSuite(
        "emulated",
        28,
        "Debian 13 in QEMU (cgroup v2, systemd driver, AppArmor); select with `-- -k NAME`",
        tests=("tests/integration/emulated",),
        packages=(*MACHINE_PACKAGES, *PACKAGE_TOOLS, "qemu-system-x86_64:qemu-system-x86"),
    ),
    LongSuite(
        "storage",
        2,
        "the real CSI sidecars and local-path-provisioner, from their own manifests",
        tests=("tests/integration/drivers/test_add_ons.py",),
        needs_go=True,
    ),
    LongSuite(
        "addons",
        11,
        "cert-manager, Flux, the Prometheus operator, Kueue and CloudNativePG in real pods",
        tests=("tests/clients/addons",),
        needs_go=True,
    ),
    LongSuite(
        "http2",
        3,
        "our HTTP/2 and gRPC against h2spec and grpc-go's interoperability client",
        tests=("tests/integration/transport/test_suites.py",),
        needs_go=True,
    ),
    LongSuite(
        "etcd",
        1,
        "the etcd storage engine against a current etcd, built from source",
        tests=(
            "tests/integration/store/test_etcd_access.py"
            "::test_a_current_etcd_lets_only_root_compact",
        ),
        needs_go=True,
    ),
)


def suites_of(node_id: str) -> list[str]:
    """Return the names of the suites that contain a pytest test. A quick test has none."""
    return [
        suite.name
        for suite in SUITES
        for entry in suite.tests
        if node_id == entry or node_id.startswith((f"{entry}/", f"{entry}::", f"{entry}["))
    ]


def command_lines(suite: LongSuite, extra: Sequence[str] = (), seed: int = 1) -> list[list[str]]:
    """Return what a suite runs, in order. The extra arguments go to the last command."""
    lines = [shlex.split(command.replace("{seed}", str(seed))) for command in suite.commands]
    if suite.tests:
        lines.append(["python", "-m", "pytest", "-q", "--randomly-seed=1", *suite.tests])
    if suite.sample:
        lines[-1] += (f"--sample={suite.sample}", f"--sample-seed={seed}")
    lines[-1] += extra
    return [[sys.executable if first == "python" else first, *rest] for first, *rest in lines]
