"""What the commands that make a release share: their flags, and following it to its end."""
