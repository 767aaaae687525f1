"""The rules of `develop.watch`, the changes that they see, and what each container then lacks."""

import asyncio
import json
import re
import shutil

import pytest

from holdfast.api.errors import ApiError
from holdfast.applications.commands.compose import file_events, watch_rules
from holdfast.applications.commands.compose.sync_ledger import SyncLedger, SyncStep
from holdfast.applications.commands.compose.watch_rules import WatchAction, WatchHook, WatchRule
from tests.applications.compose import corpus

SYNC = {"action": "sync", "path": "src", "target": "/app"}


def rules_in(folder, *watch, warnings=None, **keys):
    service = {"image": "web", "develop": {"watch": watch}, **keys}
    (folder / "compose.yaml").write_text(json.dumps({"name": "p", "services": {"web": service}}))
    return watch_rules.rules_of(
        corpus.load(folder), ["web"], ([] if warnings is None else warnings).append
    )


@pytest.mark.parametrize(
    ("keys", "path", "target"),
    [
        ({}, "src/a/b.py", "/app/a/b.py"),
        ({}, "src", "/app"),
        ({}, "src2/b.py", None),
        ({}, "src/.git/HEAD", None),
        ({}, "src/a/.b.py.swp", None),
        ({}, "src/a/b.py~", None),
        ({}, "src/secret.key", None),
        ({}, "src/data/rows", None),
        ({"path": "src/one.conf", "target": "etc/app.conf"}, "src/one.conf", "/etc/app.conf"),
        ({"ignore": ["./node_modules/"]}, "src/node_modules/x/y.js", None),
        ({"ignore": "*.log"}, "src/a.log", None),
        ({"ignore": "*.log"}, "src/a/b.log", "/app/a/b.log"),
        ({"include": "**/*.py"}, "src/a/b.py", "/app/a/b.py"),
        ({"include": "**/*.py"}, "src/a/b.js", None),
        ({"include": "**/*.py"}, "src", None),
    ],
)
def test_where_a_path_goes(tmp_path, keys, path, target):
    (tmp_path / ".dockerignore").write_text("src/*.key")
    (rule,) = rules_in(tmp_path, SYNC | keys, build=".", volumes=["./src/data:/data"])
    changed = str(tmp_path / path)
    assert (rule.target_of(changed) if rule.covers(changed) else None) == target


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"action": "rebuild"}, "watch[0]: action: rebuild needs a service that has a `build`"),
        ({"action": "copy"}, "watch[0].action: must be one of"),
        ({"target": None}, "watch[0]: target: sync needs the path in the container"),
        ({"path": None}, "watch[0]: needs the key path"),
        ({"action": "sync+exec"}, "exec.command: sync+exec needs a command"),
        ({"action": "sync+exec", "exec": {"command": "x", "privileged": True}}, "exec.privileged"),
        ({"ignore": "[z-a]"}, "watch[0]: ignore: "),
    ],
)
def test_a_wrong_rule_is_named(tmp_path, keys, message):
    with pytest.raises(ApiError, match=re.escape(message)):
        rules_in(tmp_path, SYNC | keys)


def test_a_bind_mount_is_not_copied_onto_itself(tmp_path):
    warnings = []
    with pytest.raises(ApiError, match="none of the selected services is configured for watch"):
        rules_in(tmp_path, SYNC, warnings=warnings, volumes=[".:/code"])
    assert "is not watched, because it is in a bind mount" in warnings[0]


async def test_a_folder_is_followed_before_it_exists_and_after_it_was_replaced(tmp_path):
    rules, source = rules_in(tmp_path, SYNC | {"path": "a/src", "ignore": "x"}), tmp_path / "a/src"

    async def until_seen(*names):
        seen = set()
        async with asyncio.timeout(30):
            while not seen >= {*names}:
                await changes.wake.wait()
                changes.wake.clear()
                seen |= {rule.target_of(path) for rule, path in await changes.take()}
        assert not any(name.startswith("/app/x") for name in seen)

    with file_events.watching(rules) as changes:
        for name in ("first", "second"):
            shutil.rmtree(source, ignore_errors=True)
            (source / "x").mkdir(parents=True)
            (source / name).touch()
            await until_seen(f"/app/{name}")
        (source / "second").rename(source / "third")
        await until_seen("/app/second", "/app/third")


COPY = WatchRule("web", WatchAction.SYNC, "/src", "/app")
RESTART = WatchRule("web", WatchAction.SYNC_RESTART, "/conf", "/etc")
EXECUTE = WatchRule("web", WatchAction.SYNC_EXEC, "/deps", "/deps", hook=WatchHook(("install",)))
NOTHING = SyncStep({}, restarts=False, hooks=[])


def test_a_pod_gets_each_change_once_and_a_new_one_gets_all():
    ledger = SyncLedger()
    ledger.record([(COPY, "/src/a"), (EXECUTE, "/deps/a"), (RESTART, "/conf/a")])
    assert ledger.step_for("first")[1:] == (True, [EXECUTE.hook])
    ledger.mark_synced("first")
    assert ledger.step_for("first") == NOTHING
    ledger.record([(COPY, "/src/b")])
    assert ledger.step_for("first") == NOTHING._replace(files={"/app/b": "/src/b"})
    step = ledger.step_for("second")
    assert (len(step.files), step.restarts, step.hooks) == (4, True, [EXECUTE.hook])


def test_an_initial_sync_only_copies():
    ledger = SyncLedger()
    ledger.record([(RESTART, "/conf/a"), (EXECUTE, "/deps/a")], is_initial=True)
    assert ledger.step_for("first")._replace(files={}) == NOTHING


def test_a_pod_that_a_file_has_crashed_is_replaced_once_for_each_correction():
    ledger = SyncLedger()
    ledger.record([(COPY, "/src/a")])
    assert not ledger.take_replacement(["first"])  # Its image is at fault.
    ledger.mark_synced("first")
    assert not ledger.take_replacement(["first"])
    ledger.record([(COPY, "/src/a")])
    assert [ledger.take_replacement(["first"]) for _ in range(2)] == [True, False]
    assert ledger.step_for("second").restarts
    ledger.mark_synced("second")
    assert ledger.step_for("second") == NOTHING
