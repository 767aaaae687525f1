"""Without a setting, `holdfast` and kubectl never act on different Holdfast clusters unnoticed."""

import pytest
import yaml

from holdfast.api import kubeconfig
from holdfast.api.errors import ApiError
from holdfast.cli import session


def write(path, host, user="holdfast", namespace="", *, is_holdfast=True):
    extension = {"name": kubeconfig.EXTENSION, "extension": {"endpoints": [f"{host}:6444"]}}
    cluster = {"server": f"https://{host}:6443", "certificate-authority-data": host}
    cluster["extensions"] = [extension] if is_holdfast else []
    path.parent.mkdir(exist_ok=True)
    path.write_text(yaml.safe_dump(kubeconfig.for_token(cluster, user, "token", namespace)))


@pytest.fixture
def home(tmp_path, monkeypatch):
    """Give the machine the cluster "local", and return the path of kubectl's file."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("KUBECONFIG", raising=False)
    monkeypatch.setattr(session, "LOCAL_KUBECONFIG", tmp_path / "admin.kubeconfig")
    write(session.LOCAL_KUBECONFIG, "local")
    return tmp_path / ".kube/config"


def selected(context=None):
    target = session.ClusterTarget(None, context, None)
    return kubeconfig.server_url(target.config, context), target.namespace


def test_the_local_cluster_needs_no_setting_even_beside_another_tool(home):
    assert selected() == ("https://local:6443", "default")
    write(home, "kind", "kind", "system", is_holdfast=False)
    assert selected() == ("https://local:6443", "default")


def test_another_holdfast_cluster_is_neither_hidden_nor_preferred(home):
    write(home, "production", "ada", "shop")
    with pytest.raises(ApiError, match=f"another cluster: .*KUBECONFIG={home}"):
        selected()
    assert selected("holdfast") == ("https://local:6443", "default")


def test_a_context_of_kubectls_file_gets_the_cluster_of_that_file(home):
    write(home, "production", "ada", "shop")
    assert selected("ada") == ("https://production:6443", "shop")


def test_the_namespace_is_the_one_that_kubectl_uses(home):
    write(home, "local", namespace="staging")
    assert selected() == ("https://local:6443", "staging")
    write(session.LOCAL_KUBECONFIG, "local", namespace="shop")
    with pytest.raises(ApiError, match="another namespace"):
        selected()
