"""The `explain` command."""

from pathlib import Path
from typing import Annotated

import typer
from typer import Argument

from forge.cli.options import GlobalFlags, global_flags
from forge.cli.session import session
from forge.errors import UsageError

app = typer.Typer()


PAGES = Path(__file__).parents[2] / "explain"


def _codes() -> list[str]:
    return sorted(page.stem for page in PAGES.glob("FG*.md"))


@app.command()
@global_flags("output", read_only=True)
def explain(
    flags: GlobalFlags,
    *,
    code: Annotated[
        str | None, Argument(metavar="CODE", help="An error code, such as FG0401.", autocompletion=_codes)
    ] = None,
) -> None:
    """Explain an error code, or list all codes."""
    with session(flags) as (_, console):
        if code is None:
            titles = {page.stem: title(page) for page in sorted(PAGES.glob("FG*.md"))}
            console.result([f"{key}  {text}" for key, text in titles.items()], {"codes": titles})
            return
        page = PAGES / f"{code.upper()}.md"
        if not code.isalnum() or not page.is_file():
            raise UsageError(
                "FG0413",
                f"unknown error code {code!r}",
                hint="`praxis-forge explain` lists all codes",
                changed=False,
            )
        text = page.read_text(encoding="utf-8").rstrip()
        console.result([text], {"code": code.upper(), "text": text})


def title(page: Path) -> str:
    """Return the heading of an error code's Markdown page, without the code."""
    return page.read_text(encoding="utf-8").splitlines()[0].removeprefix("# ").partition(": ")[2]
