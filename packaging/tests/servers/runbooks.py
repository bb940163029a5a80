"""Runs the commands of the manual's own text, so that a runbook cannot be wrong without a test failing."""

import re

from lab import HERE

DOCS = HERE.parents[2] / "docs"
TOKEN = re.compile(r"\b[a-z0-9]{8}\.[a-z0-9]{32}\.[a-z0-9]{32}\b")


def blocks(page, heading):
    """Returns the blocks of shell between a heading of a page and the next heading, without their output."""
    parts = re.split(r"^ *```", (DOCS / page).read_text(), flags=re.MULTILINE)
    found = []
    is_in_section = False
    for text, block in zip(parts[::2], parts[1::2]):
        headings = re.findall(r"^#+ (.*)", text, flags=re.MULTILINE)
        if headings:
            is_in_section = headings[-1] == heading
        if is_in_section and block.startswith("sh\n"):
            found.append(block.removeprefix("sh\n"))
        elif is_in_section and block.startswith("console\n"):
            found.append("".join(re.findall(r"^\$ (.*\n)", block, flags=re.MULTILINE)))
    assert found, f"{page} has no commands under '{heading}'"
    return found


class Operator:
    """Follows the manual. Where a command has the word TOKEN, the operator pastes the token that was printed last."""

    def __init__(self):
        self.token = None

    def commands(self, page, heading, block_count=1):
        """Returns the commands of the first blocks in a section, without their comments."""
        lines = "".join(blocks(page, heading)[:block_count]).strip().splitlines()
        return [re.sub(r"\s+# .*", "", line).strip() for line in lines]

    def follow(self, page, heading, *places, block_count=1):
        """Runs each command in its place: a server, or a list of them. Returns the last output."""
        commands = self.commands(page, heading, block_count)
        assert len(commands) == len(places), f"'{heading}' has these commands: {commands}"
        for command, place in zip(commands, places):
            for server in place if isinstance(place, list) else [place]:
                output = server.run(re.sub(r"\bTOKEN\b", self.token or "TOKEN", command))
                self.token = (TOKEN.findall(output) or [self.token])[-1]
        return output

    def paste(self, page, heading, servers):
        """Runs the first block of a section as a whole, on each of these servers."""
        for server in servers:
            server.run(blocks(page, heading)[0])

    def back_up(self, server):
        """Writes prod.key and prod.backup."""
        for heading in "1. Save the key", "Write a backup now", "Check a backup":
            self.follow("operations/backups.md", heading, server)

    def set_up(self, first, *others):
        """Sets up a cluster with one master."""
        self.follow("operations/servers.md", "Start the first host", first)
        if others:
            self.follow("operations/servers.md", "Add more hosts", list(others))

    def set_up_three_masters(self, first, second, third):
        self.set_up(first)
        self.follow("operations/servers.md", "Add masters to survive a failure", first, second, third)
