"""Carries out Operations in this node's pods, at most once each.

`executor` acts, and keeps the records on disk. Whose turn it is, and whether it is
allowed, is decided on the leader, in `holdfast.control.features.operations`.
"""
