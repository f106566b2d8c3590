"""The pages that a new user follows work one after the other on one node, and the list of tested clients is current."""

import os
import re

import pytest

from harness import install, proc
from product import tested

pytestmark = pytest.mark.chronik_only
PAGES = ["README.md", "docs/use/schemas.md", "docs/use/http.md", "docs/operate/apply.md"]
BLOCK = re.compile(r"^```(\w+)\n(.*?)^```$", re.M | re.S)
# Blocks that build Chronik, start it, or need other clients.
SKIPPED = re.compile(r"cargo |chronik (start|dev)\b|kcat ")


def test_pages_work_one_after_the_other(servers):
    broker, home = servers.broker().with_registry().start(), servers.directory
    (home / "tools").mkdir()
    (home / "tools/chronik").symlink_to(install.chronik_binary())
    (home / "tools/curl").write_text(f'#!/bin/sh\nexec {install.apt("curl", "curl")} --fail --noproxy "*" "$@"\n')
    (home / "tools/curl").chmod(0o755)
    env = {"PATH": f"{home}/tools:{os.environ['PATH']}", "CHRONIK_BOOTSTRAP_SERVER": broker.bootstrap}
    for page in PAGES:
        for language, text in BLOCK.findall((install.ROOT / page).read_text()):
            if name := re.match(r"# (\S+\.\w+)\n", text):
                (home / name[1]).write_text(text)
            elif language == "sh" and not SKIPPED.search(text):
                commands = text.replace("localhost:8081", broker.registry.removeprefix("http://"))
                proc.run(["bash", "-e", "-o", "pipefail", "-c", commands], cwd=home, env=env)


def test_list_of_clients_is_current():
    path = install.ROOT / "docs/reference/clients.md"
    if os.environ.get("UPDATE_EXPECT"):
        path.write_text(tested.page())
    assert path.read_text() == tested.page(), "run this with UPDATE_EXPECT=1"
