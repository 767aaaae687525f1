"""Test termination messages, read from terminationMessagePath or from the container's log.

`stage` is an `AgentHarness`: the components of a node agent, without a control plane.
"""

from __future__ import annotations

from holdfast.node.specs import mounts
from holdfast.node.streams import termination_log
from holdfast.runtime.interface import RuntimeEvent, RuntimeEventKind
from tests.node.agent.harness import IMAGE, AgentHarness
from tests.node.machine.driver import pod as bare

POD_LIMIT_BYTES = termination_log.POD_BYTES_MAX


def pod(*names, policy="FallbackToLogsOnError"):
    test_pod = bare(*names)
    for container in test_pod.spec.containers:
        container.image = IMAGE
        container.terminationMessagePath = "why"
        container.terminationMessagePolicy = policy
    return test_pod


def cri_log(text, stream="stdout", tag="F"):
    """Return a CRI log line. The tag is "F" for a full line and "P" for a partial one."""
    return f"2026-11-21T13:05:23.620535805Z {stream} {tag} {text}\n"


async def termination_message(directory, *, custom_pod=None, code=1, file_content=b"", logged=""):
    """Run a container until it exits with `code`, and return its termination message.

    `file_content` is the content of its termination file, and `logged` is its log. `custom_pod`
    replaces the default pod.
    """
    custom_pod = custom_pod or pod()
    async with AgentHarness(directory) as stage:
        stage.pods.upsert(custom_pod)
        await stage.until(lambda: stage.container().state.HasField("running"), "running")
        node_context = stage.tools.node_context
        file = mounts.termination_file(node_context.pod_directory("uid-1"), "main", 0)
        assert file.stat().st_mode & 0o777 == 0o666
        file.write_bytes(file_content)
        (node_context.log_directory(custom_pod) / "main" / "0.log").write_text(logged)
        container_id = stage.container().containerID.removeprefix("containerd://")
        now = stage.timers.now()
        stage.pleg.handle_event(RuntimeEvent(RuntimeEventKind.EXITED, container_id, now, code))
        await stage.until(lambda: stage.container().restartCount == 1, "restarted")
        return stage.container().lastState.terminated.message


async def test_message_is_the_tail_of_the_file_as_valid_utf8(tmp_path):
    text = b"x" * termination_log.FILE_BYTES_MAX + b"ended: \xff"
    message = await termination_message(tmp_path, file_content=text, logged=cri_log("not asked"))
    assert len(message) == termination_log.FILE_BYTES_MAX
    assert message.endswith("xended: \ufffd")


async def test_containers_share_the_size_limit_of_the_pod(tmp_path):
    names = ["main", *(f"more-{number}" for number in range(11))]
    message = await termination_message(
        tmp_path, custom_pod=pod(*names), file_content="é".encode() * 1000
    )
    assert message == "é" * (POD_LIMIT_BYTES // 12 // 2)


async def test_failed_container_without_a_message_falls_back_to_its_log(tmp_path):
    lines = [cri_log(number) for number in range(100)]
    logged = "".join(lines) + cri_log("two ", tag="P") + cri_log("parts", "stderr")
    message = await termination_message(tmp_path, logged=logged)
    assert message.splitlines() == [*(str(number) for number in range(21, 100)), "two parts"]


async def test_log_fallback_is_limited_in_size(tmp_path):
    message = await termination_message(tmp_path, logged=cri_log("a" * 9000) + cri_log("b" * 2000))
    assert message == "a" * 46 + "\n" + "b" * 2000 + "\n"


async def test_log_is_not_used_on_success_or_with_the_file_policy(tmp_path):
    (tmp_path / "one").mkdir()
    (tmp_path / "two").mkdir()
    assert await termination_message(tmp_path / "one", code=0, logged=cri_log("fine")) == ""
    assert (
        await termination_message(
            tmp_path / "two", custom_pod=pod(policy="File"), logged=cri_log("no")
        )
        == ""
    )


async def test_message_is_read_for_a_container_that_exited_while_the_agent_was_down(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(pod())
        await stage.until(lambda: stage.container().state.HasField("running"), "running")
        node_context = stage.tools.node_context
        directory = node_context.pod_directory("uid-1")
        mounts.termination_file(directory, "main", 0).write_text("alone")
        container_id = stage.container().containerID.removeprefix("containerd://")
        running = await stage.runtime.container_status(container_id)
        assert termination_log.with_termination_message(node_context, pod(), running) == running
        stage.hollow.exit(container_id, 1, stage.timers.now())
        status = await stage.runtime.container_status(container_id)
        assert (
            termination_log.with_termination_message(node_context, pod(), status).message == "alone"
        )


def test_only_the_files_of_the_last_two_runs_are_kept(tmp_path):
    for attempt in range(5):
        termination_log.prepare(mounts.termination_file(tmp_path, "main", attempt))
    assert {path.name for path in (tmp_path / "termination" / "main").iterdir()} == {"3", "4"}


async def test_a_failed_exec_becomes_the_message_with_any_policy(tmp_path):
    line = "exec /app: exec format error"
    logged = cri_log(line, "stderr")
    message = await termination_message(tmp_path, custom_pod=pod(policy="File"), logged=logged)
    assert message == f"{line}\n"


async def test_a_log_with_more_than_a_failed_exec_stays_private(tmp_path):
    logged = cri_log("exec /app: exec format error") + cri_log("private")
    assert not await termination_message(tmp_path, custom_pod=pod(policy="File"), logged=logged)
