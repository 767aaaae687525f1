"""The commands `holdfast deploy`, `holdfast app` and `holdfast compose`.

Each package imports only those after it: `compose` and `app` have the commands, `releases` requests
and follows a release, `images` builds, and `projects` finds and reads what a command means.
"""
