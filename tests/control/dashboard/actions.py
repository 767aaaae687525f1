"""Run the dashboard's actions, and read what they stored or rejected."""

from __future__ import annotations


async def act(page, verb, **fields):
    """Run an action, and return its last reply, if any."""
    return [None, *await page.results(action={"verb": verb, **fields})][-1]


async def rejected(page, verb, **fields):
    """Return the messages of a rejected action by their fields."""
    error = (await page.reply(await page.send(action={"verb": verb, **fields})))["error"]
    assert "causes" in error, error
    return {cause["field"]: cause["message"] for cause in error["causes"]}


async def stored(page, resource, namespace, name):
    target = {"resource": resource, "namespace": namespace, "name": name}
    return (await page.reply(await page.send(object=target)))["data"]["object"]
