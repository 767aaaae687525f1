"""Test the helper functions of the Ansible modules and the bundle lookup, without any machine."""

import io
import json
import tarfile
from pathlib import Path

import pytest
from ansible.errors import AnsibleError

from holdfast.api.local import gateway_files, storage_files
from holdfast.cli.checks import report
from holdfast.cli.checks.results import NamedCheckResult, warning
from holdfast.cli.features.machines import firewall, units
from tests.ansible.plugins import load

machine = load("modules/machine.py")
machine_info = load("modules/machine_info.py")
manifest = load("lookup/manifest.py")
purge = load("modules/purge.py")


def test_cleanup_command_uses_the_flags_of_the_unit():
    unit = (
        "[Service]\nExecStart=/bin/holdfast node $HOLDFAST_FIRST \\\n    --name a\nRestart=always\n"
    )
    assert purge.cleaning(unit) == ["/bin/holdfast", "node", "--name", "a", "--cleanup"]


def test_a_path_unit_is_removed_with_its_service(tmp_path):
    units = {name: tmp_path / f"holdfast-{name}.service" for name in purge.NAMES}
    (tmp_path / "holdfast-gateway.path").touch()
    assert purge.path_units(units) == [tmp_path / "holdfast-gateway.path"]


def test_the_gateways_units_agree_with_its_files():
    templates = units.TEMPLATES
    command = purge.cleaning((templates / "holdfast-gateway.service.j2").read_text())
    directory = command[command.index("--dir") + 1]
    trigger = (templates / "holdfast-gateway.path.j2").read_text()
    assert f"PathExists={directory}/{gateway_files.CERTIFICATE}\n" in trigger


def test_the_storage_daemons_units_agree_with_its_files_and_ports():
    templates = units.TEMPLATES
    unit = (templates / "holdfast-storaged.service.j2").read_text()
    command = purge.cleaning(unit)
    marker = f"{command[command.index('--dir') + 1]}/{storage_files.MARKER}"
    assert f"PathExists={marker}\n" in (templates / "holdfast-storaged.path.j2").read_text()
    assert str(purge.STORAGE_MARKER) == marker
    assert f"ufw allow {firewall.STORAGE_RULE}\n" in unit


def test_innermost_mounts_are_unmounted_first():
    mounts = "a /data x\nb /data/one x\nc /data/one/two\\040words x\nd /database x\n"
    assert purge.mounts_below(Path("/data"), mounts) == ["/data/one/two words", "/data/one"]


def test_a_newer_release_performs_the_rollback_to_an_old_one(tmp_path):
    for name, text in {"0.2.0-a": "{}", "0.3.0-b": '{"installer": 1}'}.items():
        (tmp_path / name).mkdir()
        (tmp_path / name / "manifest.json").write_text(text)
    (tmp_path / "current").symlink_to("0.3.0-b")
    assert machine.find_installer("0.3.0-b", tmp_path) == tmp_path / "0.3.0-b/bin/holdfast"
    assert machine.find_installer("0.2.0-a", tmp_path) == tmp_path / "current/bin/holdfast"


def test_the_preflight_checks_warnings_are_passed_on():
    table = report.format_text([NamedCheckResult("disk space", warning("little", "add some"))], 0)
    found = machine.WARNING.findall("\n".join([*table, "starting", "Warning: add a third"]))
    assert [" ".join(text.split()) for text in found] == ["little → add some", "add a third"]


def test_manifest_is_read_from_a_bundle(tmp_path):
    manifest_json = json.dumps({"release": "1-a", "packages": []}).encode()
    with tarfile.open(tmp_path / "bundle.tar", "w") as tar:
        info = tarfile.TarInfo("manifest.json")
        info.size = len(manifest_json)
        tar.addfile(info, io.BytesIO(manifest_json))
    (contents,) = manifest.LookupModule().run([tmp_path / "bundle.tar"])
    assert contents["release"] == "1-a"


@pytest.mark.parametrize("text", [None, "no archive"])
def test_a_file_that_is_not_a_bundle_is_rejected(tmp_path, text):
    path = tmp_path / "other.tar"
    if text:
        path.write_text(text)
    with pytest.raises(AnsibleError, match=r"other\.tar is not a Holdfast bundle"):
        manifest.LookupModule().run([path])


def test_a_release_is_self_installed_unless_ansible_linked_it(tmp_path):
    current = tmp_path / "current"
    assert not machine_info.is_self_installed(current)
    (tmp_path / "b").mkdir()
    current.symlink_to("b")
    (current / "manifest.json").write_text("{}")
    assert machine_info.is_self_installed(current)
    for linked in "ab":
        (tmp_path / machine.LINKED.name).write_text(linked)
        assert machine_info.is_self_installed(current) == (linked == "a")


def test_only_a_higher_version_number_is_known_to_be_newer():
    may_be_older_than = load("filter/inventories.py").may_be_older_than
    releases = {"0.2.0-9": True, "0.3.0+g9-a": True, "0.3.0+g1-a": False, "0.10.0+g0-a": False}
    assert {name: may_be_older_than(name, "0.3.0+g1-a") for name in releases} == releases
