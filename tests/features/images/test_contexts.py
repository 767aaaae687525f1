"""Which files stay out of a build. `tests/integration/deploys/test_builds.py` runs the builders."""

import tarfile

import pytest

from holdfast.api.errors import ApiError
from holdfast.cli.features.images import contexts, private_files
from holdfast.cli.features.images.ignore_files import IgnoreRules

KUBECONFIG = "apiVersion: v1\nkind: Config\nclusters: []\n"
PRIVATE = {
    ".env": "A=1",
    ".env.production": "# keys\nexport A=1",
    "ada.yaml": KUBECONFIG,
    "deploy/ada.kubeconfig": KUBECONFIG,
    "deploy/production.env": "A=1",
    "settings": "A: 1",  # The command has read it.
}
PUBLIC = {
    ".env.example": "A=",
    "Dockerfile": "",
    "app.yaml": "kind: Deployment",
    "kubeconfig.py": "clusters = []",
    "node_modules/a/.env": "A=1",
    "venv.env/bin/python": "A=1",
}


@pytest.fixture
def folder(tmp_path):
    for name, text in (PRIVATE | PUBLIC).items():
        (file := tmp_path / "web" / name).parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    return tmp_path / "web"


def examine(folder, dockerfile="COPY . .", builder="docker"):
    return contexts.examine(
        builder, folder, dockerfile, {"STAGE": "production"}, [folder / "settings"]
    )


@pytest.mark.parametrize(
    ("dockerfile", "copied"),
    [
        ("COPY . .", []),
        ("COPY * .\nCOPY .* .\nCOPY deploy/ .\nCOPY *.yaml .", []),
        ("# COPY .env .\nCOPY .env.example .env\nRUN rm .env", []),
        ("COPY --from=build .env .", []),
        ("COPY .env.$UNKNOWN .", []),
        ("copy --chown=1 a \\\n  ./.env /app/", [".env"]),
        ('ADD ["ada.yaml", "/"]', ["ada.yaml"]),
        ("COPY .env* ./", [".env", ".env.production"]),
        ("ARG STAGE=test\nCOPY .env.${STAGE} .env", [".env.production"]),
        ("RUN --mount=type=bind,source=.env,target=/e make", [".env"]),
    ],
)
def test_private_files_stay_out_unless_the_dockerfile_names_them(folder, dockerfile, copied):
    assert examine(folder, dockerfile).left_out == sorted(PRIVATE.keys() - copied)


@pytest.mark.parametrize(
    ("dockerfile", "expected"),
    [
        ("COPY src /src\nRUN --mount=type=cache,target=/c make", False),
        ("COPY . .", True),
        ("COPY dep* .", True),
        ("COPY $UNKNOWN .", True),
        ("COPY src .\nRUN --mount=target=/src make", True),
        ("FROM onbuild", True),
    ],
)
def test_whether_a_dockerfile_can_reach_a_file(dockerfile, expected):
    sources = private_files.named_sources(dockerfile, {})
    assert private_files.may_copy("deploy/production.env", sources) == expected


def test_each_builder_keeps_the_ignore_file_that_it_would_read(folder, tmp_path):
    (folder / ".dockerignore").write_text("deploy\n.env*\n!.env\n*.yaml")
    (folder / ".containerignore").write_text("*\n!deploy")
    assert examine(folder).left_out == ["settings"]
    examine(folder, builder="podman").write_ignore_file(tmp_path / "ignore")
    expected = ["*", "!deploy", "deploy/ada.kubeconfig", "deploy/production.env"]
    assert (tmp_path / "ignore").read_text().split() == expected


def test_the_archive_has_neither_private_nor_ignored_files(folder, tmp_path):
    (folder / "Dockerfile.dockerignore").write_text("*ignore\nvenv.env")
    assert examine(folder, folder / "Dockerfile").write_archive(tmp_path / "tar") == "Dockerfile"
    with tarfile.open(tmp_path / "tar") as archive:
        names = {member.name for member in archive if member.isfile()}
    assert names == PUBLIC.keys() - {"venv.env/bin/python"}


@pytest.mark.parametrize(
    ("text", "excluded", "included"),
    [
        ("a", "a/b/c", "b/a"),
        (" /a/./b/ ", "a/b", "a/bc"),
        ("*/temp*", "x/temporary/y", "temp"),
        ("temp?", "tempa", "temp"),
        ("**/*.go", "a.go", "a.gox"),
        ("a/**/z", "a/b/c/z", "b/z"),
        ("a/**", "a/b", "a"),
        ("**.log", "a/b.log", "a/log"),
        ("[^a-c]+", "d+", "b+"),
        ("\\*", "*", "a"),
        ("#a\nb", "b", "#a"),
        ("*.md\n!README*.md\nREADME-secret.md", "README-secret.md", "README.md"),
        ("*\n!src/app", "src/test", "src/app/main.py"),
    ],
)
def test_patterns(text, excluded, included):
    assert IgnoreRules(text).excludes(excluded) and not IgnoreRules(text).excludes(included)


def test_an_invalid_pattern_is_named():
    with pytest.raises(ApiError, match="z-a"):
        IgnoreRules("[z-a]")
