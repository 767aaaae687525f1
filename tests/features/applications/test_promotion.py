"""A promotion takes the code of another environment, exactly, and nothing else of it."""

from holdfast.api.applications.v1.applications_pb2 import ResolvedImage
from holdfast.api.features.applications import descriptions, promotion, transitions
from holdfast.api.features.applications.records import ReleasePhase
from holdfast.api.features.compose.description import BuiltImage, DescribeOptions
from holdfast.api.rpc.v1.image_pulls_pb2 import PulledImage
from holdfast.cli.features.compose import builds
from tests.features.compose import compiling, corpus
from tests.support.releases import Shop, describe, services

ONE, TWO = (f"sha256:{digit * 64}" for digit in "12")
WEB = {"web": {"image": "app:1", "restart": "always", "pull_policy": "always"}}


def staged(description, **resolved):
    return transitions.with_images(description, {"web": ResolvedImage(**resolved)})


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
    mounts = ["./large:/large:ro", "./small:/small:ro", "./uploads:/uploads", "./a.key:/key:ro"]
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
