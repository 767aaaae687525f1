"""`holdfast top`, and its tables of present and past usage."""
