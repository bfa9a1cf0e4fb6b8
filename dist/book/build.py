"""Builds the manual as a book, and fails at a dead link in it. Arguments: mdBook's program, and the book's folder.

The pages link to files all over the repository, while mdBook knows one folder. So this gathers them in a copy.
"""

import re
import shutil
import subprocess
import sys
import tempfile
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

ROOT = Path(__file__).resolve().parents[2]
LINK = re.compile(r"(?<=\]\()[^)\s]+(?=\))")
PICTURES = {".png", ".svg"}


def copy_of(path: Path, source: Path) -> Path:
    copy = source / path.relative_to(ROOT)
    copy.parent.mkdir(parents=True, exist_ok=True)
    return copy


def gather_page(page: Path, pages: list[Path], source: Path) -> None:
    """Copies a page and the files that it links to. Source files get the ending `.txt`, so that browsers show them."""

    def gather_target(match: re.Match[str]) -> str:
        link = urlsplit(match[0])
        target = (page.parent / link.path).resolve()
        if link.scheme or not link.path or target in pages or not target.exists():
            return match[0]
        if target.suffix in PICTURES:
            shutil.copy(target, copy_of(target, source))
            return match[0]
        if target.is_dir():
            text = "".join(f"{file.relative_to(ROOT)}\n" for file in sorted(target.iterdir()))
        else:
            text = target.read_text(encoding="utf-8")
        # mdBook would rewrite a link with `.md` anywhere in it.
        name = f"{target.name.removesuffix('.md')}.txt"
        # Without a byte order mark, browsers guess the encoding of a text file.
        copy_of(target.with_name(name), source).write_text(text, encoding="utf-8-sig")
        return Path(link.path).with_name(name).as_posix()

    copy_of(page, source).write_text(LINK.sub(gather_target, page.read_text(encoding="utf-8")), encoding="utf-8")


def gather(source: Path) -> None:
    contents = ROOT / "docs/SUMMARY.md"
    summary = contents.read_text(encoding="utf-8")
    pages = [(contents.parent / link).resolve() for link in LINK.findall(summary)] + [contents]
    for page in pages:
        gather_page(page, pages, source)
    summary = LINK.sub(lambda link: f"docs/{link[0]}".removeprefix("docs/../"), summary)
    # The README links to the contents, so they are a page too.
    (source / "SUMMARY.md").write_text(f"{summary}\n---\n\n[Contents](docs/SUMMARY.md)\n", encoding="utf-8")


class Page(HTMLParser):
    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: list[str] = []
        self.feed(path.read_text(encoding="utf-8"))

    def handle_starttag(self, _tag: str, attributes: list[tuple[str, str | None]]) -> None:
        for name, value in attributes:
            if value and name == "id":
                self.anchors.add(value)
            elif value and name in {"href", "src"}:
                self.links.append(value)


def dead_links(book: Path) -> list[str]:
    pages = {path: Page(path) for path in book.rglob("*.html") if path.name != "404.html"}
    dead = []
    for path, page in pages.items():
        for link in map(urlsplit, page.links):
            target = (path.parent / unquote(link.path)).resolve() if link.path else path
            lacks_anchor = link.fragment and target in pages and unquote(link.fragment) not in pages[target].anchors
            if not link.scheme and (lacks_anchor or not target.is_file()):
                dead.append(f"{path.relative_to(book)}: {link.geturl()} leads nowhere")
    return dead


def main(mdbook: str, book: Path) -> None:
    with tempfile.TemporaryDirectory() as folder:
        shutil.copy(ROOT / "book.toml", folder)
        shutil.copy(ROOT / "dist/book/book.css", folder)
        gather(Path(folder, "src"))
        subprocess.run([mdbook, "build", "--dest-dir", book, folder], check=True)
    if dead := dead_links(book):
        sys.exit("\n".join(dead))
    print(f"Open {book / 'index.html'}")


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]).resolve())
