"""The leader's work on the data of built-in volumes: snapshots, clones and moves."""
