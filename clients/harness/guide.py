"""The examples of docs/use/testing.md. Each section is a project, and the first line of a code block names its file."""

import re

from . import install

PAGE = install.ROOT / "docs/use/testing.md"


def write_project(title, folder):
    """Writes a section's files into `folder`, and returns its shell commands."""
    sections = dict(section.split("\n", 1) for section in PAGE.read_text().split("\n## ")[1:])
    commands = []
    for language, text in re.findall(r"^```(\w+)\n(.*?)^```$", sections[title], re.M | re.S):
        if language == "sh":
            commands += text.replace("\\\n", "").splitlines()
        else:
            path = folder / re.match(r"(?:#|//|<!--) (\S+)(?: -->)?\n", text)[1]
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
    return commands
