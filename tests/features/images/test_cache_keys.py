"""A changed build argument changes the Dockerfile where Buildah's cache would miss the change."""

from holdfast.cli.features.images.cache_keys import with_cache_keys

DOCKERFILE = "FROM a\nRUN slow\nARG TOKEN\nRUN get $TOKEN\narg V=0\nENV A=1 \\\n  V=${V}\n"


def test_only_an_argument_in_the_images_settings_gets_a_key_and_as_late_as_possible():
    one, two = (with_cache_keys(DOCKERFILE, {"V": value, "TOKEN": "t"}) for value in "12")
    assert one != two and one == with_cache_keys(DOCKERFILE, {"V": "1", "TOKEN": "other"})
    lines = one.splitlines()
    assert lines.pop(4).startswith("ARG HOLDFAST_") and lines == DOCKERFILE.splitlines()
    assert with_cache_keys(DOCKERFILE, {"TOKEN": "t"}) == DOCKERFILE
