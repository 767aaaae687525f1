"""Test which processes `holdfast up` starts for a local cluster, and the rules for its settings.

`module` is the module `cli.cluster.settings`. The positional arguments of its `merge_flags` are the
saved settings, the data directory, and the flags --runtime, --nodes, --port and --control.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from holdfast.api.errors import ApiError
from holdfast.cli.cluster import network, plan
from holdfast.cli.cluster import settings as module
from holdfast.cli.cluster.settings import LocalClusterSettings

DATA = Path("/data/holdfast")


def names(settings: LocalClusterSettings) -> list[str]:
    return [process.name for process in plan.processes(settings)]


def test_a_single_node_runs_directly_on_the_host() -> None:
    settings = LocalClusterSettings(DATA)
    assert names(settings) == [
        "control",
        "containerd-node-1",
        "node-1",
        "netproxy-node-1",
        "gateway-node-1",
        "storaged-node-1",
    ]
    assert all(process.namespace == "" for process in plan.processes(settings))


def test_multiple_nodes_get_network_namespaces_and_a_host_proxy() -> None:
    settings = LocalClusterSettings(DATA, nodes=3)
    by_name = {process.name: process for process in plan.processes(settings)}
    assert by_name["node-2"].namespace == network.namespace_name(settings, "node-2")
    assert by_name["containerd-node-3"].namespace == by_name["netproxy-node-3"].namespace
    assert by_name["netproxy-host"].namespace == ""
    assert "10.89.0.1" in by_name["control"].arguments


def test_only_gateways_and_storage_daemons_start_on_demand() -> None:
    settings = LocalClusterSettings(DATA, nodes=2)
    first, storage, second, _ = (
        process for process in plan.processes(settings) if process.is_on_demand
    )
    assert (first.name, second.name) == ("gateway-node-1", "gateway-node-2")
    assert second.namespace == network.namespace_name(settings, "node-2")
    assert "netproxy-node-2" in second.after
    assert second.demand_marker == DATA / "nodes/node-2/gateway/credentials/tls.crt"
    assert storage.demand_marker == DATA / "nodes/node-1/storage/enabled"


def test_only_several_nodes_get_their_own_hostnames() -> None:
    several = {spec.name: spec for spec in plan.processes(LocalClusterSettings(DATA, nodes=2))}
    assert several["containerd-node-2"].arguments[-2:] == ("--hostname", "node-2")
    single = plan.processes(LocalClusterSettings(DATA))
    assert all("--hostname" not in spec.arguments for spec in single)


def test_migrating_away_from_etcd_resets_the_store_setting(tmp_path: Path) -> None:
    on_etcd = LocalClusterSettings(tmp_path, store="etcd://db")
    module.save(on_etcd)
    (tmp_path / "control").mkdir()
    for name in ("store.json", "store.db"):
        (tmp_path / "control" / name).touch()
        assert module.load(tmp_path) == on_etcd
    (tmp_path / "control" / "store.json").unlink()  # as `store migrate` does
    assert module.load(tmp_path) == LocalClusterSettings(tmp_path)


def test_each_cluster_has_its_own_cgroup_root() -> None:
    roots = set()
    for data_dir in (DATA, Path("/data/other")):
        by_name = {
            process.name: process for process in plan.processes(LocalClusterSettings(data_dir))
        }
        arguments = by_name["node-1"].arguments
        roots.add(arguments[arguments.index("--cgroup-root") + 1])
    assert len(roots) == 2


def test_the_nodes_get_the_pod_routing() -> None:
    processes = plan.processes(LocalClusterSettings(DATA, nodes=2, pod_routing="tunnel"))
    names = [spec.name for spec in processes if "--pod-routing tunnel" in " ".join(spec.arguments)]
    assert names == ["netproxy-node-1", "netproxy-node-2"]


def test_every_netproxy_gets_the_proxy_mode() -> None:
    processes = plan.processes(LocalClusterSettings(DATA, nodes=2, proxy_mode="iptables"))
    with_flag = [
        spec.name for spec in processes if "--proxy-mode iptables" in " ".join(spec.arguments)
    ]
    assert with_flag == ["netproxy-node-1", "netproxy-node-2", "netproxy-host"]


def test_hollow_nodes_are_one_process() -> None:
    assert names(LocalClusterSettings(DATA, runtime="hollow", nodes=1000)) == ["control", "hollow"]


def test_control_nodes_join_the_first() -> None:
    by_name = {
        process.name: process for process in plan.processes(LocalClusterSettings(DATA, control=3))
    }
    ports = [
        by_name[name].arguments[by_name[name].arguments.index("--port") + 1]
        for name in ("control", "control-2", "control-3")
    ]
    assert ports == ["6444", "6454", "6464"]
    assert by_name["control"].token_file is None
    assert by_name["control-2"].joined_marker == DATA / "control-2" / "store.db"
    assert by_name["control-3"].after == ("control",)
    assert "--kubeconfig" not in by_name["control-3"].arguments


def test_every_control_node_gets_the_etcd_url() -> None:
    settings = LocalClusterSettings(DATA, control=3, store="etcd://db-1,db-2/prod")
    by_name = {process.name: process for process in plan.processes(settings)}
    for name in ("control", "control-2", "control-3"):
        arguments = by_name[name].arguments
        assert arguments[arguments.index("--store") + 1] == settings.store
    assert by_name["control-2"].joined_marker == DATA / "control-2" / "store.json"
    assert by_name["control-3"].token_file is not None


def test_store_setting_is_kept_until_overridden() -> None:
    on_etcd = module.merge_flags(None, DATA, None, None, None, store="etcd://db")
    assert module.merge_flags(on_etcd, DATA, None, None, None).store == "etcd://db"
    assert not module.merge_flags(on_etcd, DATA, None, None, None, store="raft").on_etcd
    with pytest.raises(ApiError, match="--store must be raft or begin with etcd://, not redis:"):
        module.merge_flags(None, DATA, None, None, None, store="redis:")


@pytest.mark.parametrize(("nodes", "control"), [(1, 1), (3, 1), (3, 5)])
def test_each_process_waits_only_for_earlier_ones(nodes: int, control: int) -> None:
    started: list[str] = []
    for process in plan.processes(LocalClusterSettings(DATA, nodes=nodes, control=control)):
        assert set(process.after) <= set(started)
        started.append(process.name)


def test_arguments_contain_no_join_token() -> None:
    for process in plan.processes(LocalClusterSettings(DATA, nodes=2)):
        assert "--join" not in process.arguments
        assert process.token_file is None or process.token_file.name == "join-token"


@pytest.mark.parametrize(
    ("failures", "ran_s", "delay_s"),
    [(1, 0.1, 0.2), (2, 0.1, 0.4), (20, 0.1, 5.0), (20, 31.0, 0.0)],
)
def test_restart_delay_backs_off(failures: int, ran_s: float, delay_s: float) -> None:
    assert plan.restart_delay_s(failures, ran_s) == pytest.approx(delay_s)


def test_interface_names_fit_the_kernel() -> None:
    settings = LocalClusterSettings(DATA, nodes=50)
    for line in network.host_script(settings).splitlines():
        words = line.split()
        if words[:2] == ["link", "add"]:
            assert len(words[2]) <= 15


def test_settings_round_trip_through_their_file(tmp_path: Path) -> None:
    settings = LocalClusterSettings(tmp_path, nodes=3, port=7000, control=3)
    module.save(settings)
    assert module.load(tmp_path) == settings


def test_settings_saved_by_an_older_release_mean_one_control_node(tmp_path: Path) -> None:
    (tmp_path / "up.json").write_text('{"runtime": "hollow", "nodes": 2, "port": 7000}')
    assert module.load(tmp_path) == LocalClusterSettings(tmp_path, "hollow", 2, 7000)


def test_later_up_keeps_the_settings_that_are_not_given() -> None:
    saved = LocalClusterSettings(DATA, nodes=3, port=7000)
    assert module.merge_flags(saved, DATA, None, None, None) == saved
    assert module.merge_flags(saved, DATA, None, 4, None).nodes == 4


@pytest.mark.parametrize(
    ("saved_settings", "runtime", "nodes", "port", "expected_error"),
    [
        (None, None, 0 - 1, None, "--nodes"),
        (None, None, 0, None, "--nodes"),
        (None, None, None, 0, "--port"),
        (None, None, 51, None, "--nodes"),
        (None, "hollow", 5001, None, "--nodes"),
        (None, None, None, 70000, "--port"),
        (LocalClusterSettings(DATA), "hollow", None, None, "--runtime"),
        (LocalClusterSettings(DATA), None, 3, None, "namespaces"),
    ],
)
def test_wrong_settings_name_the_flag(
    saved_settings: LocalClusterSettings | None,
    runtime: str | None,
    nodes: int | None,
    port: int | None,
    expected_error: str,
) -> None:
    """`saved_settings` are the settings that an earlier `up` saved, or None on the first run."""
    with pytest.raises(ApiError, match=expected_error):
        module.merge_flags(saved_settings, DATA, runtime, nodes, port)


@pytest.mark.parametrize("control", [0, 2, 4, 7])
def test_number_of_control_nodes_must_be_1_3_or_5(control: int) -> None:
    with pytest.raises(ApiError, match="--control must be 1, 3 or 5"):
        module.merge_flags(None, DATA, None, None, None, control)


def test_number_of_control_nodes_may_only_grow() -> None:
    saved = LocalClusterSettings(DATA, control=3)
    assert module.merge_flags(saved, DATA, None, None, None, 5).control == 5
    with pytest.raises(ApiError, match="not remove any"):
        module.merge_flags(saved, DATA, None, None, None, 1)
    with pytest.raises(ApiError, match="--port must stay 6444"):
        module.merge_flags(saved, DATA, None, None, 7000)


def test_a_long_data_dir_is_refused() -> None:
    with pytest.raises(ApiError, match="--data-dir"):
        module.validate(LocalClusterSettings(Path("/" + "x" * 80)))


def test_a_foreign_settings_file_is_refused(tmp_path: Path) -> None:
    (tmp_path / "up.json").write_text("[]")
    with pytest.raises(ApiError, match="not a settings file"):
        module.load(tmp_path)


@pytest.mark.parametrize(
    ("nodes", "node_ips"), [(1, "fd00:89::1,10.89.0.1"), (2, "fd00:89::11,10.89.0.11")]
)
def test_nodes_get_an_address_of_each_family(nodes: int, node_ips: str) -> None:
    settings = module.with_ranges(
        LocalClusterSettings(DATA, nodes=nodes),
        None,
        "fd00:244::/56,10.244.0.0/16",
        "fd00:96::/112,10.96.0.0/16",
    )
    assert network.node_ips(settings, "node-1") == node_ips
    assert settings.dns == "fd00:96::a"
    assert ("netns add" in network.host_script(settings)) == (nodes > 1)
