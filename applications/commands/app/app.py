"""`holdfast app`: everything that a team does with an application after `deploy`."""

from __future__ import annotations

import click

from holdfast.cli.extensions import CommandTable
from holdfast.cli.lazy_group import LazyGroup

SUBCOMMANDS: CommandTable = {
    "copy": (
        "copy_command",
        "Copy the application with its data into NAMESPACE, for example for staging.",
    ),
    "cp": (
        "containers:copy_files",
        "Copy a file or a directory out of a service or into it, as in"
        " `app cp web:/app/media media`.",
    ),
    "exec": (
        "containers:execute",
        "Run a command, or a shell, in a running container of SERVICE, and exit with its"
        " exit code.",
    ),
    "forward": (
        "containers:forward",
        "Forward ports of this machine to SERVICE until you press Ctrl-C, as in `app forward db`.",
    ),
    "host": ("hosts:host_command", "List, add and remove the host names of an application."),
    "list": ("listing:list_applications", "List the applications, with their releases and hosts."),
    "logs": ("logs", "Print the logs of the services in order of time."),
    "maintenance": (
        "maintenance",
        "Answer visitors with a maintenance page, while the services keep running.",
    ),
    "move-ports": (
        "ports:move_ports",
        "Move the published ports of SERVICE to another machine, which changes their address.",
    ),
    "promote": (
        "promote:promote",
        "Release the very images that run in one environment in another, without a build.",
    ),
    "releases": (
        "releases:list_releases",
        "List the last releases, with their commits and authors, and those that wait.",
    ),
    "remove": (
        "remove:remove",
        "Delete the application, with its releases, certificates and images, but not its data.",
    ),
    "replicate": ("replicate", "Make the application survive the loss of any one machine."),
    "restart": (
        "lifecycle:restart",
        "Restart the services, or all that run, and wait until they are ready.",
    ),
    "run": (
        "tasks:run",
        "Run a command, or a shell, in a new pod with the same image, variables and volumes.",
    ),
    "run-task": (
        "tasks:run_task",
        "Run the scheduled task SERVICE now, and print the end of its log.",
    ),
    "scale": (
        "lifecycle:scale",
        "Set the number of pods of services, as in `app scale web=3 worker=2`.",
    ),
    "set": (
        "variables:set_variables",
        "Store variables in the cluster, and release the application with them.",
    ),
    "start": (
        "lifecycle:start",
        "Start the stopped services, or all, with the pods that they had and what they depend on.",
    ),
    "status": (
        "status",
        "Show what runs where, what is wrong, and what the loss of each machine would do.",
    ),
    "stop": ("lifecycle:stop", "Stop the services, or all, until `app start`."),
    "undo": (
        "undo:undo",
        "Return to the images and configuration of the previous release, or of NUMBER.",
    ),
    "unset": (
        "variables:unset_variables",
        "Remove variables, and release the application without them.",
    ),
    "variables": (
        "variables:list_variables",
        "List the variables of a service, or print the value of KEY.",
    ),
    "wait": (
        "wait:wait",
        "Wait until a release has ended, and exit with 1 unless it has succeeded.",
    ),
}


@click.group("app", cls=LazyGroup, package=f"{__package__}", table=SUBCOMMANDS, suggests_names=True)
def command() -> None:
    """Manage an application that `deploy` or `compose up` has made.

    Later deploys keep what you change here. A change of variables or hosts is a release, which is
    rolled back if it fails.
    """
