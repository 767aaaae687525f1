"""The folders of a deployed project, with real containers."""

import pytest

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]

PROJECT = """\
name: shop
x-common: &common
  image: localhost/holdfast-demo:1
  command: sleep 1d
  restart: always
  stop_grace_period: 0s
  deploy: {update_config: {monitor: 1s}}
services:
  web:
    <<: *common
    user: "1234:99"
    volumes:
      [./data:/data:rw, ./state:/state:rw, ./site:/site:ro, ./data/uploads:/site/uploads, ./pg:/pg,
       ./a.key:/a.key:ro]
  proxy: {<<: *common, scale: 2, volumes: [./data/uploads:/www:ro]}
"""
FILES = {
    "compose.yaml": PROJECT,
    "data/inbox": "letter",
    "data/uploads/first": "",
    "a.key": "stand-in",
    "state": "seeded\n",
    "site/page": "one\n",
}


def test_read_only_files_follow_each_release_and_writable_ones_are_seeded_once(one_node, tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    (tmp_path / "data/inbox").chmod(0o600)
    (tmp_path / "a.key").chmod(0o600)
    (tmp_path / "site/index").symlink_to("page")

    def deploy():
        return one_node.holdfast("deploy", "-n=folders", f"--file={tmp_path}/compose.yaml")

    def run(service, script):
        return one_node.holdfast(
            "exec", "-n=folders", f"deployment/{service}", "--", "sh", "-ec", script
        )

    try:
        assert deploy().count(" pushed ") == 3
        assert run("web", "stat -c '%u:%g %a' /data/inbox") == "1234:99 600\n"
        assert run("web", "stat -c '%u:%g %a' /a.key /pg") == "1234:99 600\n1234:99 777\n"
        run("web", "rm /data/inbox; touch /site/uploads/second; echo written >/state")
        assert run("proxy", "ls /www") == "first\nsecond\n"

        (tmp_path / "site/page").write_text("two\n")
        assert deploy().count(" pushed ") == 1
        assert run("web", "cat /site/index /state; ls /data") == "two\nwritten\nuploads\n"
    finally:
        one_node.holdfast("delete", "namespace", "folders", "--ignore-not-found")
