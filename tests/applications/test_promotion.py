"""A promotion takes the code of another environment, exactly, and nothing else of it."""

import json
import subprocess

import pytest

from holdfast.api.applications.v1.applications_pb2 import ResolvedImage
from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1.image_pulls_pb2 import PulledImage
from holdfast.applications.commands.app.promote_files import PromotedFiles
from holdfast.applications.commands.images import builds
from holdfast.applications.compose.description import (
    BuiltImage,
    DescribeOptions,
    SiteFlags,
    describe_project,
    describe_site,
)
from holdfast.applications.compose.promoted_images import ImageSubstitution
from holdfast.applications.model import build_arguments, descriptions, promoted_files, promotion
from holdfast.applications.model.records import ReleasePhase
from tests.applications.compose import compiling, corpus
from tests.support.releases import Shop, describe, services

ONE, TWO = (f"sha256:{digit * 64}" for digit in "12")
WEB = {"web": {"image": "app:1", "restart": "always", "pull_policy": "always"}}


def staged(description, **resolved):
    return descriptions.with_images(description, {"web": ResolvedImage(**resolved)})


def images_of(description):
    return {service.name: service.image for service in description.spec.services}


def pack(folder):
    return f"holdfast.internal/compose/{folder.name}:{folder.tag}"


async def test_the_digest_of_staging_runs_although_its_tag_has_moved():
    shop = await Shop.create()
    shop.world.images.known["app:1"] = PulledImage(digests=[TWO])
    await shop.deploy(WEB)
    await shop.finish()
    promoted = promotion.with_digests(
        describe(WEB), staged(describe(WEB), reference=f"app:1@{ONE}", digest=ONE)
    )
    await shop.deploy(promoted, exactImages=True)
    assert (await shop.finish()).phase == ReleasePhase.SUCCEEDED
    assert [pod.spec.containers[0].image for pod in shop.pods()] == [f"app:1@{ONE}"]
    again = await shop.deploy(promoted, exactImages=True)
    assert shop.status(again).phase == ReleasePhase.UNCHANGED


async def test_an_imported_image_that_was_replaced_since_is_refused():
    shop, web = await Shop.create(), {"web": WEB["web"] | {"pull_policy": "never"}}
    shop.world.images.known["app:1"] = PulledImage(id=TWO)
    promoted = staged(describe(web), reference="app:1", digest=ONE)
    status = shop.status(await shop.deploy(promoted, exactImages=True))
    assert status.phase == ReleasePhase.REFUSED and "has been replaced" in status.message


def test_without_a_file_the_code_changes_but_no_value_and_no_database():
    production = describe(services("app:1", color="red"))
    staging = services("app:2", db="db:2", color="blue", hosts=["staging.test"])
    del staging["task"]
    result, warnings = promotion.with_code(production, describe(staging))
    assert images_of(result) == {"db": "db:1", "task": "app:2", "web": "app:2", "worker": "app:2"}
    assert warnings == ["db keeps db:1, and does not get db:2"]
    assert descriptions.variables_of(result, "web") == {"COLOR": b"red"}
    assert descriptions.hosts_of(result, "web").hosts == ["shop.test"]


def test_a_value_that_only_staging_has_is_missing():
    described = {"web": {"image": "app:1", "environment": {"A": "$A", "B": "$B", "C": "${C:-c}"}}}
    staging = describe(described, {"A": "a", "C": "c"})
    assert promotion.missing_values(describe(described), staging) == ["A"]
    assert promotion.missing_values(describe(described, {"A": ""}), staging) == []


def test_folders_come_from_staging_whatever_the_clone_has(tmp_path):
    mounts = ["./large:/large:ro", "./small:/small:ro", "./uploads:/uploads:rw", "./a.key:/key:ro"]
    for place, files in {
        "staging": {"large/a": "x" * 200_000, "small/a": "1", "uploads/a": "1", "a.key": "1"},
        "clone": {"small/a": "2", "uploads/a": "2", "a.key": "2", "other/a": "2"},
    }.items():
        for name, text in files.items():
            (path := tmp_path / place / name).parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        compiling.write(tmp_path / place, {"web": {"volumes": mounts}})
    staging = compiling.project(tmp_path / "staging", DescribeOptions(pack=pack)).description
    options = DescribeOptions(pack=pack, promoted=staging)
    result = compiling.project(tmp_path / "clone", options).description
    assert result.spec == staging.spec
    assert len(promotion.stored_images(result.spec, staging.spec)) == 2
    files = descriptions.values_of(result, "web").files
    assert {key.rpartition("/")[2]: files[key] for key in files} == {"a": b"1", "a.key": b"2"}

    compiling.write(tmp_path / "clone", {"web": {"volumes": ["./other:/small:ro"]}})
    other = compiling.project(tmp_path / "clone", options).description
    assert [*descriptions.values_of(other, "web").files.values()] == [b"2"]


def test_a_service_that_staging_lacks_gets_the_image_of_the_same_build(tmp_path):
    built = {"web": BuiltImage("holdfast.internal/compose/p-web:1")}
    compiling.write(tmp_path, {"web": {"build": "."}})
    staging = compiling.project(tmp_path, DescribeOptions(builds=built)).description
    compiling.write(tmp_path, {"web": {"build": "."}, "task": {"build": "."}, "b": {"build": "b"}})
    found = builds.promoted(corpus.load(tmp_path), staging.spec, ())
    assert {name: each.image for name, each in found.items()} == dict.fromkeys(
        ("web", "task"), built["web"].image
    )


def settle(new, running, source=None, held=None, arguments=None, **choices):
    source = source or new
    sides = promotion.PromotionSides(source, "staging", running, "production")
    new = promotion.with_digests(new, source)
    return promotion.settled(new, sides, promotion.PromotionChoices(**choices), arguments, held)


def with_database(description, digest):
    return descriptions.with_images(description, {"db": ResolvedImage(digest=digest)})


def test_a_service_with_data_gets_another_version_only_on_request():
    running, new = describe(services("app:1")), describe(services("app:2", db="db:2"))
    with pytest.raises(ApiError, match=r"db has data.*--upgrade db, or --keep-image db"):
        settle(new, running)
    assert images_of(settle(new, running, upgraded=["db"])[0])["db"] == "db:2"
    kept = images_of(settle(new, running, kept=["db"])[0])
    assert (kept["db"], kept["web"]) == ("db:1", "app:2")
    with pytest.raises(ApiError, match='production runs no service "bd"'):
        settle(new, running, kept=["db"], upgraded=["bd"])
    assert images_of(promotion.with_code(running, new, ["db"])[0])["db"] == "db:2"


def test_a_service_with_data_keeps_its_digest_although_the_tag_has_moved_in_staging():
    described = describe(services("app:1", db="holdfast.internal/db:latest"))
    running, staging = with_database(described, ONE), with_database(described, TWO)
    result, warnings = settle(described, running, staging)
    assert descriptions.service_of(result.spec, "db").resolvedImage.digest == ONE
    assert "only with --upgrade db" in warnings[0]
    assert not promotion.stored_images(result.spec, staging.spec)


def test_a_stored_version_holds_a_database_back_and_stops_the_promotion_of_code():
    running, staging = describe(services("app:1")), describe(services("app:2", db="db:2"))
    _, warnings = settle(describe(services("app:2")), running, staging, {"db": ["DB_VERSION"]})
    assert "production stores its own DB_VERSION" in warnings[0]
    with pytest.raises(ApiError, match=r"stores its own TAG.*--keep-image web"):
        settle(running, running, staging, {"web": ["TAG"]})


def test_only_an_image_without_a_variable_of_the_destination_is_replaced():
    web = {"image": "app:${TAG:?}", "build": {"args": {"A": "${A:?set it} $${B:?}"}}}
    tree = {"services": {"web": web, "task": {"image": web["image"]}, "db": {"image": "db:$V"}}}
    substitution = ImageSubstitution({"web": "app:2", "db": "db:17"}, {"V"})
    assert substitution(tree)["services"] == {
        "web": {"image": "app:2", "build": {"args": {"A": "${A-} $${B:?}"}}},
        "task": {"image": "app:2"},
        "db": {"image": "db:$V"},
    }
    assert (substitution.held, substitution.replaced_variables) == ({"db": ["V"]}, {"TAG"})
    assert web["image"] == "app:${TAG:?}"


def built_site(image, **flags):
    site = describe_site(SiteFlags("web", image, "a.test", is_built=True), None)[0]
    return build_arguments.recorded(site, None, {image: build_arguments.digests_of({}, flags)})


@pytest.mark.parametrize(
    ("ours", "theirs"), [({"URL": "a"}, {"URL": "b"}), ({}, {"URL": "b"}), ({"URL": "a"}, {})]
)
def test_a_site_that_was_built_with_other_arguments_is_refused(ours, theirs):
    running, staging = (
        built_site("web:1", MODE="x", **ours),
        built_site("web:2", MODE="x", **theirs),
    )
    new = describe_site(SiteFlags("web", "web:2", is_built=True), running)[0]
    with pytest.raises(ApiError, match="has built web with another URL than production"):
        settle(new, running, staging)
    result, _ = settle(new, running, staging, accepted=["URL"])
    assert build_arguments.by_image(result) == build_arguments.by_image(staging)


def test_the_arguments_of_a_file_are_compared_once_they_are_expanded(tmp_path):
    def arguments(url, target="app", **flags):
        (tmp_path / ".env").write_text(f"URL={url}\nTARGET={target}")
        return builds.arguments_of(corpus.load(tmp_path), "web", flags)

    def built(image, given):
        options = DescribeOptions(builds=dict.fromkeys(("task", "web"), BuiltImage(image)))
        description = compiling.project(tmp_path, options).description
        return build_arguments.recorded(description, None, {image: given})

    web = {"image": "shop", "build": {"context": ".", "target": "$TARGET", "args": ["API=$URL"]}}
    compiling.write(tmp_path, {"web": web, "task": {"image": "shop"}})
    staging, running = built("web:2", arguments("a")), built("web:1", arguments("b"))
    settle(staging, running, arguments={"web": arguments("a")})
    for own, name in ((arguments("b"), "API"), (arguments("a", "debug"), "build.target")):
        with pytest.raises(ApiError, match=f"^staging has built web with another {name} than"):
            settle(staging, running, arguments={"web": own})
    with pytest.raises(ApiError, match="another API"):
        settle(staging, built("web:1", arguments("a", API="c")), arguments={"web": arguments("a")})
    with pytest.raises(ApiError, match="another API"):  # There is no file.
        settle(staging, running)


def test_a_file_that_git_does_not_track_comes_from_the_destination(tmp_path):
    def write(text):
        for name in ("token", "a.key", "site.conf"):
            (tmp_path / name).write_text(text)

    def promote(running):
        project = corpus.load(tmp_path)
        files = PromotedFiles(project, running, "production", warnings.append)
        offered = promoted_files.with_own_files(describe(WEB), running, files.stays)
        result = describe_project(project, files, DescribeOptions(pack=pack, promoted=offered))[0]
        return {
            k.rpartition("/")[2]: v for k, v in descriptions.values_of(result, "web").files.items()
        }

    web = {"image": "a", "secrets": ["token"], "volumes": ["./a.key:/k:ro", "./site.conf:/c:ro"]}
    tree = {"services": {"web": web}, "secrets": {"token": {"file": "token"}}}
    (tmp_path / "compose.yaml").write_text(json.dumps(tree))
    write("live")
    warnings, running = [], compiling.project(tmp_path, DescribeOptions(pack=pack)).description
    write("laptop")
    for words in (["init", "-q"], ["add", "site.conf"]):
        subprocess.run(["git", "-C", tmp_path, *words], check=True)
    assert promote(running) == {"token": b"live", "a.key": b"live", "site.conf": b"laptop"}
    assert len(warnings) == 2
    with pytest.raises(ApiError, match="Git does not track"):
        promote(None)
