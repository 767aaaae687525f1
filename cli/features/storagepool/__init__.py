"""The commands that manage the pool of replicated volumes."""
