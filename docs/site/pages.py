"""Hooks for MkDocs that make a site of the README, and of all that its links lead to.

Each page keeps its path in the repository, so the same links work in both places.
A source file or a folder gets a page of its own, because the site can't link to a hosted repository.
"""

import collections
import logging
import posixpath
import re
import subprocess
from pathlib import Path

from markdown_it import MarkdownIt
from mkdocs.structure.files import File, Files, InclusionLevel
from pygments.lexers import find_lexer_class_for_filename

REPOSITORY = Path(__file__).resolve().parents[2]
INDEX = "docs/README.md"
COPIED = (".css", ".ipynb", ".jpg", ".json", ".png", ".svg")
UNSEARCHED = "search: {exclude: true}"

CODE_OR_LINK = re.compile(r"(?P<ticks>`+).*?(?P=ticks)|\]\((?P<target>[^)\s#:]+)(?=[)#])", re.DOTALL)
CODE_OR_GUIDE = re.compile(r"<(a|code)\b.*?</\1>|docs/(?P<guide>[\w/-]+)\.md", re.DOTALL)
BLOCK = re.compile(r"<(h\d|ul|ol|li|table|td|pre)[ >]")

log = logging.getLogger("mkdocs.hooks.pages")


def on_config(config):
    """Makes the index's headings the sections of the navigation, and the links of its lists their pages."""
    config.nav = [{"Home": [{"Overview": "README.md"}, INDEX]}]
    open_sections = [config.nav]
    for line in (REPOSITORY / INDEX).read_text().splitlines():
        if heading := re.fullmatch(r"#(#+) (.+)", line):
            del open_sections[len(heading[1]) :]
            section = []
            open_sections[-1].append({heading[2]: section})
            open_sections.append(section)
        elif link := re.match(r"\* \[.+?\]\(([^#)]+)\)", line):
            open_sections[-1].append(resolve(link[1], INDEX))

    config.nav = [section for section in config.nav if any(section.values())]  # the glossary lists no pages


def on_files(files, config):
    """Replaces the files of the folder docs with those that a reader can reach."""
    found = {}
    waiting = ["README.md", "docs/site/style.css"]
    while waiting:
        path = waiting.pop()
        name = name_page(path)
        if name in found or not (REPOSITORY / path).exists():
            continue  # MkDocs reports a broken link, with its page

        if path.endswith(COPIED):
            found[name] = File.generated(config, name, abs_src_path=str(REPOSITORY / path))
            continue

        text, targets = redirect_links(read_page(path), name)
        found[name] = File.generated(config, name, content=text, inclusion=InclusionLevel.NOT_IN_NAV)
        waiting += targets

    of_theme = [file for file in files if file.src_dir != config.docs_dir]
    return Files([*of_theme, *found.values()])


def on_page_content(html, page, config, files):
    """Checks a page's layout, and links the guides that docstrings and help name, such as docs/loops.md."""

    def link_guide(match):
        if not match["guide"]:
            return match[0]

        guide = files.get_file_from_path(match[0])
        if guide is None:
            log.warning(f"{page.file.src_uri} names {match[0]}, which doesn't exist")
            return match[0]

        return f'<a href="{guide.url_relative_to(page.file)}">{match[0]}</a>'

    if "\n::: " not in page.markdown:
        compare_with_github(html, page)
    return CODE_OR_GUIDE.sub(link_guide, html)


def compare_with_github(html, page):
    """Warns if Python-Markdown has lost a list, a table or a block of code, which it does silently."""
    commonmark = MarkdownIt().enable("table").render(page.markdown)
    expected = collections.Counter(BLOCK.findall(commonmark))
    found = collections.Counter(BLOCK.findall(html))
    for tag in expected | found:
        if expected[tag] != found[tag]:
            log.warning(
                f"{page.file.src_uri} has {found[tag]} <{tag}> on the site, but {expected[tag]} on GitHub; "
                "put empty lines around lists and tables, and indent the blocks of a list's item by four spaces"
            )


def resolve(target, page):
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), target))


def name_page(path):
    """Returns the name under which MkDocs gets a file or a folder."""
    return path if path.endswith((".md", *COPIED)) else f"{path}.md"


def redirect_links(text, page):
    """Returns the text with links to pages instead of files and folders, and the paths of all its targets."""
    targets = []

    def redirect(match):
        if not match["target"]:
            return match[0]

        targets.append(resolve(match["target"], page))
        return f"]({name_page(match['target'].rstrip('/'))}"

    return CODE_OR_LINK.sub(redirect, text), targets


def read_page(path):
    """Returns the Markdown for a page, a folder or a source file."""
    source = REPOSITORY / path
    if path == INDEX:
        return f"---\n{UNSEARCHED}\n---\n{source.read_text()}"  # it has the words of all pages, but no answers
    if source.suffix == ".md":
        return source.read_text()

    start = f"---\n{UNSEARCHED}\nhide: [navigation, toc]\n---\n# `{path}`\n\n"
    if source.is_dir():
        return start + "".join(f"* [`{name}`]({source.name}/{name})\n" for name in list_folder(source))

    lexer = find_lexer_class_for_filename(source.name)
    language = lexer.aliases[0] if lexer else "text"
    return f"{start}````{language}\n{source.read_text()}\n````\n"


def list_folder(folder):
    """Returns the names that git knows, so that nobody publishes the results of their own runs by mistake."""
    tracked = subprocess.run(["git", "ls-files"], cwd=folder, capture_output=True, text=True).stdout.splitlines()
    names = {path.split("/")[0] for path in tracked}
    return sorted(names or {entry.name for entry in folder.glob("[!._]*")})  # an archive of the sources has no git
