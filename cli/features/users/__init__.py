"""Adds, lists and removes people and CI jobs."""
