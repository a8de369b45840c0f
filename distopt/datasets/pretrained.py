"""What a trained model brings to a data set: a tokenizer, an image processor, or the preprocessing of its run."""

from collections.abc import Mapping
from typing import Any, NamedTuple

from distopt.datasets.encoding import Source
from distopt.datasets.spec import DataSpec
from distopt.datasets.transforms.processor import Processor
from distopt.datasets.transforms.tokenizer import Tokenizer
from distopt.errors import DataError
from distopt.schema.dataset import BLOCK

Preprocessor = Tokenizer | Processor


def preprocessor(told: Mapping[str, Any]) -> Preprocessor:
    """Return that of a model's description."""
    kind = Tokenizer if "tokenizer" in told else Processor
    return kind(*(told[field] for field in kind._fields))


class Pretrained(NamedTuple):
    """A model's demands on its data; empty for one that is trained from scratch."""

    preprocessor: Preprocessor | None = None
    source: Source = Source()

    @property
    def tokenizer(self) -> Tokenizer | None:
        """With one, text becomes its tokens instead of bytes."""
        return self.preprocessor if isinstance(self.preprocessor, Tokenizer) else None

    def adapt_spec(self, spec: DataSpec[Any]) -> DataSpec[Any]:
        """Return a spec with the tokenizer's context; raises DataError if the model cannot read such data."""
        if self.tokenizer and spec.context:
            return spec._replace(context=self.tokenizer.length(spec.context), is_context_auto=spec.context == "auto")
        if self.preprocessor and (self.tokenizer or spec.name != "images"):
            wanted = "a text or a table of texts" if self.tokenizer else "a folder of images by class"
            cause = f"{self.preprocessor.model} cannot read it"
            raise DataError(f"dataset={spec.name}: {cause}; give {wanted}, or choose another model")
        return spec._replace(context=BLOCK) if spec.context == "auto" else spec
