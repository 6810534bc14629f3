"""Generates the reference pages. Each function returns their Markdown by file name, in the order of the navigation."""

import csv
import html
import itertools
import pathlib
import re
import subprocess

# A flag in the help: its names and type, and a description that may continue on further lines.
FLAG = re.compile(r"^ {2,6}(-\S.*?) {2,}(\S.*(?:\n {8,}\S.*)*)", re.MULTILINE)


def escape(text: str) -> str:
    """Returns plain text as one line of Markdown, with its flags as code."""
    text = re.sub(r"[\\`*_\[\]|]", r"\\\g<0>", html.escape(" ".join(text.split()), quote=False))
    return re.sub(r"(?<![\w-])--[a-z][a-z0-9-]*", r"`\g<0>`", text)


def table(header: str, rows: list[str]) -> str:
    return "\n".join([header, re.sub(r"[^|]+", "---", header), *rows])


def commands(program: str, words: tuple[str, ...] = ()) -> dict[str, str]:
    """Returns a page for the command that words name, and for each command below it."""
    text = subprocess.run([program, *words, "--help"], check=True, capture_output=True, text=True).stdout
    description, _, sections = text.partition("\n\nUsage:\n")
    blocks = ["# " + " ".join(["tidemill", *words])]
    for paragraph in description.split("\n\n"):
        is_aligned = re.search(r"^\s|  ", paragraph, re.MULTILINE)
        blocks.append(f"```text\n{paragraph}\n```" if is_aligned else escape(paragraph.lstrip("# ")))
    below: dict[str, str] = {}
    for title, body in re.findall(r"^(\S.*):\n((?:  .*\n|\n(?=  ))+)", "Usage:\n" + sections, re.MULTILINE):
        blocks.append("## " + title)
        if title in ("Usage", "Examples"):
            blocks.append("```sh\n" + re.sub(r"(?m)^  ", "", body) + "```")
        elif title.lower().endswith("flags"):
            blocks.append(table("| flag | meaning |", [f"| `{flag}` | {escape(use)} |" for flag, use in FLAG.findall(body)]))
        else:
            rows = []
            for name, summary in re.findall(r"^  (\S+) +(.*(?:\n {4,}.*)*)", body, re.MULTILINE):
                pages = commands(program, (*words, name))
                rows.append(f"| [`{name}`]({next(iter(pages))}) | {escape(summary)} |")
                below |= pages
            blocks.append(table("| command | purpose |", rows))
    page = {("-".join(words) or "tidemill") + ".md": "\n\n".join(blocks)}
    return page | dict(sorted(below.items(), key=lambda item: item[0].removesuffix(".md")))


def routes(listed: pathlib.Path) -> dict[str, str]:
    """Returns the page of HTTP routes. A test in internal/node compares the listed routes with the registered ones."""
    blocks = [
        "# HTTP routes",
        "A node answers these routes on its HTTP port, 8501 by default. The permissions are those of an "
        "[access file](../../docs/cluster/access.md). The guide has examples of [predictions](../../docs/guide/serving.md) "
        "and [appends](../../docs/guide/http.md).",
    ]
    all_routes = csv.DictReader(listed.read_text(encoding="utf-8").splitlines(), delimiter="\t")
    for section, members in itertools.groupby(all_routes, key=lambda route: route["section"]):
        rows = ["| `{method} {path}` | {meaning} Permission: {permission}. |".format_map(route) for route in members]
        blocks += ["## " + section, table("| route | meaning |", rows)]
    return {"routes.md": "\n\n".join(blocks)}


def python_modules(source: pathlib.Path) -> dict[str, str]:
    """Returns a page for each public module that declares `__all__`. The generator fills it from the docstrings."""
    pages = {}
    for file in source.rglob("*.py"):
        parts = [part for part in file.relative_to(source).with_suffix("").parts if part != "__init__"]
        is_public = not any(part.startswith("_") for part in parts)
        if is_public and "\n__all__ = " in file.read_text(encoding="utf-8"):
            name = ".".join(parts)
            pages[name] = f"# {name}\n\n::: {name}\n"
    return {name + ".md": pages[name] for name in sorted(pages)}
