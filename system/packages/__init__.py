"""Find and install the outside programs that Holdfast runs, and read its own package."""
