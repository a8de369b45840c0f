"""New samples of any kind as a batch of a saved model."""

from dataclasses import replace
from typing import Any

import numpy as np

from distopt.datasets.pretrained import Preprocessor
from distopt.datasets.spec import resolve_data
from distopt.datasets.transforms.processor import Processor
from distopt.datasets.transforms.tokenizer import Tokenizer
from distopt.readers.language.chat import Chat
from distopt.readers.samples import image_inputs, inputs, text_inputs
from distopt.readers.transforms.pictures import ImageDecoder
from distopt.tasks import Batch
from distopt.trained.saved import Saved


def make_batch(samples: Any, saved: Saved, preprocessor: Preprocessor | None) -> tuple[Batch, np.ndarray | None]:
    """Return a batch with placeholders for what is predicted, and of tokens the positions that predict."""
    encoding, shape = saved.encoding, saved.shape
    assert shape is not None, "a function predicts nothing"
    tokenizer = preprocessor if isinstance(preprocessor, Tokenizer) else None
    processor = preprocessor if isinstance(preprocessor, Processor) else None
    spec = resolve_data(saved.dataset_settings)
    if saved.kind == "tokens":
        if tokenizer and saved.chat_template is not None:
            chat = Chat(tokenizer, saved.chat_template)
            samples = text_inputs.prompts(samples, chat, shape[0])
        blocks, last = text_inputs.tokens(samples, shape[0], saved.run.info["classes"], tokenizer)
        return (blocks,), last
    if saved.kind == "ratings":
        user, item = inputs.rated(samples, encoding, spec.options)
        return (user, item, np.zeros(len(user), np.float32)), None
    if saved.kind == "ranking":
        user = inputs.users(samples, encoding, spec.options)
        return (user, np.zeros((len(user), 1), np.int32), np.zeros((len(user), 0), np.int32)), None
    if decoder := ImageDecoder.restore(encoding):
        samples = image_inputs.pixels(samples, replace(decoder, processor=processor))
    x = inputs.pairs(samples, shape) if saved.sparse else inputs.dense(samples, encoding, shape)
    return (x, None), None
