"""Test what a named environment makes of a project, and which target the flags select."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from holdfast.api.errors import ApiError
from holdfast.applications.commands.images import builds
from holdfast.applications.commands.projects import sources, targets
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.commands.projects.sources import DeployedForms
from holdfast.applications.compose import environments, loader
from holdfast.applications.compose.promoted_images import ImageSubstitution
from holdfast.cli.main import cli
from holdfast.cli.session import ClusterTarget
from tests.applications.compose import corpus

FILE = """
name: shop
services:
  web:
    image: web:${TAG:-1}
    ports: [8000]
    environment: {MODE: plain, COLOR: red}
    x-holdfast: {hosts: shop.test, redirects: www.shop.test, issuer: none}
  worker: {image: "web:${TAG:-1}"}
  mail: {image: mail, profiles: [mail]}
x-holdfast:
  environments:
    staging:
      namespace: shop-staging
      profiles: [mail]
      services:
        web:
          ports: !reset []
          environment: {MODE: debug}
          volumes: ["./fixtures:/fixtures:ro"]
          x-holdfast: {hosts: staging.test}
        worker: !reset null
    production:
      namespace: shop
      context: far
      services:
        web: {deploy: {replicas: 3}, environment: {KEY: "${KEY:?}"}}
    review: {namespace: "shop-${PULL}"}
"""


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "compose.yaml").write_text(FILE)
    monkeypatch.chdir(tmp_path)
    return tmp_path


def resolve(folder: Path, to: str = "", name: str = "", **flags: str) -> tuple[str | None, ...]:
    cluster = ClusterTarget(None, flags.get("context"), flags.get("namespace"))
    options = loader.LoadOptions(str(folder), {"PULL": "7"}, target=to)
    chosen = targets.resolve(cluster, options, name)
    return chosen.cluster.namespace_flag, chosen.cluster.context, chosen.name


def test_an_environment_is_an_override_whose_hosts_replace(folder: Path) -> None:
    (folder / "compose.override.yaml").write_text("services: {web: {image: debug}}")
    (folder / ".env").write_text("COMPOSE_PROFILES=mail\nKEY=k")
    staging, production = (corpus.load(folder, target=to) for to in ("staging", "production"))
    web = staging.services["web"]
    assert staging.select() == ["mail", "web"] and "x-holdfast" not in staging.model
    assert web["x-holdfast"] == {"hosts": ["staging.test"], "issuer": "none"}
    assert web["environment"] == {"MODE": "debug", "COLOR": "red"} and "ports" not in web
    assert (web["image"], web["volumes"][0]["source"]) == ("web:1", f"{folder}/fixtures")
    assert production.select() == ["web", "worker"] and production.replicas("web") == 3
    assert production.services["web"]["x-holdfast"]["redirects"] == ["www.shop.test"]


def test_only_the_selected_environment_needs_its_variables(folder: Path) -> None:
    corpus.load(folder, target="staging")
    with pytest.raises(ApiError, match=r"environments.production: services.web.environment.KEY: "):
        corpus.load(folder, target="production")
    assert resolve(folder, "production") == ("shop", "far", "shop")


def test_given_images_need_no_variable_of_a_tag_or_a_build(tmp_path: Path) -> None:
    (tmp_path / "compose.yaml").write_text(
        """
        services:
          web: {image: "web:${TAG:?}"}
          task: {image: "web:${TAG:?}"}
          built: {build: {args: {COMMIT: "${COMMIT:?}"}}}
          db: {image: "db:1"}
        """
    )
    substitution = ImageSubstitution({"web": "web:7", "built": "p-built"}, ())
    project = corpus.load(tmp_path, rewrite=substitution)
    images = {name: service.get("image") for name, service in project.services.items()}
    assert images == {"web": "web:7", "task": "web:7", "built": None, "db": "db:1"}


def test_differences_between_two_environments(folder: Path) -> None:
    outline = loader.outline(loader.LoadOptions(str(folder), {}), LocalFiles(), print)
    assert outline is not None
    both = outline.environments, "staging", "production"
    assert environments.differing(*both, "deploy") == {"web"}
    assert environments.differing(*both, "image") == set()


def test_flags_may_repeat_an_environment_or_replace_it(folder: Path) -> None:
    assert resolve(folder, "staging", context="near") == ("shop-staging", "near", "shop")
    assert resolve(folder, "production", "blog", namespace="shop") == ("shop", "far", "blog")
    assert resolve(folder, "review") == ("shop-7", None, "shop")
    assert resolve(folder, namespace="other") == ("other", None, "")
    assert resolve(folder, name="blog") == (None, None, "blog")
    (folder / "compose.yaml").write_text("{")
    assert resolve(folder) == (None, None, "")


CHOOSE = "give --to staging, --to production or --to review"


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("deploy", CHOOSE),
        ("deploy -f compose.yaml -n shop", CHOOSE),
        ("compose up -n shop", CHOOSE),
        ("compose -p other up", CHOOSE),
        ("compose down", CHOOSE),
        ("app releases", CHOOSE),
        ("app promote --from staging", CHOOSE),
        ("deploy --to stage", 'no environment "stage", only staging, production, review'),
        ("deploy --to=", "must not be empty"),
        ("deploy --to review", 'namespace: the variable "PULL" is not set'),
        ("deploy . --to staging", "takes no folder"),
        ("deploy --to staging --replicas 2", "--replicas is for a folder"),
        ("-n shop deploy --to staging", 'in the namespace "shop-staging": remove -n shop'),
        ("compose --to production up --context near", 'context "far": remove --context near'),
        ("app releases --to production --server https://a.test", "remove --server"),
        ("app promote --from staging --to staging", "different environments"),
        ("app promote --from staging -n shop", "name the destination with --to"),
        ("app promote --from staging --to production --token a", "--token cannot be used"),
        ("deploy --to staging --no-build --no-cache", "--no-build and --no-cache"),
        ("deploy --to staging --build-arg NOT_SET_HERE", "is not set in the shell"),
        ("deploy . --profile mail", "--profile is for a Compose file"),
    ],
)
def test_an_unclear_command_is_refused_before_it_connects(
    folder: Path, words: str, message: str
) -> None:
    result = CliRunner().invoke(cli, words.split(), env={"KUBECONFIG": str(folder / "absent")})
    assert result.exit_code and message in result.stderr, result.output


@pytest.mark.parametrize(
    ("extension", "message"),
    [
        ("{enviroments: {}}", 'did you mean "environments"'),
        ("{environments: [a]}", "must be a mapping by name"),
        ("{environments: {a: null}}", "environments.a: must be a mapping"),
        ("{environments: {a: {}}}", "environments.a: needs the key namespace"),
        ("{environments: {a: {namespace: A}}}", 'a.namespace: "A" is not a name'),
        ("{environments: {a: {namespace: [n]}}}", "a.namespace: must be text"),
        ("{environments: {a: {namespace: n, hosts: a.test}}}", "a.hosts: an environment has no"),
        ("{environments: {a: {namespace: n, profiles: p}}}", "a.profiles: must be a list"),
        ("{environments: {a: {namespace: n}, b: {namespace: n}}}", "b has it too"),
    ],
)
def test_a_mistake_names_its_key(tmp_path: Path, extension: str, message: str) -> None:
    (tmp_path / "compose.yaml").write_text(f"x-holdfast: {extension}")
    with pytest.raises(ApiError, match=message):
        resolve(tmp_path, "a")


@pytest.mark.parametrize(
    ("deployed", "has_dockerfile", "is_project"),
    [
        (DeployedForms(), False, True),
        (DeployedForms(has_project=True), True, True),
        (DeployedForms(has_site=True), True, False),
        (DeployedForms(has_site=True, has_project=True), True, True),
        (DeployedForms(site_runs=True, has_site=True, has_project=True), True, False),
    ],
)
def test_a_bare_deploy_repeats_what_was_deployed(
    deployed: DeployedForms, has_dockerfile: bool, is_project: bool
) -> None:
    assert sources.means_project(deployed, "c.yaml", has_dockerfile=has_dockerfile) is is_project


def test_a_first_bare_deploy_asks_between_the_two_files() -> None:
    with pytest.raises(ApiError, match=r"`holdfast deploy \.`.*`holdfast deploy -f c.yaml`"):
        sources.means_project(DeployedForms(), "c.yaml", has_dockerfile=True)


def test_the_flags_of_a_build_win_and_stay_out_of_its_arguments(tmp_path: Path) -> None:
    (tmp_path / "compose.yaml").write_text("services: {web: {build: {args: {A: a, B: b}}}}")
    request = builds.request_of(
        "buildah", corpus.load(tmp_path), "web", "", build_args={"B": "c"}, no_cache=True
    )
    assert request.flags == ["--no-cache", "--build-arg=A", "--build-arg=B"]
    assert request.environment == {"A": "a", "B": "c"}
