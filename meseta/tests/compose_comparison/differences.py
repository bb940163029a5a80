#!/usr/bin/env python3
"""Rewrites the manual's list of differences from differences.toml."""
import textwrap
import tomllib
from pathlib import Path

HERE = Path(__file__).resolve().parent
PAGE = HERE.parents[2] / "docs/compose.md"
START = "<!-- The following list is generated from meseta/tests/compose_comparison/differences.toml. -->\n"
END = "<!-- End of the generated list. -->\n"


def read():
    return tomllib.loads((HERE / "differences.toml").read_text())["difference"]


def updated_page():
    topics = {}
    for difference in read():
        item = f"- {difference['text']} *{difference['reason']}*"
        topics.setdefault(difference["topic"], []).append(textwrap.fill(item, 120, subsequent_indent="  ", break_on_hyphens=False, break_long_words=False))
    sections = "".join(f"\n### {topic}\n" + "\n".join(items) + "\n" for topic, items in topics.items())
    before, rest = PAGE.read_text().split(START)
    return before + START + sections + "\n" + END + rest.split(END)[1]


if __name__ == "__main__":
    PAGE.write_text(updated_page())
