"""The command `holdfast alerts`, which manages receivers and silences."""
