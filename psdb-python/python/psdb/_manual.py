"""Finds the pages of the manual, which errors name as `docs/NAME.md`. The package has them."""

import re
from pathlib import Path

FOLDER = Path(__file__).parent / "docs"


def point_to_page(error: BaseException) -> None:
    """Adds a note with the file of the page that an error names."""
    named = re.search(r"\bdocs/([a-z-]+\.md)", str(error))
    if named and (FOLDER / named[1]).is_file():
        error.add_note(f"That page is {FOLDER / named[1]}")
