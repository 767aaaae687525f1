"""A machine's settings and units, and that they agree with Ansible's."""

from __future__ import annotations

import io
import json
import os
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
import yaml

from holdfast.api.errors import ApiError
from holdfast.api.features.enrollment.cluster_settings import FOR_CONTROL_NODES, FOR_NODES, PREFIX
from holdfast.api.release import Release
from holdfast.api.rpc.v1.enrollment_pb2 import EnrollmentDescription
from holdfast.cli.features.machines import (
    host_files,
    install_flags,
    layout,
    preflight,
    settings,
    system_services,
    unit_settings,
    units,
    up_adoption,
)
from holdfast.cli.features.machines.settings_table import SETTINGS
from holdfast.cli.program_table import MachineRole
from tests.ansible.plugins import ANSIBLE

LEAST = {"roles": ["control", "node"], "name": "a", "address": "192.0.2.1"}
MOST = yaml.safe_load("""
{ipv6_address: "fd00::1", service_cidr: "fd00:96::/112,10.97.0.0/16", port: 444,
 pod_cidr: "fd00:244::/56,10.245.0.0/16", store: "etcd://a:1,b:2/x?ca=/etc/ca.pem",
 labels: {zone: a, rack: 7}, taints: ["a=b:NoSchedule"], max_pods: "20", usage_history: "no",
 pod_max_pids: 500,
 kubelet_port: 0, log_archive_size: 0, log_archive_age: 24h, floating_address: 192.0.2.9,
 control_plane_endpoint: "api:443", tls_sans: ["*.example", "::1"], dns_servers: [192.0.2.53],
 proxy_mode: iptables, log_level: debug, rebalance: 3, dashboard: false, tracing: false,
 otlp_endpoint: "http://c/a%20b", otlp_protocol: grpc, otlp_headers_file: /etc/headers,
 gateway_trace_ratio: 0.5, state_metrics: false, api_workers: 2, node_monitor_grace_period: 9,
 unreachable_toleration_seconds: 1, not_ready_toleration_seconds: 0, change_history_hours: 0,
 external_address: 198.51.100.1, pod_routing: tunnel,
 change_history_mib: 3, database_quota_mib: 100, backup_directories: [/mnt/a, /mnt/b]}
""")
PLAYBOOK = """
- hosts: all
  gather_facts: false
  tasks:
  - import_role: {name: holdfast.cluster.holdfast}
    when: false
  - debug:
      msg:
        settings: "{{ holdfast_settings | to_json }}"
"""


def services(machine: settings.MachineSettings) -> dict[str, str]:
    rendered = units.render(machine)
    return {name: rendered[f"holdfast-{name}.service"] for name in machine.programs}


def test_the_defaults_are_ansibles() -> None:
    defaults = yaml.safe_load((ANSIBLE / "roles/holdfast/defaults/main.yml").read_text())
    for name in SETTINGS.keys() - LEAST.keys():
        assert SETTINGS[name].default == defaults[PREFIX + name], name
    assert {*FOR_NODES, *FOR_CONTROL_NODES} <= SETTINGS.keys()


def test_the_playbooks_pass_every_setting(tmp_path: Path) -> None:
    host = {PREFIX + name: value for name, value in (LEAST | MOST).items()}
    inventory = {group: {"hosts": {"a": host}} for group in ("control", "nodes")}
    (tmp_path / "hosts.json").write_text(json.dumps(inventory))
    (tmp_path / "play.yml").write_text(PLAYBOOK)
    (tmp_path / "collections").symlink_to(ANSIBLE / "playbooks/collections")
    program = Path(sys.executable).with_name("ansible-playbook")
    result = subprocess.run(
        [program, "-ihosts.json", "-clocal", "-eholdfast_release=0.3.0+g1-a", "play.yml"],
        cwd=tmp_path,
        env={**os.environ, "LC_ALL": "C.UTF-8", "ANSIBLE_NOCOLOR": "1", "HOME": str(tmp_path)},
        input="",
        capture_output=True,
        text=True,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    found = json.JSONDecoder().raw_decode(result.stdout.partition("ok: [a] => ")[2])[0]["msg"]
    given = from_config(found["settings"].encode())
    assert given.keys() == SETTINGS.keys() - {"http_proxy"}  # That is a secret option of its own.
    assert settings.parse(given) == settings.parse(LEAST | MOST)


def from_config(data: bytes, *assignments: str) -> dict[str, object]:
    file = io.BytesIO(data)
    file.name = "settings.yaml"
    return install_flags.given_settings({"config": file, "assignments": assignments})


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_flags_override_the_configuration_file(encoding: str) -> None:
    data = "holdfast_max_pods: 1\r\nlog_level: debug\r\n".encode(encoding)
    assert from_config(data, "log_level=error") == {"max_pods": 1, "log_level": "error"}


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("max_pod: 1", "--config: there is no setting 'max_pod'; did you mean max_pods"),
        ("- secret", "must map the names"),
        ("http_proxy: 'http://a:secret@b", "is not YAML"),
        ("http_proxy: a:secret@b", "the setting http_proxy must be a URL"),
    ],
)
def test_a_bad_configuration_file_is_rejected_without_its_secrets(text: str, problem: str) -> None:
    with pytest.raises(ApiError, match=problem) as raised:
        from_config(text.encode())
    assert "secret" not in raised.value.message


def test_the_proxys_password_is_only_in_private_files() -> None:
    proxy = {"http_proxy": "http://a:secret@b:3128", "no_proxy": ".example,10.0.0.0/8"}
    machine = settings.parse(LEAST | proxy)
    files = {**host_files.render(machine), **units.render(machine)}
    assert [name for name, text in files.items() if ":secret@" in text] == [
        host_files.PROXY,
        layout.SETTINGS_COPY,
    ]
    assert str(host_files.PROXY) in files["holdfast-control.service"]
    direct = host_files.proxy_environment(machine)["NO_PROXY"].split(",")
    assert {"localhost", "10.96.0.0/16", ".example", "10.0.0.0/8"} <= set(direct)


def test_only_a_machine_without_a_control_node_may_get_another_address() -> None:
    change = {"address": "192.0.2.2"}
    assert settings.parse(LEAST | {"roles": ["node"]}).changed(change).address == "192.0.2.2"
    with pytest.raises(ApiError, match="holdfast repair --address"):
        settings.parse(LEAST).changed(change)


def test_a_dual_stack_node_has_its_addresses_in_the_order_of_the_ranges() -> None:
    unit = services(settings.parse(LEAST | MOST))["node"]
    assert "--node-ip fd00::1,192.0.2.1 " in unit and "--cluster-dns fd00:96::a " in unit


@pytest.mark.parametrize(
    "values",
    [
        {},
        MOST,
        MOST | {"public_api": False},
        {"public_api": True},
        {"roles": ["node"]},
        {"roles": ["control"], "gateway": False, "placement": "pack"},
    ],
)
def test_settings_are_recovered_from_units(values: dict[str, object]) -> None:
    machine = settings.parse(LEAST | values)
    assert settings.parse(unit_settings.recover(services(machine))) == machine
    unit_settings.check_nothing_lost(services(machine), units.render(machine))


def test_a_flag_that_was_added_by_hand_is_not_dropped() -> None:
    machine = settings.parse(LEAST)
    edited = services(machine)["node"].replace("--log-level", "--reserved=cpu=1 --log-level")
    with pytest.raises(ApiError, match="--reserved"):
        unit_settings.check_nothing_lost({"node": edited}, units.render(machine))


def test_a_file_from_an_editor_or_a_later_release_is_read(tmp_path: Path) -> None:
    machine, path = settings.parse(LEAST | MOST), tmp_path / "machine.yaml"
    settings.save(machine, path)
    path.write_text(path.read_text() + "holdfast_later: 1\n", "utf-8-sig", newline="\r\n")
    assert settings.load(path) == machine


@pytest.mark.parametrize("name", sorted(SETTINGS.keys() - {"roles"}))
def test_no_value_can_add_anything_to_a_unit(name: str) -> None:
    for value in ("1 --x", "1\n", "$HOME", "'1", "1\\", ";"):
        with pytest.raises(ApiError, match=f"the setting {name} must be"):
            install_flags.given_settings({"assignments": [f"{name}={value}"]})


@pytest.mark.parametrize(
    ("assignment", "problem"),
    [
        ("max-pod=1", "did you mean max_pods"),
        ("labels", "has no value"),
        ("follow_address=true", "not for control nodes"),
        ("external_address=127.0.0.1", "auto, none or an IP address"),
        ("name=b", "cannot change"),
        ("pod_cidr=10.0.0.1/8", "pod_cidr"),
        ("service_cidr=fd00::/112", "ipv6_address"),
    ],
)
def test_bad_changes_are_rejected(assignment: str, problem: str) -> None:
    with pytest.raises(ApiError, match=problem):
        settings.parse(LEAST).changed(install_flags.given_settings({"assignments": [assignment]}))


@pytest.mark.parametrize(
    ("facts", "problems"),
    [
        ({}, {}),
        ({"clock_ms": 990_000, "version": "0.6.1"}, {"clocks": "warning", "versions": "warning"}),
        ({"clock_ms": 2_000_000, "has_node": True}, {"clocks": "failure", "name": "failure"}),
        ({"version": "0.7.0", "format": 14}, {"versions": "failure"}),
        ({"version": "0.5.0", "format": 12}, {"versions": "failure"}),
        ({"version": "0.4.0"}, {"versions": "failure"}),
        ({"version": "0.8.0"}, {"versions": "failure"}),
    ],
)
def test_a_machine_is_compared_with_the_cluster(facts: dict, problems: dict[str, str]) -> None:
    usual = {"clock_ms": 1_000_000, "version": "0.6.0", "format": 13}
    cluster = EnrollmentDescription(**usual | facts)
    results = preflight.check_cluster(cluster, "a", list(MachineRole), Release("0.6.0", 13), 1000)
    assert {name: result.status for name, result in results if result.fix} == problems


@pytest.mark.parametrize("more", ["", "  restrict_oom_score_adj = false\n", None])
def test_containerd_is_restricted_once(more: str | None) -> None:
    plugin = "io.containerd.grpc.v1.cri"
    before = "" if more is None else f'version = 2\n  [plugins."{plugin}"]\n{more}'
    after = system_services.with_oom_restriction(before)
    assert tomllib.loads(after)["plugins"][plugin] == {"restrict_oom_score_adj": True}
    assert system_services.with_oom_restriction(after) == after


def test_a_cluster_of_simulated_machines_is_not_adopted(tmp_path: Path) -> None:
    (tmp_path / "control").mkdir()
    (tmp_path / "up.json").write_text('{"runtime": "containerd", "nodes": 3, "port": 6444}')
    with pytest.raises(ApiError, match="simulates machines"):
        up_adoption.inherited_settings(tmp_path, {})
