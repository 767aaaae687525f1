"""The commands of `holdfast compose`, which the table in `compose` imports on demand.

Each module has only flags and output, and imports slow modules where it needs them.
"""
