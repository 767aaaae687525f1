"""The cache gives what the compiler gives for the whole description, and compiles what is new."""

import pytest

from holdfast.api.errors import ApiError
from holdfast.applications import compiler
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.compiler import CompileFacts, ExistingClaim
from holdfast.applications.compose.description import DescribeOptions, describe_project
from holdfast.applications.model import objects, overrides
from holdfast.applications.planner import compile_cache
from holdfast.applications.planner.compile_cache import CompileCache
from tests.applications.compose import corpus
from tests.support.releases import describe

FACTS = CompileFacts("default", rolls_back=True)
PLAIN = {name: {"image": name, "environment": {"COLOR": "red"}} for name in "abc"}


@pytest.fixture
def compiled(monkeypatch):
    """The services that have been compiled, in order."""
    names, compile_services = [], compiler.compile_services

    def record(compilation, services):
        names.extend(services)
        compile_services(compilation, services)

    monkeypatch.setattr(compiler, "compile_services", record)
    return names


def check(cache, description, facts=FACTS):
    whole, cached = (
        compiler.compile_application(description, facts),
        cache.compile(description, facts),
    )
    expected = [
        (key, (objects.tree_of(message), whole.services.get(key, "")))
        for key, message in whole.objects.items()
    ]
    assert [*cached.objects.items()] == expected
    assert (cached.warnings, cached.errors) == (whole.warnings, whole.errors)


@pytest.mark.parametrize("name", corpus.PROJECTS)
def test_a_project_compiles_in_parts_as_it_does_whole(name):
    try:
        project = corpus.load(corpus.ROOT / name)
        description, _ = describe_project(project, LocalFiles(), DescribeOptions())
    except ApiError:
        return
    cache, spec = CompileCache(), description.spec
    services = [each.name for each in spec.services]
    live = FACTS._replace(
        selected=services[-1:],
        claims={each.name: ExistingClaim("7Gi") for each in spec.volumes},
        secrets={f"{each}-env" for each in services},
        ports=dict.fromkeys(services, 81),
    )
    for facts in (FACTS, live, live._replace(copied_from="other", is_confined=True), FACTS):
        check(cache, description, facts)


@pytest.mark.parametrize(
    "changed",
    [
        {"b": {"deploy": {"update_config": {"monitor": "7s"}}}},
        {"b": {"network_mode": "service:a"}},
        {"b": {"volumes": ["data:/data"]}},
        {"b": {"hostname": "a"}},
        {"b": {"hostname": "shared"}},
        {"b": {"deploy": {"replicas": 0}}},
        {"b": {"environment": {"COLOR": "blue"}}},
        {"b": {"deploy": {"mode": "replicated-job"}}},
    ],
)
def test_a_service_follows_what_it_reads_of_another(changed):
    first = {"volumes": ["data:/data"], "hostname": "shared"}
    waiting = {"depends_on": {"b": {"condition": "service_started", "restart": True}}}
    before = PLAIN | {"a": PLAIN["a"] | first, "c": PLAIN["c"] | waiting}
    cache = CompileCache()
    check(cache, describe(before))
    check(cache, describe(before | {"b": before["b"] | changed["b"]}))


def test_parts_that_collide_get_the_error_of_the_whole():
    description = describe(PLAIN | {"a": PLAIN["a"] | {"x-holdfast": {"hosts": ["a.test"]}}})
    description.spec.services.add(name="a-http", image="other")
    assert "both become" in CompileCache().compile(description, FACTS).errors[0]
    check(CompileCache(), description)


def test_only_a_service_with_new_inputs_is_compiled(compiled):
    cache, description = CompileCache(), describe(PLAIN | {"d": {"image": "d"}})
    cache.compile(description, FACTS)
    cache.compile(description, FACTS._replace(secrets={"a-env"}, replicas={"a": 3}))
    assert compiled == ["a", "b", "c", "d"]
    with overrides.VariableEditor(description) as editor:
        editor.set("b", "COLOR", b"blue")
    cache.compile(description, FACTS)
    cache.compile(description, FACTS._replace(secrets={"d-env"}))
    assert compiled[4:] == ["b", "d"]


def test_a_reader_cannot_change_what_is_cached():
    cache, description = CompileCache(), describe(PLAIN)
    cache.compile(description, FACTS).objects["Deployment", "a"].tree.clear()
    check(cache, description)


@pytest.mark.parametrize(("limit", "value"), [("CACHE_BYTES_MAX", 5000), ("VERSIONS_MAX", 1)])
def test_results_beyond_a_limit_are_dropped(compiled, monkeypatch, limit, value):
    monkeypatch.setattr(compile_cache, limit, value)
    cache = CompileCache()
    for image in ("a:1", "a:2", "a:3", "a:1"):
        cache.compile(describe({"a": {"image": image}}), FACTS)
    assert compiled == ["a"] * 4
