"""Holdfast, a container orchestrator.

Each subpackage is a folder at the root of the repository and is linked here. The public Python API
is the names that `docs/reference/python.md` shows.
"""
