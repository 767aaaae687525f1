"""Test the filters with which the playbooks validate an inventory before they change anything.

Each `*_mistake` filter returns an error message, or "" if it finds nothing wrong. `speaker` returns
the control node on which the playbooks run cluster commands.
"""

import pytest
import yaml

from tests.ansible.plugins import ANSIBLE, load

inventories = load("filter/inventories.py")

BOOKWORM = 'PRETTY_NAME="Debian GNU/Linux 12 (bookworm)"\nVERSION_ID="12"\nID=debian\n'
NOBLE = 'PRETTY_NAME="Ubuntu 24.04.1 LTS"\nVERSION_ID="24.04"\nID=ubuntu\n'
FEDORA = 'PRETTY_NAME="Fedora Linux 41"\nVERSION_ID=41\nID=fedora\n'


def _inventory(control: int = 3, nodes: int = 2, **changed):
    """Return the groups and hostvars of an inventory.

    Each keyword in `changed` overrides one host's variables: `node_2` stands for the host "node-2".
    """
    control_hosts = [f"control-{n}" for n in range(1, control + 1)]
    workers = [f"node-{n}" for n in range(1, nodes + 1)]
    hostvars = {
        host: {"ansible_host": f"192.0.2.{index}"}
        for index, host in enumerate([*control_hosts, *workers], 1)
    }
    for host, variables in changed.items():
        hostvars[host.replace("_", "-")].update(variables)
    return {"control": control_hosts, "nodes": workers}, hostvars


@pytest.mark.parametrize("control", [1, 3, 5])
def test_a_valid_inventory_is_accepted(control):
    assert inventories.inventory_mistake(*_inventory(control)) == ""


@pytest.mark.parametrize(
    ("host", "disks", "expected"),
    [
        ("node-1", "/dev/sdb", "must list devices or sizes"),
        ("node-1", ["sdb"], "must list devices or sizes"),
        ("node-1", [50], "must list devices or sizes"),
        ("node-1", None, "must list devices or sizes"),
        ("node-1", ["/dev/sdb", "/dev/sdc", "50Gi"], "at least three nodes"),
        ("control-1", ["50Gi"], 'only for machines in the group "nodes"'),
    ],
)
def test_wrong_storage_disks_are_refused(host, disks, expected):
    inventory = _inventory(**{host: {"holdfast_storage_disks": disks}})
    assert expected in inventories.inventory_mistake(*inventory)


def test_storage_disks_go_by_the_names_of_their_nodes():
    inventory = _inventory(
        nodes=4,
        node_1={"holdfast_storage_disks": ["/dev/disk/by-path/pci-0:1.0"], "holdfast_name": "a"},
        node_2={"holdfast_storage_disks": ["/dev/sdb", "1.5Ti"]},
        node_4={"holdfast_storage_disks": ["50G"]},
    )
    assert inventories.inventory_mistake(*inventory) == ""
    expected = ["a=/dev/disk/by-path/pci-0:1.0", "node-2=/dev/sdb", "node-2=1.5Ti", "node-4=50G"]
    assert inventories.storage_disks(*inventory) == expected


@pytest.mark.parametrize(
    ("ports", "is_valid"),
    [
        (None, True),
        ([], True),
        ([80, "443"], True),
        ("80,443", False),
        ([0], False),
        (["a"], False),
    ],
)
def test_the_gateways_host_ports_are_a_list(ports, is_valid):
    inventory = _inventory(1, 0, control_1={"holdfast_gateway_host_ports": ports})
    assert (inventories.inventory_mistake(*inventory) == "") == is_valid


def test_a_machine_may_be_control_node_and_node():
    groups, hostvars = _inventory(1, 0)
    assert inventories.inventory_mistake({**groups, "nodes": ["control-1"]}, hostvars) == ""


@pytest.mark.parametrize(
    ("inventory", "message_part"),
    [
        (_inventory(0), 'the group "control" has no machine'),
        (({}, {}), 'the group "control" has no machine'),
        (_inventory(2), "has 2 machines: it must have one, three or five"),
        (_inventory(4), "has 4 machines: it must have one, three or five"),
        (_inventory(node_2={"holdfast_name": "node-1"}), 'have the same name "node-1"'),
        (_inventory(node_2={"holdfast_name": "node_2"}), '"node_2" cannot be the name'),
        (_inventory(node_2={"ansible_host": "192.0.2.1"}), "control-1 and node-2 have the same"),
        (_inventory(node_2={"ansible_host": "node-2"}), "node-2 has no address"),
        (_inventory(node_2={"ansible_host": "127.0.0.1"}), "set holdfast_address"),
        (_inventory(node_2={"holdfast_pod_cidr": "10.1.0.0/16"}), "holdfast_pod_cidr must be"),
    ],
)
def test_a_wrong_inventory_is_refused_by_name(inventory, message_part):
    assert message_part in inventories.inventory_mistake(*inventory)


@pytest.mark.parametrize(
    ("pods", "message_part"),
    [("10.244.0.0/33", 'holdfast_pod_cidr: "10.244.0.0/33" is not'), ("10.96.0.0/12", "overlap")],
)
def test_wrong_ranges_are_refused_by_name(pods, message_part):
    groups, hostvars = _inventory()
    for variables in hostvars.values():
        variables["holdfast_pod_cidr"] = pods
    assert message_part in inventories.inventory_mistake(groups, hostvars)


def test_two_control_nodes_are_allowed_with_etcd():
    groups, hostvars = _inventory(2)
    for variables in hostvars.values():
        variables["holdfast_store"] = "etcd://192.0.2.9"
    assert inventories.inventory_mistake(groups, hostvars) == ""


def test_the_sample_inventory_is_valid():
    tree = yaml.safe_load((ANSIBLE / "inventory.yaml").read_text())
    groups = {group: list(tree[group]["hosts"]) for group in ("control", "nodes")}
    hostvars = {**tree["control"]["hosts"], **tree["nodes"]["hosts"]}
    assert inventories.inventory_mistake(groups, hostvars) == ""


def test_systems_that_are_not_supported_are_refused_by_name():
    hostvars = {"control_1": {"holdfast_system": BOOKWORM}, "node_1": {"holdfast_system": NOBLE}}
    assert inventories.system_mistake(*_inventory(**hostvars)) == ""
    hostvars["node_2"] = {"holdfast_system": FEDORA}
    assert "node-2 has Fedora Linux 41" in inventories.system_mistake(*_inventory(**hostvars))


def _machine(*, control: bool = False, node: bool = False):
    """Return the variables of a reachable host, saying which roles it already has data for."""
    return {"holdfast_machine": {"control": control, "node": node}}


def test_a_control_node_with_data_is_used_for_requests():
    groups, hostvars = _inventory(control_2=_machine(control=True), control_3=_machine())
    assert inventories.cluster_mistake(groups, hostvars) == ""
    assert inventories.speaker(groups, hostvars) == "control-2"


def test_a_new_cluster_begins_on_the_first_control_node():
    machines = {f"control_{number}": _machine() for number in (1, 2, 3)}
    groups, hostvars = _inventory(**machines)
    assert inventories.cluster_mistake(groups, hostvars) == ""
    assert inventories.speaker(groups, hostvars) == "control-1"


def test_no_new_cluster_is_created_if_one_may_exist():
    machines = {f"control_{number}": _machine() for number in (1, 2)}
    assert "control-3 is unreachable" in inventories.cluster_mistake(*_inventory(**machines))
    machines |= {"control_3": _machine(), "node_2": _machine(node=True)}
    assert "node-2 belongs to a cluster" in inventories.cluster_mistake(*_inventory(**machines))


@pytest.mark.parametrize(
    ("setting", "good", "bad"),
    [
        ("holdfast_floating_address", "192.0.2.100", "192.0.2.100/24"),
        ("holdfast_floating_address", "", "192.0.2.4"),  # a node's address
        ("holdfast_control_plane_endpoint", "[fd00::1]:443", "https://lb"),
        ("holdfast_tls_sans", ["*.example", "203.0.113.5"], ["a --rest-port 0"]),
        ("holdfast_tls_sans", [], "api.example"),
    ],
)
def test_api_address_settings_are_validated(setting, good, bad):
    def mistake(value):
        groups, hostvars = _inventory()
        changed = {host: {**variables, setting: value} for host, variables in hostvars.items()}
        return inventories.inventory_mistake(groups, changed)

    assert mistake(good) == ""
    assert mistake(bad).startswith(setting)


def test_dual_stack_needs_an_ipv6_address_on_every_machine():
    groups, hostvars = _inventory(1, 0)
    variables = hostvars["control-1"]
    variables["holdfast_service_cidr"] = "fd00:96::/112,10.96.0.0/16"
    assert "the same IP families" in inventories.inventory_mistake(groups, hostvars)
    variables["holdfast_pod_cidr"] = "fd00:244::/56,10.244.0.0/16"
    assert "set holdfast_ipv6_address" in inventories.inventory_mistake(groups, hostvars)
    variables["holdfast_ipv6_address"] = "2001:db8::1"
    assert inventories.inventory_mistake(groups, hostvars) == ""


@pytest.mark.parametrize(
    ("name", "valid", "invalid"),
    [
        ("holdfast_encryption", "none", True),
        ("holdfast_pod_routing", "tunnel", "vxlan"),
        ("holdfast_external_address", "198.51.100.1,2001:db8::1", "198.51.100.1 --x"),
        ("holdfast_follow_address", False, True),
    ],
)
def test_the_network_settings_of_a_control_node(name, valid, invalid):
    assert inventories.inventory_mistake(*_inventory(1, 0, control_1={name: valid})) == ""
    assert name in inventories.inventory_mistake(*_inventory(1, 0, control_1={name: invalid}))


def test_two_homes_may_have_the_same_address():
    home = {"holdfast_address": "192.168.1.2", "holdfast_follow_address": True}
    assert inventories.inventory_mistake(*_inventory(node_1=home, node_2=home)) == ""
