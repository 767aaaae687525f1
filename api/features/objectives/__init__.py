"""The kind ServiceLevelObjective."""
