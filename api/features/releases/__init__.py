"""Releases, each of which changes all objects of an application, or none of them (I20).

A client compares an application's description with its live objects (`changes`, with the three-way
merge in `merge`), and stores the result as a numbered release (`records`, `publishing`). The leader
carries it out step by step, and takes it back if any part fails.

This package knows nothing about Compose: `api.features.compose` generates the descriptions.
"""
