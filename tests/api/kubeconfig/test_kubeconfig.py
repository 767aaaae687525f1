"""Test reading, merging and updating kubeconfig files without damaging other clusters' entries.

`kubeconfig.ours` builds a kubeconfig whose cluster, user and context are named "holdfast".
"""

from __future__ import annotations

import base64
import stat
from pathlib import Path
from typing import Any

import pytest
import yaml

from holdfast.api import kubeconfig
from holdfast.api.client.endpoint import Endpoint
from holdfast.api.errors import ApiError, Reason

ENDPOINT = Endpoint(("127.0.0.1:6444", "10.0.0.2:6444"), b"CA", b"CERT", b"KEY")
SERVER = "https://127.0.0.1:6443"


@pytest.fixture
def holdfast_kubeconfig(tmp_path: Path) -> Path:
    """Return the path of a kubeconfig that Holdfast wrote for its own cluster."""
    path = tmp_path / "data" / "admin.kubeconfig"
    kubeconfig.write(path, kubeconfig.ours(ENDPOINT, SERVER))
    return path


FOREIGN = """
apiVersion: v1
kind: Config
# kept by its owner
clusters:
- name: work
  cluster: {server: "https://work:6443", certificate-authority-data: Q0E=}
users:
- name: me
  user: {token: abc}
contexts:
- name: work
  context: {cluster: work, user: me, namespace: team}
current-context: work
preferences: {colors: true}
"""


@pytest.fixture
def foreign(tmp_path: Path) -> Path:
    """Return the path of a kubeconfig for another cluster."""
    path = tmp_path / "config"
    path.write_text(FOREIGN)
    return path


def test_generated_kubeconfig_round_trips_and_is_private(holdfast_kubeconfig: Path) -> None:
    assert kubeconfig.load((holdfast_kubeconfig,)) == ENDPOINT
    assert kubeconfig.load((holdfast_kubeconfig,), "holdfast") == ENDPOINT
    assert stat.S_IMODE(holdfast_kubeconfig.stat().st_mode) == 0o600
    tree = yaml.safe_load(holdfast_kubeconfig.read_text())
    assert tree["clusters"][0]["cluster"]["server"] == SERVER
    kubeconfig.write(holdfast_kubeconfig, kubeconfig.ours(ENDPOINT, "https://other:6443"))


def test_files_come_from_the_flag_the_environment_or_home(tmp_path: Path) -> None:
    environment = {"KUBECONFIG": "/a:/b:"}
    assert kubeconfig.paths("/x", environment, tmp_path) == (Path("/x"),)
    assert kubeconfig.paths(None, environment, tmp_path) == (Path("/a"), Path("/b"))
    assert kubeconfig.paths(None, {}, tmp_path) == (tmp_path / ".kube" / "config",)


def test_the_first_file_wins_and_missing_files_are_ignored(
    holdfast_kubeconfig: Path, foreign: Path, tmp_path: Path
) -> None:
    config = kubeconfig.read((tmp_path / "missing", foreign, holdfast_kubeconfig))
    assert config.current == "work"
    assert [(c.name, c.current) for c in kubeconfig.contexts(config)] == [
        ("holdfast", False),
        ("work", True),
    ]
    assert kubeconfig.endpoint(config, "holdfast") == ENDPOINT
    assert kubeconfig.namespace(config) == "team"
    assert kubeconfig.namespace(config, "holdfast") == "default"


def test_use_context_changes_only_current_context_in_the_file_that_sets_it(
    holdfast_kubeconfig: Path, foreign: Path
) -> None:
    before = holdfast_kubeconfig.read_bytes()
    config = kubeconfig.read((foreign, holdfast_kubeconfig))
    assert kubeconfig.use_context(config, "holdfast") == foreign
    assert holdfast_kubeconfig.read_bytes() == before
    tree = yaml.safe_load(foreign.read_text())
    assert tree == {**yaml.safe_load(FOREIGN), "current-context": "holdfast"}
    assert kubeconfig.load((foreign, holdfast_kubeconfig)) == ENDPOINT
    with pytest.raises(ApiError, match='there is no context "x" in ') as excinfo:
        kubeconfig.use_context(config, "x")
    assert excinfo.value.reason is Reason.NOT_FOUND


def test_a_foreign_file_is_not_overwritten(foreign: Path) -> None:
    with pytest.raises(ApiError, match="holds other clusters: it is not overwritten"):
        kubeconfig.write(foreign, kubeconfig.ours(ENDPOINT, SERVER))
    assert foreign.read_text() == FOREIGN


def test_merging_keeps_the_entries_of_other_clusters(foreign: Path) -> None:
    link = foreign.with_name("link")
    link.symlink_to(foreign)
    for _ in range(2):
        kubeconfig.merge_into(link, kubeconfig.ours(ENDPOINT, SERVER))
    assert link.is_symlink()
    tree = yaml.safe_load(foreign.read_text())
    assert [item["name"] for item in tree["clusters"]] == ["work", "holdfast"]
    assert tree["users"][0] == {"name": "me", "user": {"token": "abc"}}
    assert tree["preferences"] == {"colors": True}
    assert tree["current-context"] == "holdfast"
    assert kubeconfig.load((foreign,)) == ENDPOINT


def test_merging_creates_a_missing_file(tmp_path: Path) -> None:
    path = tmp_path / ".kube" / "config"
    kubeconfig.merge_into(path, kubeconfig.ours(ENDPOINT, SERVER))
    assert kubeconfig.load((path,)) == ENDPOINT
    assert stat.S_IMODE(path.parent.stat().st_mode) == 0o700


def test_certificates_may_be_in_separate_files(holdfast_kubeconfig: Path) -> None:
    tree = yaml.safe_load(holdfast_kubeconfig.read_text())
    (holdfast_kubeconfig.parent / "me.crt").write_bytes(b"FROM A FILE")
    user = tree["users"][0]["user"]
    del user["client-certificate-data"]
    user["client-certificate"] = "me.crt"
    holdfast_kubeconfig.write_text(yaml.safe_dump(tree))
    assert kubeconfig.load((holdfast_kubeconfig,)).certificate_pem == b"FROM A FILE"
    user["client-certificate"] = "gone.crt"
    holdfast_kubeconfig.write_text(yaml.safe_dump(tree))
    with pytest.raises(ApiError, match=r"cannot read client-certificate gone\.crt: No such file"):
        kubeconfig.load((holdfast_kubeconfig,))


def test_missing_kubeconfig_error_gives_a_hint(tmp_path: Path) -> None:
    with pytest.raises(ApiError, match=r"there is no kubeconfig at .*/a, .*/b: name") as excinfo:
        kubeconfig.load((tmp_path / "a", tmp_path / "b"))
    assert excinfo.value.reason is Reason.NOT_FOUND


@pytest.mark.parametrize(
    ("text", "expected_error"),
    [
        ("a: [1, 2", "line 2: invalid YAML"),
        ("clusters:\n- name: x\n  cluster: {\n", "line 4: invalid YAML"),
        ("a: !!python/object:os.system x", "line 1: invalid YAML"),
        ("- 1", "is not a kubeconfig"),
        ("kind: Pod", "is not a kubeconfig"),
        ("clusters: [{name: 1}]", r"clusters\[0\] must have a name and a cluster"),
        ("users: [{name: a, user: b}]", r"users\[0\] must have a name and a user"),
        ("contexts: {a: b}", r"contexts\[0\] must have a name and a context"),
        ("current-context: [a]", "current-context must be a string"),
        ("", "has no current context"),
        ("current-context: x", 'there is no context "x"'),
        (
            "current-context: x\ncontexts: [{name: x, context: {cluster: c, user: u}}]",
            'context "x" names an unknown cluster "c"',
        ),
        (FOREIGN, 'cluster "work" in .* is not a Holdfast cluster: it has no extension'),
    ],
)
def test_invalid_kubeconfig_error_names_the_file_and_the_problem(
    tmp_path: Path, text: str, expected_error: str
) -> None:
    path = tmp_path / "config"
    path.write_text(text)
    with pytest.raises(ApiError, match=expected_error) as excinfo:
        kubeconfig.load((path,))
    assert str(path) in excinfo.value.message


def test_text_that_is_not_utf8_is_refused(tmp_path: Path) -> None:
    path = tmp_path / "config"
    path.write_bytes(b"a: \xff\xfe")
    with pytest.raises(ApiError, match="is not UTF-8 text"):
        kubeconfig.load((path,))


@pytest.mark.parametrize(
    ("change", "expected_error"),
    [
        ({"certificate-authority-data": "%%%"}, "certificate-authority-data is not base64"),
        ({"certificate-authority-data": None}, "has no certificate-authority-data"),
        ({"extensions": []}, "it has no extension"),
        (
            {"extensions": [{"name": kubeconfig.EXTENSION, "extension": {"endpoints": []}}]},
            "must hold endpoints",
        ),
        ({"extensions": [{"name": kubeconfig.EXTENSION}]}, "must hold endpoints"),
    ],
)
def test_incomplete_cluster_entry_is_reported(
    holdfast_kubeconfig: Path, change: dict[str, Any], expected_error: str
) -> None:
    tree = yaml.safe_load(holdfast_kubeconfig.read_text())
    tree["clusters"][0]["cluster"].update(change)
    holdfast_kubeconfig.write_text(yaml.safe_dump(tree))
    with pytest.raises(ApiError, match=expected_error) as excinfo:
        kubeconfig.load((holdfast_kubeconfig,))
    assert 'cluster "holdfast"' in excinfo.value.message


def test_data_is_base64_on_one_line(holdfast_kubeconfig: Path) -> None:
    encoded_key = yaml.safe_load(holdfast_kubeconfig.read_text())["users"][0]["user"][
        "client-key-data"
    ]
    assert base64.b64decode(encoded_key) == b"KEY"


def test_join_adds_the_cluster_to_the_file_that_kubectl_writes(
    holdfast_kubeconfig: Path, foreign: Path
) -> None:
    absent = foreign.with_name("absent")
    assert kubeconfig.join((absent, foreign), holdfast_kubeconfig) == foreign
    assert kubeconfig.load((foreign,)) == ENDPOINT
    assert set(kubeconfig.read((foreign,)).contexts) == {"work", "holdfast"}
    assert kubeconfig.join((absent,), holdfast_kubeconfig) == absent
    assert kubeconfig.load((absent,)) == ENDPOINT
    # A cluster that is recreated at the same address replaces the existing entry.
    renewed = Endpoint(ENDPOINT.addresses, b"NEW", b"CERT", b"KEY")
    kubeconfig.write(holdfast_kubeconfig, kubeconfig.ours(renewed, SERVER))
    kubeconfig.join((absent,), holdfast_kubeconfig)
    assert kubeconfig.load((absent,)) == renewed


def test_other_cluster_with_the_same_name_is_not_overwritten(
    holdfast_kubeconfig: Path, tmp_path: Path
) -> None:
    path = tmp_path / "mine"
    other_cluster = Endpoint(("192.0.2.1:6444",), b"ANOTHER", b"CERT", b"KEY")
    kubeconfig.write(path, kubeconfig.ours(other_cluster, SERVER))
    with pytest.raises(ApiError, match='has another cluster named "holdfast"'):
        kubeconfig.join((path,), holdfast_kubeconfig)
    assert kubeconfig.load((path,)) == other_cluster


def _customize(path: Path) -> dict[str, Any]:
    """Add a user's own settings and entries, as `kubectl config` would; return the new contents."""
    tree: dict[str, Any] = yaml.safe_load(path.read_text())
    cluster = tree["clusters"][0]["cluster"]
    cluster["proxy-url"] = "http://127.0.0.1:3128"
    cluster["extensions"].append({"name": "other-tool", "extension": {"a": 1}})
    tree["contexts"][0]["context"]["namespace"] = "shop"
    tree["clusters"].append({"name": "other", "cluster": {"server": "https://127.0.0.1:1"}})
    tree["users"].append({"name": "dev", "user": {"token": "abc"}})
    tree["contexts"].append({"name": "dev", "context": {"cluster": "holdfast", "user": "dev"}})
    tree["current-context"] = "dev"
    path.write_text(yaml.safe_dump(tree))
    return tree


def test_an_update_changes_only_our_cluster_and_user(holdfast_kubeconfig: Path) -> None:
    expected = _customize(holdfast_kubeconfig)
    renewed = Endpoint(("10.0.0.3:6444",), b"CA", b"CERT2", b"KEY2", cluster_id="restored")
    new_config = kubeconfig.ours(renewed, "https://10.0.0.3:6443")
    kubeconfig.update(holdfast_kubeconfig, new_config)
    cluster = expected["clusters"][0]["cluster"]
    cluster["server"] = "https://10.0.0.3:6443"
    cluster["extensions"][0] = new_config["clusters"][0]["cluster"]["extensions"][0]
    expected["users"][0] = new_config["users"][0]
    assert yaml.safe_load(holdfast_kubeconfig.read_text()) == expected
    assert kubeconfig.load((holdfast_kubeconfig,)).token == "abc"
    assert kubeconfig.load_admin(holdfast_kubeconfig) == renewed


def test_an_update_leaves_a_broken_file_alone(holdfast_kubeconfig: Path) -> None:
    holdfast_kubeconfig.write_text("users: [")
    with pytest.raises(ApiError, match="invalid YAML"):
        kubeconfig.update(holdfast_kubeconfig, kubeconfig.ours(ENDPOINT, SERVER))
    assert holdfast_kubeconfig.read_text() == "users: ["


def test_joining_again_keeps_the_namespace_and_copies_only_our_entries(
    holdfast_kubeconfig: Path,
) -> None:
    user_config = holdfast_kubeconfig.with_name("mine")
    kubeconfig.join((user_config,), holdfast_kubeconfig)
    tree = yaml.safe_load(user_config.read_text())
    tree["contexts"][0]["context"]["namespace"] = "team"
    user_config.write_text(yaml.safe_dump(tree))
    _customize(holdfast_kubeconfig)
    kubeconfig.join((user_config,), holdfast_kubeconfig)
    config = kubeconfig.read((user_config,))
    assert kubeconfig.namespace(config) == "team"
    assert [*config.clusters, *config.users, *config.contexts] == ["holdfast"] * 3


def test_an_update_does_not_take_the_name_from_another_cluster_in_a_shared_file(
    holdfast_kubeconfig: Path,
) -> None:
    before = _customize(holdfast_kubeconfig)
    other_cluster = Endpoint(("192.0.2.1:6444",), b"ANOTHER", b"CERT", b"KEY")
    with pytest.raises(ApiError, match='has another cluster named "holdfast"'):
        kubeconfig.update(holdfast_kubeconfig, kubeconfig.ours(other_cluster, SERVER))
    assert yaml.safe_load(holdfast_kubeconfig.read_text()) == before
