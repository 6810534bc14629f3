"""Builds the manual's site: python build.py PROGRAM OUTPUT. `make site` installs the generator and runs this script.

The generator is Zensical. It reads plain Markdown, searches in the browser, checks links and anchors, and documents Python
without importing it. The reference is not committed, because each change of a flag would need a second edit.
"""

import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from typing import Any

import reference
import yaml

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent.parent
REPOSITORY = "https://github.com/tidemill/tidemill"
MERMAID = "mermaid@12.4.1"

FENCE = re.compile(r"(^ *```.*?^ *``` *$)", re.MULTILINE | re.DOTALL)
CODE_OR_LINK = r"`[^`\n]*`|\]\(([^)\s#:]+)(#[^)\s]*)?\)"
# These replacements make the generator read a page as GitHub does.
DIALECT: list[tuple[str, Any]] = [
    (r"(?m)^(?![-*] |\d+\. |\s)(.+\n)(?=[-*] |1\. )", "\\1\n"),  # a list needs an empty line before it
    (r"(?m)^ {2,3}(?=[-*] )", "    "),  # a nested list needs four spaces
    (r"`[^`\n]*`", lambda code: code[0].replace("\\|", "|")),  # a bar in code needs no escape in a table
]


def output_of(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def stage_page(name: str, names: list[str], commit: str, staged: pathlib.Path) -> None:
    """Copies a page and its images to staged. A link to a file that is no page then leads to the repository."""

    def rewrite(match: re.Match[str]) -> str:
        if not match[1]:
            return match[0]
        target = os.path.normpath(os.path.join(os.path.dirname(name), match[1]))
        if target.startswith("..") or not (ROOT / target).exists():
            sys.exit(f"{name}: the link to {match[1]} is broken")
        if target.endswith((".png", ".svg")):
            write(staged / target, (ROOT / target).read_bytes())
        elif target not in names:
            kind = "tree" if (ROOT / target).is_dir() else "blob"
            return f"]({REPOSITORY}/{kind}/{commit}/{target}{match[2] or ''})"
        return match[0]

    parts = FENCE.split((ROOT / name).read_text(encoding="utf-8"))
    for pattern, replacement in [(CODE_OR_LINK, rewrite), *DIALECT]:
        parts[::2] = [re.sub(pattern, replacement, prose) for prose in parts[::2]]
    if any(block.startswith("```mermaid") for block in parts[1::2]):
        # The theme fetches Mermaid from another host unless the page has loaded it.
        parts.append(f'\n<script src="{"../" * name.count("/")}mermaid/mermaid.min.js"></script>\n')
    write(staged / name, "".join(parts).encode())


def write(file: pathlib.Path, content: bytes) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(content)


def stage_mermaid(work: pathlib.Path, staged: pathlib.Path) -> None:
    archive = output_of("npm", "pack", "--silent", "--pack-destination", str(work), MERMAID)
    with tarfile.open(work / archive) as package:
        for member in ("package/dist/mermaid.min.js", "package/LICENSE"):
            content = package.extractfile(member)
            assert content is not None
            write(staged / "mermaid" / os.path.basename(member), content.read())


def expand(entry: Any, folders: dict[str, dict[str, str]], listed: set[str]) -> Any:
    """Returns an entry of the navigation with the pages of each generated folder. It adds the other pages to listed."""
    if isinstance(entry, list):
        return [expand(child, folders, listed) for child in entry]
    if isinstance(entry, dict):
        return {title: expand(child, folders, listed) for title, child in entry.items()}
    listed.add(entry)
    if entry not in folders:
        return entry
    pages = [entry + name for name in folders[entry]]
    return pages if len(pages) > 1 else pages[0]


def build(program: str, output: pathlib.Path, work: pathlib.Path) -> None:
    files = output_of("git", "ls-files", "--cached", "--others", "--exclude-standard", "*.md").splitlines()
    names = [name for name in files if "/testdata/" not in name]
    folders = {
        "reference/commands/": reference.commands(program),
        "reference/http/": reference.routes(HERE / "routes.tsv"),
        "reference/python/": reference.python_modules(ROOT / "python/src"),
    }
    listed: set[str] = set()
    nav = expand(yaml.safe_load((HERE / "nav.yml").read_text(encoding="utf-8")), folders, listed)
    if differences := sorted(listed ^ {*names, *folders}):
        sys.exit("\n".join(f"docs/site/nav.yml {'names no page:' if name in listed else 'lacks'} {name}" for name in differences))

    staged = work / "pages"
    commit = output_of("git", "rev-parse", "HEAD")
    for name in names:
        stage_page(name, names, commit, staged)
    for folder, pages in folders.items():
        for name, text in pages.items():
            write(staged / folder / name, text.encode())
    stage_mermaid(work, staged)
    shutil.copy(HERE / "style.css", staged)

    footer = output_of(program, "--version")
    settings = (HERE / "mkdocs.yml").read_text(encoding="utf-8") + f"copyright: {footer}\nnav: {json.dumps(nav)}\n"
    write(work / "mkdocs.yml", settings.encode())
    environment = os.environ | {"PYTHONPATH": str(ROOT / "python/src")}
    if subprocess.run([sys.executable, "-m", "zensical", "build", "--strict"], cwd=work, env=environment).returncode != 0:
        sys.exit("the generator has failed; its messages are above")
    shutil.copytree(work / "html", output)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        build(os.path.abspath(sys.argv[1]), pathlib.Path(sys.argv[2]), pathlib.Path(directory))
