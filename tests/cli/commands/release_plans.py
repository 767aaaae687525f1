"""Read the plan that a command which starts a release prints."""


def changes_nothing(output: str) -> bool:
    """Return whether the cluster has found no object to write, and so has made no release."""
    return output.startswith("Plan:\n  Unchanged: ")


def planned(output: str) -> dict[str, str]:
    """Return what the plan says about each service, which is "" for one that is unchanged."""
    rows: dict[str, str] = {}
    for line in output.splitlines():
        if line.startswith("  Unchanged: "):
            rows |= dict.fromkeys(line.removeprefix("  Unchanged: ").split(", "), "")
        elif line.startswith("  ") and not line[2].isupper():
            name, text = line.split(maxsplit=1)
            rows[name] = text
    return rows
