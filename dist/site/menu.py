"""A hook for MkDocs that takes the site's menu from the index pages, so that there is only one list to maintain."""

import os
import re

from mkdocs.exceptions import PluginError


def links(page, text):
    """Returns the pages to which text, a part of page, links."""
    found = re.findall(r"\]\(([^)#]+\.md)\)", text)
    return [os.path.normpath(os.path.join(os.path.dirname(page), link)) for link in found]


def on_files(files, config):
    """Makes a tab of each section of docs/README.md. The guide's has the pages that its own index lists."""

    def read(page):
        with open(os.path.join(config["docs_dir"], page), encoding="utf-8") as file:
            return file.read()

    index, guide = "docs/README.md", "docs/guide/README.md"
    tabs = {"Home": ["README.md", index]}
    for section in read(index).split("\n## ")[1:]:
        tabs[section.splitlines()[0]] = links(index, section)
    tabs["Guide"] += [page for page in links(guide, read(guide)) if page.startswith("docs/guide/")]

    listed = {page for pages in tabs.values() for page in pages}
    missing = [file.src_uri for file in files.documentation_pages() if file.src_uri not in listed]
    if missing:
        raise PluginError(f"neither {index} nor {guide} lists {', '.join(missing)}")
    config["nav"] = [{title: pages} for title, pages in tabs.items()]
    return files
