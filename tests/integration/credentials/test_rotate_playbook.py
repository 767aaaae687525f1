"""The playbook rotate.yml replaces the CA and the keys, and keeps the local kubeconfig working."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from holdfast.api import kubeconfig
from tests.integration.ansible.playbooks import holdfast, run_playbook
from tests.machines import sets

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1200)]


def test_the_playbook_rotates_the_listed_keys(tmp_path: Path) -> None:
    file = tmp_path / "kubeconfig"
    variables = json.dumps(
        {
            "holdfast_kubeconfig": str(file),
            "holdfast_rotate": ["ca", "token-key", "encryption-key"],
            "holdfast_rotate_ca_flags": ["--overlap=5s", "--timeout=5m"],
            "holdfast_rotate_token_key_flags": ["--overlap=5s", "--timeout=5m"],
        }
    )
    with sets.booted(1, same=True, prepared=True) as machines:
        trusted = []
        for playbook in ("site", "rotate"):
            result = run_playbook(machines, playbook, "-e", variables)
            assert not result.broken, result.output
            trusted.append(kubeconfig.load((file,)).ca_pem.decode())
        published = holdfast(machines, "get", "configmap", "kube-root-ca.crt", "-ojson")
        assert trusted[0] != trusted[1] == json.loads(published)["data"]["ca.crt"]
        assert holdfast(machines, "cluster", "certificates").count("Completed") == 2
        assert "encrypted by key 3" in holdfast(machines, "cluster", "status")
