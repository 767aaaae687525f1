"""Test how registry settings are validated and written to containerd's hosts directory."""

from __future__ import annotations

import tomllib
from pathlib import Path

import pytest

from holdfast.runtime.images import registries
from holdfast.runtime.images.registries import RegistrySettings

CRI = "io.containerd.grpc.v1.cri"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("[a]", "must map the hosts"),
        ("a: [", "is not YAML"),
        ("../a: {}", "must be a registry's HOST"),
        ("https://a: {}", "without a scheme"),
        ("a: 1", "a must be a map"),
        ("a: {mirror: []}", "unknown field 'mirror'"),
        ("a: {mirrors: b}", "mirrors must be a list"),
        ("a: {mirrors: [b]}", r"mirrors\[0\] must be a URL"),
        ("a: {mirrors: ['https://user:hunter2@b']}", "without credentials"),
        ("a: {mirrors: ['https://b/\"]']}", r"mirrors\[0\] must be a URL"),
        ("a: {plain_http: 'yes'}", "plain_http must be true or false"),
        ("a: {ca: text}", "ca holds no PEM certificate"),
        ("a: {ca_file: missing.pem}", "cannot read"),
        ("a: {ca: x, ca_file: y}", "not both"),
    ],
)
def test_invalid_settings_are_rejected(tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / "settings.yaml").write_text(text)
    with pytest.raises(ValueError, match=message) as excinfo:
        registries.load(tmp_path / "settings.yaml")
    assert "hunter2" not in str(excinfo.value)


def test_mirrors_keep_their_order_and_have_their_own_ca() -> None:
    settings = {
        "a": RegistrySettings(mirrors=("https://z:5000/v2/proxy", "http://b")),
        "z:5000": RegistrySettings(ca="PEM"),
    }
    hosts = tomllib.loads(registries.hosts_toml("a", settings, Path("/d")))["host"]
    pulls = {"capabilities": ["pull", "resolve"]}
    assert list(hosts.items()) == [
        (
            "https://z:5000/v2/proxy",
            {**pulls, "ca": "/d/z:5000/holdfast-ca.pem", "override_path": True},
        ),
        ("http://b", pulls),
    ]


def test_only_our_own_files_are_changed_and_removed(tmp_path: Path) -> None:
    foreign = tmp_path / "theirs" / "hosts.toml"
    foreign.parent.mkdir()
    foreign.write_text("# theirs\n")
    settings = {"a": RegistrySettings(ca="PEM")}
    assert registries.write(settings, tmp_path)
    assert not registries.write(settings, tmp_path)
    with pytest.raises(ValueError, match="was not written by Holdfast"):
        registries.write({"theirs": RegistrySettings()}, tmp_path)
    assert registries.write({}, tmp_path)
    assert sorted(tmp_path.rglob("*")) == [foreign.parent, foreign]


@pytest.mark.parametrize(
    ("config", "plugin"),
    [
        ("", CRI),
        (f'version = 2\n[plugins."{CRI}".cni]\nbin_dir = "/usr/lib/cni"', CRI),
        (f'version = 2\n  [plugins."{CRI}".registry]\n    config_path = ""\n', CRI),
        (f'version = 2\n[plugins."{CRI}".registry]\n[plugins."{CRI}".registry.mirrors]\n', CRI),
        (
            "version = 3\n[plugins.'io.containerd.cri.v1.images'.registry]\nconfig_path = ''\n",
            "io.containerd.cri.v1.images",
        ),
        ('root = "/var/lib/containerd"\ndisabled_plugins = []\n', CRI),
        ('[plugins.cri]\nsandbox_image = "pause"\n', "cri"),
    ],
)
def test_containerd_is_given_a_hosts_directory_once(config: str, plugin: str) -> None:
    changed, directory = registries.with_hosts_directory(config)
    assert tomllib.loads(changed)["plugins"][plugin]["registry"]["config_path"] == str(directory)
    assert registries.with_hosts_directory(changed) == (changed, directory)


def test_existing_registry_configuration_is_respected() -> None:
    own_config = f'version = 2\n[plugins."{CRI}".registry]\nconfig_path = "/a:/b"\n'
    assert registries.with_hosts_directory(own_config, lambda _: True) == (own_config, Path("/a"))
    inline_mirrors_config = (
        f'version = 2\n[plugins."{CRI}".registry.mirrors.a]\nendpoint = ["http://b"]\n'
    )
    with pytest.raises(ValueError, match="cannot combine"):
        registries.with_hosts_directory(inline_mirrors_config)


@pytest.mark.parametrize("is_second_used", [False, True])
def test_containerd_2_does_not_ignore_two_directories(tmp_path: Path, is_second_used: bool) -> None:
    plugin, file = "io.containerd.cri.v1.images", tmp_path / "config.toml"
    first, both = tmp_path / "a", f"{tmp_path}/a:{tmp_path}/b"
    file.write_text(
        f"version = 3\n[plugins.'{plugin}']\nuse_local_image_pull = false\n"
        f"[plugins.'{plugin}'.registry]\nconfig_path = '{both}'\n"
    )
    if is_second_used:
        (tmp_path / "b" / "registry.example").mkdir(parents=True)
    assert registries.enable_hosts_directory(file) == (first, True)
    assert tomllib.loads(file.read_text())["plugins"][plugin] == {
        "use_local_image_pull": is_second_used,
        "registry": {"config_path": both if is_second_used else str(first)},
    }
    assert registries.enable_hosts_directory(file) == (first, False)
