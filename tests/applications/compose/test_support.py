"""Each key of the Compose schema is honored, known to be harmless, or refused with advice."""

import inspect

import pytest

from holdfast.api.errors import ApiError
from holdfast.applications.compose import schema, support
from holdfast.applications.compose.reading import DescribeOptions, ProjectReading
from tests.applications.compose import compiling

CONSUMED = {("include",), ("version",), ("services", "a", "extends"), ("services", "a", "env_file")}
"""The keys that the loader replaces by what they stand for."""


def samples(parser, path=()):
    """Yield a tree for each key below a parser of the schema, with only that key."""
    inner = inspect.getclosurevars(parser).nonlocals
    if "fields" in inner:
        for key, below in inner["fields"].items():
            if (*path, key) not in CONSUMED:
                yield from ({key: tree} for tree in samples(below, (*path, key)))
    elif "listed_as" in inner:
        yield from ({"a": tree} for tree in samples(inner["item"], (*path, "a")))
    elif below := inner.get("item") or inner.get("struct") or inner.get("parser"):
        yield from samples(below, path)
    else:
        yield {} if path[-1] == "ports" else {"a": "b"}


def errors_in(model):
    reading = ProjectReading(None, None, DescribeOptions())
    support.report_ignored_keys(reading, model)
    return reading.errors


def test_the_tables_cover_the_schema():
    models = [*samples(inspect.getclosurevars(schema.canonical).globals["_DOCUMENT"])]
    assert len(models) > 200
    errors = [error for model in models for error in errors_in(model)]
    assert [error for error in errors if support.UNLISTED in error] == []


def test_a_key_that_no_table_lists_is_refused():
    assert errors_in({"services": {"a": {"new": 1}}}) == [f"services.a.new: {support.UNLISTED}"]


def test_a_fixed_address_is_refused_but_not_its_subnet(tmp_path):
    networks = {"lan": {"ipam": {"config": [{"subnet": "192.0.2.0/24"}]}}}
    compiling.write(tmp_path, {"web": {"networks": ["lan"]}}, networks=networks)
    assert "ipam.config: ignored" in compiling.project(tmp_path).warnings[0]
    fixed = {"networks": {"lan": {"ipv4_address": "192.0.2.2"}}}
    with pytest.raises(ApiError, match=r"lan\.ipv4_address: .* use the service's name"):
        compiling.project(compiling.write(tmp_path, {"web": fixed}, networks=networks))


def test_an_empty_name_stands_for_the_default(tmp_path):
    unnamed = {"volumes": {"data": {"name": ""}}, "networks": {"default": {"name": ""}}}
    compiling.write(tmp_path, {"web": {"volumes": ["data:/data"]}}, **unnamed)
    spec = compiling.project(tmp_path).description.spec
    assert (spec.volumes[0].name, spec.networks[0].sharedName) == ("p-data", "p_default")
