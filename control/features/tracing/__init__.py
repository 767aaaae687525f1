"""Traces of changes, from the API write to the packet rules, and their export by OTLP.

`tracker` notes plain timestamps as commits and reports arrive, `spans` turns them into a waterfall
when somebody asks, and `exporter` sends spans to a collector. Nothing here writes to the store.
"""
