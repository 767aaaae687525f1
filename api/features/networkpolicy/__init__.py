"""Decides from the objects alone what NetworkPolicies allow."""
