"""The command that creates deleted built-in objects again."""
