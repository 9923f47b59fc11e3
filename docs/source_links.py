"""A hook for MkDocs: a link that leaves `docs/` leads to the repository. tests/test_docs.py checks those."""

import re
from pathlib import Path
from typing import Any

DOCS = Path(__file__).resolve().parent


def on_page_markdown(markdown: str, page: Any, config: Any, **_: object) -> str:
    folder = (DOCS / page.file.src_uri).parent
    repository = f"{config.repo_url}/blob/main" if config.repo_url else DOCS.parent.as_uri()

    def rewrite(link: re.Match[str]) -> str:
        target = (folder / link[1]).resolve()
        if target.is_relative_to(DOCS):
            return link[0]
        return f"]({repository}/{target.relative_to(DOCS.parent).as_posix()}"

    return re.sub(r"\]\((\.\./[\w./-]+)", rewrite, markdown)
