"""The texts behind Python's `help()`."""

from typing import Any

import numpy as np

from distopt.datasets.language.streams import cut_blocks, text
from distopt.datasets.notes import Notes
from distopt.datasets.pretrained import Pretrained
from distopt.datasets.raw import RawSamples
from distopt.datasets.spec import DataSpec
from distopt.errors import DataError
from distopt.system.files import digest


def read(spec: DataSpec[Any], pretrained: Pretrained, notes: Notes) -> RawSamples:
    """Return the text in blocks of bytes, see `cut_blocks`; raises DataError."""
    content = _pydoc()
    stream = text(content, "pydoc")._replace(content=digest.of_arrays([content]))
    return cut_blocks([stream], spec, pretrained.tokenizer, notes)


def _pydoc() -> np.ndarray:
    """Return the topics of Python's help, in the order of their names; they differ between versions of Python."""
    try:
        from pydoc_data.topics import topics
    except ImportError as error:
        raise DataError("dataset=pydoc: this Python comes without the texts of help(); choose dataset=text") from error
    return np.frombuffer("\n\n".join(text for _, text in sorted(topics.items())).encode(), np.uint8)
