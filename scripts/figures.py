"""Reads and replaces the sections of figures in docs/benchmarks, for the scripts that measure.

A section is the text between the lines `<!-- figures: NAME -->` and `<!-- end -->`. The rest of a
page is written by hand. `benches/src/report.rs` does the same for the benchmarks in Rust.
"""

import os
import platform
import re
import resource
import sys
import time
from collections.abc import Sequence
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parent.parent
PAGES = REPOSITORY / "docs" / "benchmarks"


def read_section(page: str, name: str) -> str:
    return _split(page, name)[1]


def write_section(page: str, name: str, figures: str, rivals: Sequence[str] = ()) -> None:
    """Replaces a section with the figures, and a line that names the machine and the rivals."""
    before, _, after = _split(page, name)
    origin = f"Machine: {_machine()}." + (f" Beside {', '.join(rivals)}." if rivals else "")
    text = f"{before}\n\n{figures.strip()}\n\n{origin}\n\n{after}"
    (PAGES / page).write_text(text, encoding="utf-8")


def print_goal(what: str, figure: float, least: float) -> None:
    """Goals go to the terminal only."""
    print(f"{'met   ' if figure >= least else 'missed'} {what}: {figure:.2f}, goal at least {least}")


def bytes_in(folder: Path) -> int:
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())


def cpu_seconds() -> float:
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


def _split(page: str, name: str) -> tuple[str, str, str]:
    """Returns the text before a section, the section, and the text after it."""
    before, begin, rest = (PAGES / page).read_text(encoding="utf-8").partition(f"<!-- figures: {name} -->")
    section, end, after = rest.partition("<!-- end -->")
    if not end or "<!--" in section:
        sys.exit(f"{page} has no section '{name}'")
    return before + begin, section, end + after


def _machine() -> str:
    model = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    gibibytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    kernel = platform.release().partition("-")[0]
    return f"{os.cpu_count()} cores, {model[1] if model else 'unknown model'}, {gibibytes:.0f} GiB, Linux {kernel}"
