"""Instruction records, written and loaded with a small chat template."""

import json
from pathlib import Path

import numpy as np

from distopt import datasets
from distopt.datasets.transforms.tokenizer import Tokenizer
from distopt.schema.choices import packaged
from tests.pytorch import tiny

PROMPT = "{% if add_generation_prompt %}[a]{% endif %}"
TURNS = "{% for m in messages %}[{{ m.role[0] }}]{{ m.content }}{{ eos_token }}{% endfor %}" + PROMPT


def said(*texts):
    return [{"role": ("user", "assistant")[i % 2], "content": text} for i, text in enumerate(texts)]


def written(records, name="rows.jsonl"):
    Path(name).write_text("".join(json.dumps(each) + "\n" for each in records))
    return name


def loaded(file, template=TURNS, start=(), **settings):
    backend = tiny.tokenizer().backend_tokenizer.to_str()
    own = Tokenizer("tiny", None, backend, tiny.VOCABULARY, 200, 0, start, (), template, (("eos_token", "<end>"),))
    return datasets.load(
        packaged(f"dataset/{Path(file).suffix[1:]}") | {"file": file, "context": "auto"} | settings,
        own,
    )


def shown(data):
    """Return the first sample as text, with what is learnt in braces."""
    ids, learnt = data.train[0][0], [0, *data.train[1][0], 0]
    stretches = np.split(ids, np.flatnonzero(np.diff(learnt)) + 1)[:-1]
    return "".join(tiny.tokenizer().decode(each) + "{}"[i % 2] for i, each in enumerate(stretches))
