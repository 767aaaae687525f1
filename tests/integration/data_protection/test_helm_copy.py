"""Real Helm upgrades, rolls back and uninstalls a restored copy, and the original stays (I14)."""

import pytest

from tests.clients import conda
from tests.integration.data_protection.applications import get, run
from tests.support.cluster import cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1200)]

TEMPLATE = """
apiVersion: v1
kind: ConfigMap
metadata: {name: settings, namespace: "{{ .Release.Namespace }}"}
data: {color: "{{ .Values.color }}", host: "db.{{ .Release.Namespace }}.svc"}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "{{ .Release.Namespace }}-reader"}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: "{{ .Release.Namespace }}"}
spec:
  replicas: 0
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: main, image: "localhost/web:{{ .Values.color }}"}]}
"""


@pytest.mark.skipif(not conda.available("helm"), reason="needs helm or micromamba")
def test_helm_acts_only_on_the_copy(tmp_path):
    chart, password = tmp_path / "chart", tmp_path / "password"
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: shop, version: 1.0.0}")
    (chart / "templates/all.yaml").write_text(TEMPLATE)
    password.write_text("correct horse")
    program = str(conda.program("helm"))
    with cluster() as lab:

        def helm(command):
            lab.run(program, *command.split(), timeout_s=120)

        run(lab, "up --detach")
        helm(f"install shop {chart} -n shop --create-namespace --set color=red")
        run(lab, f"backup repository add main {tmp_path / 'repository'} --password-file {password}")
        run(lab, "backup create first -n shop")
        names = ("configmap/settings", "clusterrole/shop-reader", "deployment/web")
        original = [get(lab, name) for name in names]
        preview = run(lab, "restore first -n shop --to-namespace copy --yes")
        assert "without ClusterRole shop-reader" in preview
        for command, color in (
            (f"upgrade shop {chart} --set color=blue", "blue"),
            ("rollback shop 1", "red"),
        ):
            helm(f"{command} -n copy")
            assert get(lab, names[0], "copy")["data"] == {"color": color, "host": "db.copy.svc"}
        helm("uninstall shop -n copy")
        assert not get(lab, "deployments", "copy")["items"]
        assert [get(lab, name) for name in names] == original
