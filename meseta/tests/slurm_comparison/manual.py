"""Reads the input variables of Slurm's commands from the installed manual pages, so that the comparison misses none."""
import gzip
import re
import sys
from pathlib import Path

COMMANDS = ["sbatch", "srun", "salloc"]
# A unit test reads this file.
RECORDED = Path(__file__).resolve().parents[2] / "slurm/src/options/variables_of_slurm.txt"


def input_variables(command):
    """Maps each variable to the option for which it stands, or to None if the page describes it otherwise."""
    with gzip.open(f"/usr/share/man/man1/{command}.1.gz", "rt") as page:
        text = re.sub(r"\\f[BIRP]|\\", "", page.read())
    section = text.split('.SH "INPUT ENVIRONMENT VARIABLES"')[1].split("\n.SH ")[0]
    variables = {}
    for entry in section.split("\n.TP")[1:]:
        _, head, body = entry.split("\n", 2)
        option = re.match(r"(?:Same as )?(?:-\w, )?(--[\w-]+)", body)
        for name in re.findall(r"\b[A-Z]+_[A-Z0-9_]+", head):
            variables[name] = option and option[1]
    assert len(variables) > 40, f"the manual page of {command} has another form than expected"
    return variables


def write_tables(directory):
    """Writes a file for each command, with a line `VARIABLE OPTION` for each variable that stands for an option."""
    for command in COMMANDS:
        lines = [f"{name} {option}\n" for name, option in input_variables(command).items() if option]
        (directory / f"{command}.variables").write_text("".join(lines))


def require_current_record():
    """Exits unless the recorded variables are those of the installed pages."""
    lines = [f"{command} {name} {option}" for command in COMMANDS for name, option in input_variables(command).items() if option]
    if changed := set(lines) ^ set(RECORDED.read_text().splitlines()):
        sys.exit(f"{RECORDED} differs from Slurm's manual in these lines: {', '.join(sorted(changed))}")


def uncovered(text):
    """Returns the other variables that a text does not mention."""
    names = {name for command in COMMANDS for name, option in input_variables(command).items() if not option}
    return sorted(name for name in names if not re.search(rf"\b{name}\b", text))
