"""The code of the PyTorch tutorial."""

import re

from scripts.tools.manual import DOCS, read

PAGE = DOCS / "tutorials" / "pytorch.md"


def blocks(language):
    return re.findall(rf"^```{language}\n(.*?)^```", read(PAGE), re.MULTILINE | re.DOTALL)
