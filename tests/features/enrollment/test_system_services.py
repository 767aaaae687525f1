"""The changes that an installation makes to containerd's configuration."""

from __future__ import annotations

import tomllib

import pytest

from holdfast.cli.checks import facts
from holdfast.cli.checks.evaluators.machine import check_runtimes
from holdfast.cli.features.machines.system_services import with_cri, with_oom_restriction

CRI, RUNTIME = "io.containerd.grpc.v1.cri", "io.containerd.cri.v1.runtime"
DOCKER = '# A comment\n\ndisabled_plugins = ["cri"]\n\n#[grpc]\n#  uid = 0\n'


@pytest.mark.parametrize(
    ("before", "expected"),
    [
        (DOCKER, {}),
        (f"version = 2\n  disabled_plugins=['{CRI}'] # [off]", {"version": 2}),
        (f'version = 3\ndisabled_plugins = ["{RUNTIME}"]\n[grpc]', {"version": 3, "grpc": {}}),
        ('disabled_plugins = [\n "cri", # [a]\n "zfs",\n]\n', {"disabled_plugins": ["zfs"]}),
        ('#disabled_plugins = []\ndisabled_plugins = ["cri"]\nroot = "/a"', {"root": "/a"}),
    ],
)
def test_cri_is_enabled_and_the_rest_stays(before: str, expected: dict[str, object]) -> None:
    assert tomllib.loads(with_cri(before)) == expected


@pytest.mark.parametrize(
    "config", ["", '#disabled_plugins = ["cri"]', "disabled_plugins=['zfs']", with_cri(DOCKER)]
)
def test_a_configuration_with_cri_is_not_rewritten(config: str) -> None:
    assert with_cri(config) == config


@pytest.mark.parametrize(
    ("before", "version", "plugins"),
    [
        (with_cri(DOCKER), 2, [CRI]),
        ('root = "/a"', None, ["cri", RUNTIME]),
        ("[plugins.cri] # ours\nrestrict_oom_score_adj = false", None, ["cri", RUNTIME]),
        (f'[plugins."{CRI}"]\nrestrict_oom_score_adj = true', None, ["cri", RUNTIME]),
        (f'version = 2\n[plugins."{CRI}".cni]\nbin_dir = "/a"', 2, [CRI]),
        (f"version = 3\n[plugins.'{CRI}']\n", 3, [RUNTIME]),
    ],
)
def test_the_restriction_goes_where_the_version_has_it(
    before: str, version: int | None, plugins: list[str]
) -> None:
    after = with_oom_restriction(before)
    parsed = tomllib.loads(after)
    assert parsed.get("version") == version
    assert all(parsed["plugins"][plugin]["restrict_oom_score_adj"] for plugin in plugins)
    assert with_oom_restriction(after) == after


def test_an_inline_table_is_left_to_its_owner() -> None:
    with pytest.raises(ValueError, match="set restrict_oom_score_adj of the plugin"):
        with_oom_restriction(f'version = 2\nplugins = {{"{CRI}" = {{}}}}')


@pytest.mark.parametrize("part", ["/etc/containerd/config.toml", '= ["cri"]', "`holdfast init`"])
def test_only_containerds_hint_says_how_to_enable_cri(part: str) -> None:
    silent = (facts.RuntimeFact(f"/run/{name}.sock", error="no") for name in ("containerd", "crio"))
    containerd, crio = check_runtimes(facts.RuntimesFact(tuple(silent)))
    assert part in containerd.fix and part not in crio.fix
