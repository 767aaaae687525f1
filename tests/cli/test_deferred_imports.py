"""What the `holdfast` command defers behaves as if it had been imported at once."""

from __future__ import annotations

import subprocess
import sys
import textwrap

PRELUDE = """
import sys
__package__ = "holdfast.cli"
import holdfast.cli.deferred_imports
holdfast.cli.deferred_imports.install()
"""


def run(script: str) -> None:
    """Run statements as the top level of one of the command's modules."""
    subprocess.run([sys.executable, "-c", PRELUDE + textwrap.dedent(script)], check=True)


def test_a_module_is_loaded_at_its_first_use_or_before_a_command_changes_the_machine() -> None:
    run("""
        import tarfile, yaml
        from holdfast.api.values import quantity as amounts, times
        assert not {"tarfile", "yaml", "holdfast.api.values.quantity"} & sys.modules.keys()
        assert yaml.safe_load("[1]") == [1] and yaml is sys.modules["yaml"]
        assert not hasattr(sys.modules["holdfast.api"], "times")

        from holdfast.cli.main import cli
        cli.get_command(cli.make_context("holdfast", ["down"]), "down")
        assert amounts is sys.modules["holdfast.api.values.quantity"]
        assert tarfile is sys.modules["tarfile"]
        import wave
        assert wave is sys.modules["wave"]
    """)


def test_patterns_and_data_classes_work_as_usual() -> None:
    run("""
        import dataclasses, re
        WORD = re.compile("[a-z]+", re.I)
        assert re.sub(WORD, "-", "1Ab2") == WORD.sub("-", "1Ab2") == "1-2"

        def is_valid(pattern):
            try:
                return bool(re.compile(pattern))
            except re.error:
                return False
        assert not is_valid("(")

        @dataclasses.dataclass(frozen=True, slots=True, order=True)
        class Port:
            name: str
            method: str = "GET"
        port = dataclasses.replace(Port("web"), method="PUT")
        assert repr(port) == "Port(name='web', method='PUT')"
        assert {port} == {Port("web", "PUT")} and Port("web") < port
        try:
            port.name = ""
        except dataclasses.FrozenInstanceError:
            port = None
        assert port is None
    """)


def test_every_command_of_the_client_loads_with_all_that_it_has_deferred() -> None:
    run("""
        from holdfast.cli import client_only, deferred_imports
        from holdfast.cli.main import all_commands, cli
        context = cli.make_context("holdfast", ["get"])
        for name in sorted(all_commands().keys() - client_only.LEFT_OUT_COMMANDS):
            command = cli.get_command(context, name)
            command.get_help(context)
        deferred_imports.load_all()
    """)
