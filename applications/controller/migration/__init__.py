"""Format 13 turns each site and Compose project into an Application, and restarts no pod.

Earlier releases of Holdfast stored no description, only the objects and what each release changed
in them. The migration takes those changes back one by one, and reads a description from each state.

- `stored_plans` reads the old release Secrets, and `manifests` what was described of each object.
- `projects` and `sites` make a description and its objects from one state, with `services`,
  `mounts` and `networks`.
- `history` makes the releases, and `conversion` the writes for one application.
- `migrator` commits them, when the format begins and after the restore of an older backup.
  `leftovers` has the namespaces in which it must try again.
- `admission` refuses new releases until then, and old ones for good.
"""
