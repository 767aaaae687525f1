"""YAML output in Kubernetes' style: block collections, literal strings and minimal quoting.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from io import StringIO
from typing import Any

import yaml

from holdfast.api.codec.indentation import INDENTATION_BYTES_MAX
from holdfast.api.values import yaml_scalars

_STRING_TAG = "tag:yaml.org,2002:str"
_WIDTH = 2**31 - 1  # lines are never folded


def dump_yaml(tree: Any) -> str:
    """Return a tree as one YAML document that ends in a newline. Keys keep their order.

    What follows once `INDENTATION_BYTES_MAX` is used up is written in flow style.
    """
    text = StringIO()
    dumper: Any = _Dumper(text, allow_unicode=True, width=_WIDTH)
    dumper.open()
    dumper.emit(yaml.DocumentStartEvent())
    dumper.write(tree, 0)
    dumper.emit(yaml.DocumentEndEvent())
    dumper.close()
    return text.getvalue()


class _Dumper(yaml.CSafeDumper):
    """libyaml's emitter with Kubernetes' rules for plain scalars."""

    _indentation_bytes = 0

    def write(self, value: Any, depth: int) -> None:
        """Emit a value. `yaml.dump` would first build a node for every value in the document."""
        if isinstance(value, dict):
            is_flow = not self._may_indent(len(value), depth)
            self.emit(yaml.MappingStartEvent(None, None, implicit=True, flow_style=is_flow))
            for key, inner in value.items():
                self.write(key, depth + 1)
                self.write(inner, depth + 1)
            self.emit(yaml.MappingEndEvent())
        elif isinstance(value, list | tuple):
            is_flow = not self._may_indent(len(value), depth)
            self.emit(yaml.SequenceStartEvent(None, None, implicit=True, flow_style=is_flow))
            for inner in value:
                self.write(inner, depth + 1)
            self.emit(yaml.SequenceEndEvent())
        else:
            node: Any = self.represent_data(value)
            if node.style == "|" and not self._may_indent(node.value.count("\n"), depth):
                node.style = '"'
            implicit = node.tag == _plain_tag(node.value), node.tag == _STRING_TAG
            self.emit(yaml.ScalarEvent(None, node.tag, implicit, node.value, style=node.style))

    def _may_indent(self, lines: int, depth: int) -> bool:
        self._indentation_bytes += 2 * depth * lines
        return self._indentation_bytes <= INDENTATION_BYTES_MAX

    def ignore_aliases(self, _data: Any) -> bool:
        """Write repeated values in full instead of as aliases."""
        return True


def _plain_tag(text: str) -> str:
    """Return the tag that our parser, rather than PyYAML's, gives a scalar without quotes."""
    resolved = yaml_scalars.resolve(text)
    return _STRING_TAG if isinstance(resolved, str) else _TAGS[type(resolved)]


_TAGS = {
    bool: "tag:yaml.org,2002:bool",
    int: "tag:yaml.org,2002:int",
    float: "tag:yaml.org,2002:float",
    type(None): "tag:yaml.org,2002:null",
}


def _represent_string(dumper: _Dumper, value: str) -> yaml.ScalarNode:
    style = "|" if "\n" in value else '"' if yaml_scalars.needs_quotes(value) else None
    return dumper.represent_scalar(_STRING_TAG, value, style=style)


_Dumper.add_representer(str, _represent_string)
