"""The files and options of imports, and how the reports of imports and exports are decoded."""

from collections.abc import Iterable, Mapping, Sequence
from os import PathLike
from typing import Any, Literal, TypeAlias, TypedDict

from ._arguments import Path, several
from ._native import matching_paths
from ._warnings import Skipped, counted, warn

ExportFormat: TypeAlias = Literal["ndjson", "json", "csv", "tsv", "parquet"]


class ImportOptions(TypedDict, total=False):
    """The options of `import` in the shell, which `docs/import-and-export.md` explains.

    An empty `quote` or `thousands` says that the file has none, and so does `header_line=0`.
    """

    format: Literal["ndjson", "json", "csv", "tsv", "bson", "xlsx", "parquet"] | None
    encoding: str | None
    on_conflict: Literal["error", "skip", "replace", "merge"]
    skip: int
    sort: bool
    keep_metadata: bool
    stop_on_error: bool
    dry_run: bool
    json_path: str | None
    features: bool
    keep_extended_json: bool
    nan_as_text: bool
    sheet: str | None
    delimiter: str | None
    quote: str | None
    header_line: int | None
    header_rows: int | None
    skip_footer: int
    range: str | None
    amounts: bool
    decimal: str | None
    thousands: str | None
    null: Sequence[str] | None
    types: Mapping[str, Literal["text", "number", "boolean", "json"]]


def import_paths(given: Path | Iterable[Path]) -> list[Path]:
    """The files of an import. Only a string can be a pattern."""
    paths: list[Path] = []
    for name in [given] if isinstance(given, str | bytes | PathLike) else given:
        # The native function takes no name that is not Unicode, and such a name is no pattern.
        is_text = isinstance(name, str) and name.isprintable()
        paths += matching_paths(str(name)) if is_text else [name]
    return paths


def import_options(given: ImportOptions) -> dict[str, Any]:
    """All options, as the native module reads them."""
    known = ImportOptions.__annotations__
    if unknown := sorted(given.keys() - known.keys()):
        raise TypeError(f"an import has no option {unknown[0]!r}; it has {', '.join(known)}")
    options: dict[str, Any] = {
        name: False if kind is bool else None for name, kind in known.items()
    }
    options |= {"on_conflict": "error", "skip": 0, "skip_footer": 0, **given}
    options["types"] = list(given.get("types", {}).items())
    if options["null"] is not None:
        options["null"] = several(options["null"])
    return options


def exported(reply: tuple[int, Skipped, list[str]]) -> int:
    """Warns of what an export has left out or changed."""
    for note in reply[2]:
        warn(note, UserWarning)
    return counted((reply[0], reply[1]))
