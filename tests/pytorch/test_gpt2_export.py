"""`transformers` loads the built-in GPT as GPT-2, and computes the same logits."""

import os

import numpy as np
import pytest
from flax.traverse_util import unflatten_dict

import distopt
from distopt.cli import main
from distopt.errors import ResultsError
from distopt.models.gpt import GPT

pytestmark = pytest.mark.slow

torch = pytest.importorskip("torch")
transformers = pytest.importorskip("transformers")

SHORT = "launcher=sim optimizer=synchronous local=sgd workers=1 steps=1 evaluate.points=1"


@pytest.mark.parametrize(("layers", "tied"), [(2, False), (6, True)], ids=["own head", "stacked layers"])
def test_the_logits_are_equal(layers, tied, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    generator = np.random.default_rng(0)
    np.save("tokens.npy", np.arange(400) % 19)
    model = f"model=gpt model.width=12 model.heads=3 model.layers={layers} model.tied={tied}"
    run = distopt.run(f"{SHORT} {model} dataset=tokens dataset.file=tokens.npy dataset.context=7")
    params = {  # small embeddings show the norm's epsilon, and large layers the form of GELU
        name: array if name.endswith(("embedding", "positions")) else generator.normal(0, 0.6, array.shape).astype("f4")
        for name, array in run.params.items()
    }
    np.savez(run.folder / "model.npz", **params)
    assert main(["export", str(run.folder), "--gpt2", "--output", "exported"]) == 0
    assert "warning: exported has no tokenizer" in capsys.readouterr().err
    assert not (tmp_path / "exported" / "vocab.json").exists()

    loaded, report = transformers.AutoModelForCausalLM.from_pretrained(
        "exported", local_files_only=True, output_loading_info=True
    )
    assert not any(report.values())
    tokens = generator.integers(19, size=(4, 7))
    expected = GPT(19, 7, 12, layers, 3, 0.0, tied).apply({"params": unflatten_dict(params, "/")}, tokens, False)
    logits = loaded(torch.tensor(tokens)).logits.detach().numpy()
    np.testing.assert_allclose(logits, expected, rtol=0, atol=2e-5 * np.abs(expected).max())


def test_a_model_of_bytes_reads_and_writes_text(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "book.txt").write_text("The café opens .\n" * 40, encoding="utf-8")
    model = "model=gpt model.width=16 model.heads=1 model.layers=1 local=adam local.learning_rate=0.02 steps=80"
    run = distopt.run(SHORT, f"{model} dataset=text dataset.file=book.txt dataset.context=24 batch_size=8")
    assert main(["export", str(run.folder), "--gpt2", "--output", "exported"]) == 0
    assert "tokenizer" not in capsys.readouterr().err
    assert {file.stat().st_mode for file in (tmp_path / "exported").iterdir()} == {os.stat("book.txt").st_mode}

    tokenizer = transformers.AutoTokenizer.from_pretrained("exported")
    text = " <|endoftext|> it 's ." + "".join(map(chr, range(0x800))) + "語🙂"
    assert (len(tokenizer), tokenizer(text)["input_ids"]) == (256, list(text.encode()))
    assert tokenizer.decode(list(text.encode())) == text
    (written,) = transformers.pipeline("text-generation", "exported")("The ca", max_new_tokens=9, do_sample=False)
    assert written["generated_text"] == "The café opens"


def test_other_models_are_refused(tmp_path):
    run = distopt.run(f"{SHORT} model=logistic output={tmp_path}")
    with pytest.raises(ResultsError, match="only model=gpt can be exported as GPT-2; leave out --gpt2"):
        run.export(gpt2=True)
