"""Test the translation of kubectl's flag syntax (pflag) into the syntax that click parses."""

from __future__ import annotations

import click
import pytest

from holdfast.cli.input import pflag
from holdfast.cli.main import cli

# Maps a command line in kubectl's syntax to its translation for click.
LINES = {
    "get pods -n=default": "get pods --namespace=default",
    "get pods -ndefault -oyaml": "get pods --namespace=default --output=yaml",
    "get pods -o=jsonpath={.a=b}": "get pods --output=jsonpath={.a=b}",
    "-n=a get pods -A=true": "--namespace=a get pods -A",
    "get pods -A --all-namespaces=false": "get pods",
    "get pods -A=false -A": "get pods -A",
    "exec -it web -- ls -n=3 -A=false": "exec -i -t web -- ls -n=3 -A=false",
    "exec -itn=a web": "exec -i -t --namespace=a web",
    "exec -itc b web": "exec -i -t --container=b web",
    "delete --wait pod x": "delete --wait=true pod x",
    "delete pod x --wait=F --now=1": "delete pod x --wait=false --now",
    "delete pod x --wait false": "delete pod x --wait=false",
    "rollout status -w=false deploy/x": "rollout status --watch=false deploy/x",
    "get pods --selector -A -A": "get pods --selector=-A -A",
    "get pods -n": "get pods --namespace",
    "get pods -Q=1 --none=2": "get pods -Q=1 --none=2",
    "nothing -A=false": "nothing -A=false",
    "control --port=1 -n=3": "control --port=1 -n=3",
    "compose exec -T web tail -n 1": "compose exec -T web tail -n 1",
    "compose exec -T db pg_dump -T a -T b": "compose exec -T db pg_dump -T a -T b",
    "compose run -eA=1 web rails c -e test": "compose run --env=A=1 web rails c -e test",
    "app run -ashop ls -a --env x -- y": "app run --app=shop ls -a --env x -- y",
    "exec web -cb ls /": "exec web --container=b ls /",
    "operation run pod/a -na -- tail -n 1": "operation run pod/a --namespace=a -- tail -n 1",
}
AMBIGUOUS = (
    "exec web rm -i file",
    "exec web git checkout -- file",
    "run web --image=a tail -n 1",
    "debug web --image=a sh -c true",
    "operation run deployment/web tail -n 1",
    "operation run -l app=web tail -n 1",
    "create job a --image=a tail -n 1",
    "create cronjob a --image=a tail -n 1",
    "create deployment a --image=a tail -n 1",
)


@pytest.mark.parametrize("line", LINES)
def test_command_lines_are_normalized(line: str) -> None:
    assert pflag.normalize(cli, line.split()) == LINES[line].split()


@pytest.mark.parametrize("line", AMBIGUOUS)
def test_a_flag_that_may_be_the_programs_is_refused(line: str) -> None:
    with pytest.raises(click.UsageError, match='put "--" before'):
        pflag.normalize(cli, line.split())


def test_boolean_flag_accepts_only_true_or_false() -> None:
    with pytest.raises(click.UsageError, match='-A must be true or false, not "maybe"'):
        pflag.normalize(cli, ["get", "-A=maybe"])
