"""Data structures that stay small in a process that runs for months."""
