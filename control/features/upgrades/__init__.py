"""Upgrades that the cluster performs itself: their packages, their steps and their health."""
