"""A builder's messages appear only if it fails, or if they were asked for."""

import pytest

from holdfast.cli.features.images import builders

SCRIPT = "echo STEP 1; echo warning >&2; exit $0"


async def test_a_builder_that_succeeds_prints_nothing(capfd):
    await builders.run(["sh", "-c", SCRIPT, "0"])
    assert capfd.readouterr() == ("", "")


async def test_a_failure_has_the_messages_in_order():
    with pytest.raises(builders.BuilderError, match="exit code 3") as raised:
        await builders.run(["sh", "-c", SCRIPT, "3"])
    assert raised.value.output == "STEP 1\nwarning\n"


async def test_messages_that_were_shown_are_not_repeated(capfd):
    with pytest.raises(builders.BuilderError) as raised:
        await builders.run(["sh", "-c", SCRIPT, "3"], shows_output=True)
    assert (capfd.readouterr().err, raised.value.output) == ("STEP 1\nwarning\n", "")
