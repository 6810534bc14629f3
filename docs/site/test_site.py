"""Tests the site in Chromium, and the checks of its build. TIDEMILL_BINARY names the program."""

import functools
import http.server
import os
import pathlib
import re
import shutil
import subprocess
import sys
import threading
import urllib.parse
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page, expect, sync_playwright

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent
PROGRAM = os.environ["TIDEMILL_BINARY"]
expect.set_options(timeout=60_000)


def build(root: pathlib.Path, output: pathlib.Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, str(root / "docs/site/build.py"), PROGRAM, str(output)]
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Serves the site below a path, as GitHub Pages does."""
    served = tmp_path_factory.mktemp("served")
    built = build(ROOT, served / "manual")
    assert built.returncode == 0, built.stdout
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=str(served))
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}/manual/"
        server.shutdown()


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=shutil.which("chromium"))


@pytest.fixture
def page(browser: Browser, address: str) -> Iterator[Page]:
    """Yields a page. The test fails if a script fails, a file is missing, or another host is asked."""
    problems: list[str] = []
    with browser.new_page(base_url=address) as page:
        page.route(lambda url: not url.startswith(address), lambda route: route.abort())
        page.on("request", lambda request: None if request.url.startswith(address) else problems.append(request.url))
        page.on("response", lambda response: None if response.status < 400 else problems.append(response.url))
        page.on("pageerror", lambda error: problems.append(str(error)))
        yield page
    assert problems == []


@pytest.mark.parametrize(
    ("query", "wanted"),
    [("threshold", "docs/guide/understand/"), ("GPU", "docs/cluster/engines/"), ("late labels", "docs/guide/labels/")],
)
def test_a_search_has_the_page_among_its_first_three(page: Page, address: str, query: str, wanted: str) -> None:
    page.goto("")
    page.locator(".md-search__button").click()
    page.get_by_role("combobox").fill(query)
    results = page.locator(f'ol a[href*="h={urllib.parse.quote_plus(query)}"]')
    expect(results.nth(2)).to_be_visible()
    found = [url.removeprefix(address) for url in results.evaluate_all("links => links.slice(0, 3).map(a => a.href)")]
    print(query, found)
    assert wanted in [url.partition("?")[0] for url in found]


def test_every_diagram_is_drawn(page: Page) -> None:
    sources = {file: file.read_text().count("```mermaid") for file in [ROOT / "README.md", *ROOT.glob("docs/**/*.md")]}
    assert any(sources.values())
    for file, count in sources.items():
        if count:
            page.goto(str(file.relative_to(ROOT)).removesuffix(".md").removesuffix("README"))
            expect(page.locator("div.mermaid")).to_have_count(count)  # the theme replaces each block when it is drawn


def completions(*words: str) -> list[str]:
    """Returns the program's completions for a shell, which do not come from its help."""
    lines = subprocess.run([PROGRAM, "__complete", *words], check=True, capture_output=True, text=True).stdout.splitlines()
    return [line.partition("\t")[0] for line in lines if "\t" in line]


def test_the_reference_has_every_command_and_flag(page: Page) -> None:
    commands = [[name] for name in completions("")]
    commands += [[parent, name] for parent in ("bench", "completion") for name in completions(parent, "")]
    assert ["bench", "chaos"] in commands
    for words in commands:
        text = page.request.get(f"reference/commands/{'-'.join(words)}/").text()
        assert f"tidemill {' '.join(words)}" in text
        rows = re.findall(r"<tr>\s*<td><code>(?:-\w, )?(--[\w-]+)", text)
        assert set(rows) == set(completions(*words, "--")), words


def test_the_reference_has_the_python_package(page: Page) -> None:
    wanted = {"tidemill": ["learn", "Client.submit"], "tidemill.sklearn": ["TidemillClassifier.fit"]}
    for framework in ROOT.glob("python/src/tidemill/[a-z]*/__init__.py"):
        wanted["tidemill." + framework.parent.name] = ["export", "load_weights"]
    assert "tidemill.keras" in wanted
    for module, names in wanted.items():
        page.goto(f"reference/python/{module}/")
        for name in names:
            expect(page.locator(f'[id="{module}.{name}"]')).to_be_visible()


@pytest.mark.parametrize("path", ["", "reference/commands/learn/", "reference/http/routes/", "docs/guide/job/"])
def test_a_page_fits_a_narrow_screen(page: Page, path: str) -> None:
    page.set_viewport_size({"width": 390, "height": 844})
    page.goto(path)
    assert page.evaluate("document.documentElement.scrollWidth") <= 390


def test_a_link_to_a_source_file_leads_to_the_repository(page: Page) -> None:
    page.goto("CONTRIBUTING/")
    target = page.get_by_role("link", name="build.py").get_attribute("href") or ""
    assert target.startswith("https://github.com/tidemill/tidemill/blob/")
    assert target.endswith("/docs/site/build.py")


@pytest.mark.parametrize(
    ("file", "text", "message"),
    [
        ("README.md", "[gone](ps/gone.go)", "README.md: the link to ps/gone.go is broken"),
        ("README.md", "[gone](SECURITY.md#no-such-heading)", "anchor does not exist"),
        ("UNLISTED.md", "# Unlisted", "nav.yml lacks UNLISTED.md"),
    ],
)
def test_a_mistake_fails_the_build(tmp_path: pathlib.Path, file: str, text: str, message: str) -> None:
    clone = tmp_path / "clone"
    subprocess.run(["git", "clone", "--quiet", "--shared", ROOT, clone], check=True)
    with (clone / file).open("a") as changed:
        changed.write(f"\n{text}\n")
    built = build(clone, tmp_path / "site")
    assert built.returncode != 0
    assert message in built.stdout
