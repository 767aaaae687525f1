"""Tests for the surveys from which alerts are sent: root causes, stable keys and resolutions."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator

import pytest

from holdfast.api.advice.recovery_steps import RecoveryStep, repair_step
from holdfast.api.core.v1.core_pb2 import Node
from holdfast.cli.checks.objects import ObjectsFact, check_objects
from holdfast.cli.checks.table import check_registry
from holdfast.cli.output.diagnosis import format_diagnosis
from holdfast.cli.output.problems import format_problems
from holdfast.control.features.alerts.evaluator import _spec_of
from holdfast.control.planning.diagnosis.context import DiagnosisContext, load_rules
from holdfast.control.planning.diagnosis.result import Diagnosis, HealthProblem
from holdfast.control.planning.diagnosis.rules import HealthRules
from holdfast.control.planning.overview.root_causes import CauseGraph, ProblemKey
from holdfast.control.planning.overview.survey import AFTERMATH_S
from holdfast.control.store.commands import Key
from tests.control.planning.statuses import condition, container
from tests.support.diagnosis import set_status
from tests.support.objects import pod
from tests.support.overview import CRASHING, HEALTHY, OverviewLab, set_pods, with_web
from tests.support.survey import NO_IMAGE, NODE, WEB, SurveyLab
from tests.support.world import World


@pytest.fixture
def rules() -> Iterator[HealthRules]:
    """The registry, to which a test may add rules about the cluster and about maintenance."""
    registry = load_rules()
    before = [*registry.cluster_rules], [*registry.maintenance]
    yield registry
    registry.cluster_rules, registry.maintenance = before


async def set_node(world: World, ready: str) -> None:
    def change(node: Node) -> None:
        node.status.conditions[0].status = ready

    await world.change("nodes", "n1", change, "status")


async def test_a_problem_keeps_its_key_until_its_pods_are_ready() -> None:
    lab = SurveyLab(world := await with_web(CRASHING))
    assert await lab.reasons() == {WEB: "ContainerExited"}
    assert lab.last.problems[0].step.command.startswith("holdfast logs web-")
    await set_pods(world, container(state={"waiting": {"reason": "ContainerCreating"}}))
    assert await lab.reasons() == {} and not lab.last.is_resolved(WEB)
    await set_pods(world, NO_IMAGE)
    assert await lab.reasons() == {WEB: "ImagePullFailed"}
    await set_pods(world, HEALTHY)
    assert await lab.reasons() == {} and lab.last.is_resolved(WEB)


async def test_a_cause_quotes_no_secret() -> None:
    world = await with_web(HEALTHY)
    metadata = {"name": "db", "namespace": "default"}
    await world.create("secrets", {"metadata": metadata, "stringData": {"A": "hush  one"}})
    manifest = pod("leaky", {"app": "leaky"}, nodeName="n1")
    manifest["spec"]["containers"][0].update(
        envFrom=[{"secretRef": {"name": "db"}}], env=[{"name": "TOKEN", "value": "hush-two"}]
    )
    await world.create("pods", manifest)
    waiting = {"reason": "CreateContainerError", "message": "hush  one hush-two --requirepass hush"}
    await set_status(world, "pods", "leaky", container(state={"waiting": waiting}))
    await (lab := SurveyLab(world, 400)).reasons()
    assert lab.last.problems[0].cause.endswith("[redacted] [redacted] --requirepass [redacted]")


async def test_a_pod_may_start_slowly_while_others_serve() -> None:
    lab = SurveyLab(world := await with_web(HEALTHY), 100)
    starting = container(started=True, state={"running": {}})
    await set_status(world, "pods", world.all("pods")[0].metadata.name, starting)
    assert await lab.reasons() == {}
    world.now += 300
    assert await lab.reasons() == {WEB: "ProbeNotPassed"}


async def test_a_new_leader_resolves_nothing() -> None:
    lab = SurveyLab(await with_web(HEALTHY), age_s=5)
    assert await lab.reasons() == {} and not lab.last.is_resolved(WEB)


async def test_a_dead_node_explains_its_pods_and_those_that_would_fit_it() -> None:
    world = await with_web({"phase": "Running"})
    unschedulable = condition("PodScheduled", "False", reason="Unschedulable", message="no room")
    for name, selector in (("fits", {}), ("picky", {"disk": "ssd"})):
        await world.create("pods", pod(name, nodeSelector=selector))
        await set_status(world, "pods", name, unschedulable)
    await set_node(world, "Unknown")
    lab = SurveyLab(world, 100)
    for namespace, reason in (("", "Unreachable"), ("default", "NodeNotReady")):
        assert await lab.reasons(namespace) == {NODE: reason, "pods/default/picky": "Unscheduled"}
        assert lab.last.problems[0].affected == ("deployment/web (default)", "pod/fits (default)")
        assert not lab.last.is_resolved(WEB)
    assert await lab.reasons("other") == {}


async def test_maintenance_is_no_problem_unless_its_pods_stay_down(rules: HealthRules) -> None:
    lab = SurveyLab(world := await with_web(NO_IMAGE))
    rules.maintenance.append(lambda _, name: name == "n1")
    await set_node(world, "Unknown")
    assert await lab.reasons() == await lab.reasons("default") == {}
    await set_node(world, "True")
    assert await lab.reasons() == {}
    world.now += AFTERMATH_S
    assert await lab.reasons() == {WEB: "ImagePullFailed"}


async def test_a_problem_without_an_object_is_for_administrators(rules: HealthRules) -> None:
    def rule(_context: DiagnosisContext) -> dict[str, Diagnosis]:
        (diagnosis := Diagnosis()).report("Hot", "it is hot", "open a window")
        return {"room": diagnosis}

    rules.cluster_rules.append(rule)
    lab = SurveyLab(world := await with_web(HEALTHY))
    assert await lab.reasons() == {"cluster//room": "Hot"}
    assert await lab.reasons("default") == {}
    reply = await OverviewLab(world).first("problems")
    assert [*format_problems(reply, "")] == ["cluster/room: it is hot", "  open a window"]


async def test_what_was_not_measured_is_neither_healthy_nor_resolved(rules: HealthRules) -> None:
    rules.cluster_rules.append(lambda _: {"room": Diagnosis(unmeasured="nobody is in it")})
    lab = SurveyLab(world := await with_web(HEALTHY))
    assert await lab.reasons() == {} and not lab.last.is_resolved("cluster//room")
    reply = await OverviewLab(world).first("problems")
    assert [*format_problems(reply, "")] == ["cluster/room: unknown: nobody is in it"]
    assert check_objects((), ObjectsFact((), reply.unknown))[0].status == "skipped"
    rules.cluster_rules.append(lambda _: {}["bug"])
    assert await lab.reasons() == {"cluster//health": "HealthUnknown"}


async def test_all_readers_show_every_problem_and_step(rules: HealthRules) -> None:
    def rule(_context: DiagnosisContext) -> dict[str, Diagnosis]:
        steps = [RecoveryStep("wipe it", ("wipe",), erases="the data"), repair_step("n1")]
        diagnosis = Diagnosis()
        for topic in "abcdefg":
            diagnosis.report("Hot", "it is hot", steps=steps, topic=topic)
        return {"room": diagnosis}

    rules.cluster_rules.append(rule)
    lab = SurveyLab(world := await with_web(HEALTHY))
    reply = await OverviewLab(world).first("problems")
    checked = check_objects(check_registry().covered, ObjectsFact(reply.problems))
    assert len(await lab.reasons()) == reply.total == len(checked) == 7
    alert = _spec_of(lab.last.problems[0])
    for text in (
        "\n".join([*format_problems(reply, "")][:3]),
        "\n".join(format_diagnosis("room", reply.problems[0].why)),
        checked[0].fix,
        alert.step + alert.command,
    ):
        assert re.search("(?s)as root on n1.*holdfast repair.*erases the data.*wipe", text)
    assert shlex.split(alert.command, comments=True) == ["holdfast", "repair"]


def test_problems_with_the_same_sentence_can_differ() -> None:
    first, second = HealthProblem("Hot", "it is odd"), HealthProblem("Cold", "it is odd")
    assert first != second and len({first, second}) == 2
    assert first == "it is odd" == second


def roots_of(unwell: dict[Key, Diagnosis]) -> dict[ProblemKey, list[ProblemKey]]:
    graph = CauseGraph(unwell, {})
    list(graph.build())
    return {key: root.effects for key, root in graph.roots.items()}


def test_one_of_two_problems_that_explain_each_other_remains() -> None:
    a, b = unwell = {Key("pods", "", name): Diagnosis() for name in "ab"}
    unwell[a].report("Broken", "it is broken", origins=(b,))
    unwell[b].report("Broken", "it is broken", origins=(a,))
    assert roots_of(unwell) == {ProblemKey(b): [ProblemKey(a)]}


def test_a_warning_does_not_hide_an_incident() -> None:
    (incident := Diagnosis()).report("RequestsFail", "requests fail")
    a, b = unwell = {Key("pods", "", name): Diagnosis(shared={1: incident}) for name in "ab"}
    unwell[b].report("Expiring", "it expires", topic="certificate")
    assert roots_of(unwell) == {ProblemKey(a): [ProblemKey(b)], ProblemKey(b, "certificate"): []}
