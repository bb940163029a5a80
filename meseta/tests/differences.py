#!/usr/bin/env python3
"""Rewrites the manual's lists of differences from the differences.toml of each comparison."""
import sys
import textwrap
import tomllib
from pathlib import Path

HERE = Path(__file__).resolve().parent
PAGES = {"compose": "docs/services/compose.md", "slurm": "docs/batch/slurm.md"}
END = "<!-- End of the generated list. -->\n"


def page(suite):
    return HERE.parents[1] / PAGES[suite]


def read(suite):
    return tomllib.loads((HERE / f"{suite}_comparison/differences.toml").read_text())["difference"]


def updated_page(suite):
    start = f"<!-- The following list is generated from meseta/tests/{suite}_comparison/differences.toml. -->\n"
    topics = {}
    for difference in read(suite):
        item = f"- {difference['text']} *{difference['reason']}*"
        topics.setdefault(difference["topic"], []).append(textwrap.fill(item, 120, subsequent_indent="  ", break_on_hyphens=False, break_long_words=False))
    sections = "".join(f"\n### {topic}\n" + "\n".join(items) + "\n" for topic, items in topics.items())
    before, rest = page(suite).read_text().split(start)
    return before + start + sections + "\n" + END + rest.split(END)[1]


def require_current_page(suite):
    if page(suite).read_text() != updated_page(suite):
        sys.exit(f"{page(suite)} is out of date; run meseta/tests/differences.py")


if __name__ == "__main__":
    for name in PAGES:
        page(name).write_text(updated_page(name))
