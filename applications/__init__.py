"""Applications: Compose projects and sites, from their files to their releases.

Each layer imports only those below it, which `.importlinter` enforces:

- `commands` is what `holdfast` runs, and `controller` what a control node runs.
- `operations` reads and changes a deployed application through the API.
- `planner` decides what a release changes, and in which steps. Only a control node runs it.
- `compiler` turns a description into objects.
- `compose` turns files and flags into a description. Only the top layer imports it.
- `model` has the description, the records of releases, and the names of objects.
"""
