"""The commands that show the change history."""
