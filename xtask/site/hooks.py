"""Makes a site of pages that are written to be read in the repository.

The navigation is the headings and lists of docs/README.md. The pages at the repository's root join the site under
project/. A link to any other file outside docs/ leads to `source_url`, or becomes plain text if that is not set.
"""

import posixpath
import re
from pathlib import Path

from mkdocs.structure.files import File

ROOT = Path(__file__).parents[2]
ROOT_PAGES = {page.name: f"project/{page.name.lower()}" for page in ROOT.glob("*.md")}
FENCE_OR_LINK = re.compile(r"^ *```.*?^ *```|\[([^\[\]]*)\]\(([^):#\s]+)(#[^)]*)?\)", re.DOTALL | re.MULTILINE)


def resolve(page, link):
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), link))


def site_path(path):
    """Returns where a file of the repository is in the site, or None."""
    return path.removeprefix("docs/") if path.startswith("docs/") else ROOT_PAGES.get(path)


def navigation(index, title):
    """Returns the index page, and the pages that it lists under its headings. A listed index is expanded in place."""
    sections = [[{title: site_path(index)}]]
    for line in (ROOT / index).read_text(encoding="utf-8").splitlines():
        if heading := re.match(r"#(#+) (.*)", line):
            sections[len(heading[1]):] = [[]]
            sections[-2].append({heading[2]: sections[-1]})
        elif entry := re.match(r"- \[(.*?)\]\((.*?)\)", line):
            page = resolve(index, entry[2])
            sections[-1] += navigation(page, entry[1]) if page.endswith("/README.md") else [{entry[1]: site_path(page)}]
    return sections[0]


def on_config(config):
    config.nav = navigation("docs/README.md", "Home")


def on_files(files, config):
    for name, path in ROOT_PAGES.items():
        files.append(File.generated(config, path, abs_src_path=str(ROOT / name)))


def on_page_markdown(markdown, page, config, **_):
    source = Path(page.file.abs_src_path).relative_to(ROOT).as_posix()
    if source.startswith("docs/design/"):
        page.meta["search"] = {"boost": 0.01}  # Below the pages for users.

    def relink(match):
        text, link, anchor = match.groups("")
        if not link:
            return match[0]
        target = resolve(source, link)
        if path := site_path(target):
            return f"[{text}]({posixpath.relpath(path, posixpath.dirname(page.file.src_uri) or '.')}{anchor})"
        url = config.extra["source_url"]
        return f"[{text}]({url}/{target}{anchor})" if url else text

    return FENCE_OR_LINK.sub(relink, markdown)
