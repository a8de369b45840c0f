"""The lines of Python with which an export predicts from raw samples."""

from distopt.adapters.layouts import SAME
from distopt.datasets.transforms.targets import export_decoding
from distopt.models.outputs import POSITIVE_CLASS
from distopt.readers.tabular.delimited import list_pandas_arguments
from distopt.readers.transforms.columns import ColumnEncoder
from distopt.readers.transforms.pictures import ImageDecoder
from distopt.readers.transforms.stored import export_transforms
from distopt.tasks.target_units import UNITS
from distopt.trained.saved import Saved
from distopt.training.plan.preprocessing import METADATA as PREPROCESSING

IMAGES = "image files, PIL images or arrays of shape (height, width, channels)"


def write_usage(saved: Saved) -> list[str]:
    """Return lines of Python that compute the run's predictions `y` of raw samples `x`."""
    assert saved.shape is not None
    info = saved.run.info
    is_old_module = info.get("converted") and "state_dict" not in info  # whose notes may lack the input layout
    notes = dict(saved.task.notes) if is_old_module else info.get("adapter") or {}
    source = f"the JSON in {PREPROCESSING}" if saved.encoding.storable else "too large to export; use the run's predict"
    if saved.run.config["model"]["name"] == "hf":
        given, call = "texts", f"tokenizer(x, padding=True, truncation=True, max_length={saved.shape[0]}"
        if decoder := ImageDecoder.restore(saved.encoding):
            given, call = IMAGES, "image_processor([*map(decode, x)]"
        lines = [f"# x: a list of {given}; p: {source}", *(decoder.export_opening() if decoder else ())]
        lines += [f'x = {call}, return_tensors="pt")', "y = model(**x).logits.detach().numpy()"]
    else:
        lines = [f"# x: {_describe_samples(saved)}; p: {source}", *export_transforms(saved.encoding, saved.shape)]
        if (layout := notes.get("input", SAME)) != SAME:
            lines.append(f"x = {layout}")
        if "adapter" not in info and not notes and len(saved.shape) > 1:
            lines += ["# this run did not record whether x was also flattened, or its channel axis added or moved"]
        built = f", built with {notes['arguments']}" if "arguments" in notes else ""
        lines += [f"y = model(x.astype(np.{notes.get('dtype', 'float32')}))  # in evaluation mode{built}"]
    if UNITS in notes:
        return [*lines, "y = y.reshape(-1)"]
    are_probabilities = notes.get("outputs") == "probabilities"
    decoding = export_decoding(
        saved.kind, saved.encoding, are_probabilities=are_probabilities, has_single_output=POSITIVE_CLASS in notes
    )
    return [*lines, decoding]


def _describe_samples(saved: Saved) -> str:
    """Return what `x` is; of a table, with the call that reads a CSV file such as the run's."""
    if ImageDecoder.restore(saved.encoding):
        return f"a list of {IMAGES}"
    if saved.encoding.columns is None:
        return f"an array of raw samples of shape {saved.shape}"
    detected = (saved.run.info.get("detected") or {}).get("file", {})
    arguments = list_pandas_arguments(detected) | saved.encoding.cells
    if saved.encoding.fill is not None:  # the lines parse numbers, and pandas would make 1.1 of the category 1.10
        arguments["dtype"] = "str"
    if (encoder := ColumnEncoder.restore(saved.encoding)) and encoder.gap_words:
        arguments["keep_default_na"] = False
    return f"a DataFrame, as of pd.read_csv(file{''.join(f', {name}={value!r}' for name, value in arguments.items())})"
