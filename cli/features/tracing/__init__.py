"""The command that shows the trace of a change."""
