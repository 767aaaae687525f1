"""Runs the servers of the pool on this node, and operates the pool from its monitors."""
