"""What is doubtful about a user's files, whatever their format."""

import filecmp
import os
from itertools import product
from pathlib import Path
from typing import Any

from distopt.datasets.notes import Notes
from distopt.datasets.pretrained import Pretrained
from distopt.datasets.spec import DataSpec, InputFile
from distopt.readers.tabular.formats import sources
from distopt.system.files import digest
from distopt.system.files.image_folders import is_image_folder


def warn_of_files(spec: DataSpec[Any], pretrained: Pretrained, notes: Notes) -> None:
    """Warn if the validation file is the training file or a copy of it, or if the reader is only a fallback."""
    if len(spec.files) > 1 and (relation := _compare_files(*spec.files)):
        notes.warn(f"{spec.files[1].setting}: {relation} dataset.file, so the model is validated on no new samples")
    if spec.guessed:
        model = "" if pretrained.tokenizer else " and a model such as model=gpt"
        if spec.name == "text":
            alternative = "choose a reader such as dataset=csv or dataset=svmlight"
        else:
            alternative = "save the samples as a table or with numpy.savez"
        notes.warn(
            f"{spec.file.setting}: matches no other format, so it is read as {spec.name} for a language model; "
            f"confirm that with dataset={spec.name}{model}, or {alternative}"
        )


def _compare_files(training: InputFile, validation: InputFile) -> str | None:
    """Return in words how two files are alike, if they share a shard or its content."""
    with validation.reading():
        for one, other in product(_list_shards(training), _list_shards(validation)):
            if os.path.samefile(one, other):
                return "is also"
            if one.is_dir() and other.is_dir() and digest.of_file(one) == digest.of_file(other):
                return "is a copy of"
            if one.stat().st_size and filecmp.cmp(one, other, shallow=False):
                return "is a copy of"
    return None


def _list_shards(file: InputFile) -> list[Path]:
    path = Path(file.path).expanduser()
    return [path] if is_image_folder(path) else sources(file.path)
