"""What a person does first with each program: create an account, log in and upload a file.

Each function returns the path from which the logged-in session can download the file again.
"""

from __future__ import annotations

import re

from tests.integration.stacks.teams import StackTeam
from tests.integration.stacks.visitors import StackBrowser

PASSWORD = "correct-horse-7-Battery"
MAIL = "ada@example.com"


def _first(pattern: str, page: str) -> str:
    match = re.search(pattern, page)
    assert match, f"no {pattern} in {page[-3000:]}"
    return match[1]


def wagtail(team: StackTeam, browser: StackBrowser, content: bytes) -> str:
    """Add a document as a superuser, whom a one-off command creates."""
    create = "python", "manage.py", "createsuperuser", "--no-input", "--username=ada"
    password = f"DJANGO_SUPERUSER_PASSWORD={PASSWORD}"
    team.holdfast("app", "run", "--", "env", password, *create, f"--email={MAIL}")
    home = browser.submit("/admin/login/", {"username": "ada", "password": PASSWORD})
    assert home.url.endswith("/admin/"), home.url
    return wagtail_document(browser, "first", content)


def wagtail_document(browser: StackBrowser, title: str, content: bytes) -> str:
    """Add a document in a session that is logged in."""
    files = {"file": (f"{title}.txt", content)}
    browser.submit("/admin/documents/add/", {"title": title}, files=files)
    newest = browser.visit("/admin/documents/?ordering=-created_at").text
    return _first(rf'"(/documents/\d+/{title}\.txt)"', newest)


def redmine(team: StackTeam, browser: StackBrowser, content: bytes) -> str:
    """Change the initial password, and add a file to a new private project."""
    browser.submit("/login", {"username": "admin", "password": "admin"})
    new = {"new_password": PASSWORD, "new_password_confirmation": PASSWORD}
    browser.submit("/my/password", {"password": "admin"} | new)
    project = {
        "project[name]": "Shop",
        "project[identifier]": "shop",
        "project[enabled_module_names][]": "files",
    }
    browser.submit("/projects/new", project, "/projects")
    files = {"attachments[1][file]": ("first.txt", content)}
    page = browser.submit("/projects/shop/files/new", {}, "/projects/shop/files", files=files)
    return "/attachments/download/" + _first(r'/attachments/(?:\w+/)?(\d+/first\.txt)"', page.text)


def wordpress(team: StackTeam, browser: StackBrowser, content: bytes) -> str:
    """Complete the installer, and add a file to the media library."""
    site = {"weblog_title": "Shop", "user_name": "ada", "admin_email": MAIL}
    passwords = {"admin_password": PASSWORD, "admin_password2": PASSWORD}
    browser.submit("/wp-admin/install.php", site | passwords, "/wp-admin/install.php?step=2")
    browser.submit("/wp-login.php", {"log": "ada", "pwd": PASSWORD})
    files = {"async-upload": ("first.txt", content)}
    browser.submit("/wp-admin/media-new.php", {"html-upload": "Upload"}, files=files)
    return browser.visit("/?rest_route=/wp/v2/media").json()[0]["source_url"]


def gitea(team: StackTeam, browser: StackBrowser, content: bytes) -> str:
    """Register, and commit a file to a new private repository."""
    account = {"user_name": "ada", "password": PASSWORD}
    with browser.another() as first_visit:
        first_visit.submit("/user/sign_up", account | {"email": MAIL, "retype": PASSWORD})
    browser.submit("/user/login", account)
    repository = {"repo_name": "shop", "private": "on", "auto_init": "on", "readme": "Default"}
    browser.submit("/repo/create", repository | {"uid": "1", "default_branch": "main"})
    form, files = "/ada/shop/_upload/main/", {"file": ("first.txt", content)}
    upload = browser.submit(form, {}, "/ada/shop/upload-file", files=files).json()
    browser.submit(form, {"files": upload["uuid"], "commit_choice": "direct"})
    return "/ada/shop/raw/branch/main/first.txt"
