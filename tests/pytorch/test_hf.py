"""`model=hf`: tiny random models of each family from folders, and one pretrained model from the hub."""

import json
import shutil
import socket
import subprocess
import sys

import jax
import numpy as np
import pandas as pd
import pytest
import transformers

import distopt
from distopt import models
from distopt.config import compose, fingerprint, validate
from distopt.datasets.transforms import tokenizer as tokenizing
from distopt.errors import ConfigError
from distopt.system.files import memory
from distopt.training.building import build
from distopt.training.plan.loading import tokenizer
from distopt.training.worker.batches import Itinerary
from distopt.training.worker.worker_programs import Replica
from scripts.tools.processes import distopt as command
from tests.pytorch import tiny

pytestmark = pytest.mark.slow

SMALL = ["model=hf", "launcher=sim", "workers=2", "steps=12", "evaluate.points=1", "local.learning_rate=0.01"]
SMALL += ["optimizer=averaging", "optimizer.window=3", "output=out"]
TEXT = ["dataset=text", "dataset.file=mine.txt", "dataset.context=16"]
LORA = "model.lora.rank=2"


@pytest.fixture(scope="module")
def folders(tmp_path_factory):
    root = tmp_path_factory.mktemp("models")
    return {family: tiny.saved(family, root) for family in tiny.CONFIGS}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "mine.txt").write_text(tiny.TEXT)


def built(*words):
    return build(validate(compose([*SMALL, *words])))


def losses(run):
    return run.evals.query("split == 'validation'")["loss"].tolist()


@pytest.mark.parametrize(
    ("family", "more"),
    [("gpt2", [LORA]), ("gpt_neox", []), ("llama", [LORA]), ("mixtral", [])],
)
def test_a_language_model_starts_and_ends_with_the_loss_that_transformers_computes(folders, family, more):
    words = [*TEXT, f"model.id={folders[family]}", *more]
    run, held_out = distopt.run([*SMALL, *words]), built(*words).problem.dataset.validation[0]
    load, (first, *_, last) = transformers.AutoModelForCausalLM.from_pretrained, losses(run)
    assert first == pytest.approx(tiny.loss(load(folders[family]), held_out), rel=1e-5)
    assert last < first * (1 - 3e-4)  # thirty times the tolerance
    exported = load(distopt.load(run.folder).export())
    assert last == pytest.approx(tiny.loss(exported, held_out), rel=1e-5)
    assert all("lora_" in name for name in run.params) == bool(more)
    prompt = transformers.AutoTokenizer.from_pretrained(run.folder / "huggingface")("the class", return_tensors="pt")
    expected = exported(prompt.input_ids).logits[0, -1].softmax(0).detach().numpy()
    np.testing.assert_allclose(run.predict_proba("the class")[0], expected, atol=1e-5)


@pytest.mark.parametrize(("family", "more"), [("bert", []), ("gpt2", [LORA])])
def test_a_classifier_learns_a_table_of_texts_and_is_exported_with_its_labels(folders, family, more):
    texts = [f"{'the ' * (i % 5)}{('class', 'loop')[i % 2]}" for i in range(80)]
    pd.DataFrame({"review": texts, "label": ["noun", "verb"] * 40}).to_csv("mine.csv", index=False)
    words = ["dataset=csv", "dataset.file=mine.csv", "dataset.context=16", f"model.id={folders[family]}", "steps=45"]
    run = distopt.run([*SMALL, *words, *more])
    assert run.predict(["the class", "the the loop"]).tolist() == ["noun", "verb"]
    classify = transformers.pipeline("text-classification", str(run.export()))
    longer = "the " * 12 + "loop"  # than any text of the run
    (found,) = classify(longer, truncation=True, max_length=16)
    assert found["score"] == pytest.approx(run.predict_proba(["the class", longer])[1].max(), abs=1e-4)
    for found, chances in zip(classify(texts[:4]), run.predict_proba(pd.read_csv("mine.csv")[:4]), strict=True):
        assert found == {"label": run.classes[chances.argmax()], "score": pytest.approx(chances.max(), abs=1e-4)}


def test_text_becomes_the_tokens_of_the_models_tokenizer(folders, monkeypatch):
    monkeypatch.setattr(tokenizing, "PIECE", 300)
    own = tokenizer(validate(compose([*SMALL, *TEXT, f"model.id={folders['gpt2']}"])))
    documents = [tiny.TEXT, "größer als 1 – oder kleiner " * 40]
    first, second = (tiny.tokenizer()(each).input_ids for each in documents)
    assert own.stream(np.frombuffer("\0".join(documents).encode(), np.uint8)).tolist() == [*first, 0, *second]


def test_a_table_without_labels_is_documents(folders):
    pd.DataFrame({"text": ["the class", None, "a loop"] * 40}).to_parquet("mine.parquet")
    data = built(
        "dataset=parquet", "dataset.file=mine.parquet", TEXT[2], f"model.id={folders['gpt2']}", LORA
    ).problem.dataset
    assert tiny.tokenizer().decode(data.train[0][:1][0]).startswith("the class<end>a loop<end>the")


@pytest.mark.parametrize("precision", ["float32", "bf16"])
def test_frozen_weights_are_arguments_of_the_step(folders, precision):
    experiment = built(*TEXT, f"model.id={folders['gpt2']}", LORA, f"model.precision={precision}")
    replica = Replica(experiment)
    given = *replica.start(), Itinerary(experiment, 0).next(), replica.step_key, replica.data
    traced = jax.jit(replica.worker.compute_window).trace(*given)
    assert sum(np.size(each) for each in traced.jaxpr.consts) < 100
    assert replica.data.frozen["transformer.wte.weight"].dtype.name == precision.replace("bf", "bfloat")
    products = [line for line in traced.lower().as_text().splitlines() if "dot_general" in line]
    of_weights = [line for line in products if "batching_dims" not in line]  # attention has its scores in float32
    assert {line.rstrip(">").rpartition("x")[2] for line in of_weights} == {precision.replace("loat", "")}


def test_seeds_draw_the_adapters_and_nothing_else(folders):
    one, other = (built(*TEXT, f"model.id={folders['gpt2']}", LORA, f"seed={seed}") for seed in (0, 1))
    assert one.problem.model is other.problem.model
    assert {
        name.split(".")[-2] for name, a in one.problem.weights.items() if (a != other.problem.weights[name]).any()
    } == {"lora_A"}


def test_the_prepared_experiment_runs_its_four_optimizers(folders, tmp_path):
    words = f"model.id={folders['gpt2']}", LORA, *TEXT, "steps=5", "output=out"
    command("run", "-m", "experiment=finetune", *words, cwd=tmp_path).check_returncode()
    runs = [distopt.load(folder) for folder in (tmp_path / "out").glob("2*")]
    assert sorted(run.config["optimizer"]["name"] for run in runs) == ["adag", "averaging", "diloco", "synchronous"]


def test_patterns_freeze_parameters(folders):
    names = built(*TEXT, f"model.id={folders['gpt2']}", "model.freeze=['*.wte.*','*.h.*']").problem.model.initial[0]
    assert names.keys() == {"transformer.wpe.weight", "transformer.ln_f.weight", "transformer.ln_f.bias"}


@pytest.mark.parametrize("exports", [False, True])
def test_a_moved_lora_run_finds_its_base_model(folders, tmp_path, monkeypatch, exports):
    shutil.copytree(folders["gpt2"], tmp_path / "first" / "base")
    monkeypatch.chdir("first")
    run = distopt.run(
        [*SMALL, "dataset=text", "dataset.file=../mine.txt", *TEXT[2:], "model.id=./base", LORA, "name=a"]
    )
    expected = run.predict_proba("the class")
    monkeypatch.chdir(tmp_path)
    (tmp_path / "first").rename("second")
    moved = distopt.load("second/out/a")
    np.testing.assert_array_equal(moved.predict_proba("the class"), expected)
    if exports:
        assert (moved.export(adapter=True) / "adapter_config.json").is_file()


def test_the_weights_of_a_folder_identify_a_run(folders, tmp_path):
    def mark(folder):
        return fingerprint(validate(compose([*SMALL, *TEXT, f"model.id={folder}"])))

    copy = shutil.copytree(folders["gpt2"], tmp_path / "copy")
    assert mark("copy") == mark(folders["gpt2"])
    shutil.copy(folders["llama"] / "model.safetensors", copy)
    assert mark("copy") != mark(folders["gpt2"])


@pytest.mark.ray
def test_lora_on_ray_replays_and_a_cached_conversion_needs_no_torch(folders, tmp_path):
    words = [*SMALL, *TEXT, f"model.id={folders['gpt2']}", LORA, "launcher=ray", "optimizer=adag", "name=real"]
    run = distopt.run([*words, "checkpoint.every=2"])
    assert losses(run)[-1] < losses(run)[0]
    program = "import sys; from distopt.cli import main; print(main(['replay', 'out/real']), 'torch' in sys.modules)"
    told = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout
    assert "identical" in told
    assert told.endswith("0 False\n")


def _pickled(folder):
    (folder / "model.safetensors").rename(folder / "pytorch_model.bin")


def _configured(**changed):
    def change(folder):
        (folder / "config.json").write_text(json.dumps(json.loads((folder / "config.json").read_text()) | changed))

    return change


@pytest.mark.parametrize(
    ("change", "told"),
    [
        (_pickled, "no safetensors weights"),
        (_configured(model_type="own", auto_map={"AutoConfig": "own.Config"}), "remote code"),
        (_configured(n_embd=8), "its weights lack .* in the shapes"),
        (_configured(quantization_config={"quant_method": "gptq"}), "quantized"),
        (lambda folder: (folder / "model.safetensors").write_bytes(b"cut off"), "weights cannot be loaded"),
        (lambda folder: [file.unlink() for file in folder.glob("tokenizer*")], "tokenizer"),
        (shutil.rmtree, "no config.json"),
    ],
)
def test_a_folder_that_cannot_be_used_is_told_in_one_line(folders, tmp_path, change, told):
    change(shutil.copytree(folders["gpt2"], tmp_path / "copy"))
    with pytest.raises(ConfigError, match=f"^model.id=.*{told}.*$"):
        built(*TEXT, "model.id=./copy")


@pytest.mark.parametrize(
    ("family", "words", "told"),
    [
        ("gpt2", "dataset.context=25", "dataset.context=25: .* at most 24 tokens"),
        ("bert", "", "no causal language model"),
        ("gpt2", "model.task=classification", "has no labels"),
        ("gpt2", f"{LORA} model.lora.targets=[q_proj]", "There are wte, wpe, c_attn"),
        ("gpt2", "model.freeze=[head]", "no parameter is called head"),
    ],
)
def test_settings_that_do_not_suit_the_model_are_refused(folders, family, words, told):
    with pytest.raises(ConfigError, match=told):
        built(*TEXT, f"model.id={folders[family]}", *words.split())


def test_a_model_too_large_is_refused_before_it_is_loaded(folders, tmp_path):
    _configured(n_layer=200, n_embd=2**16)(shutil.copytree(folders["gpt2"], tmp_path / "copy"))
    assert memory.free() < 10**13
    with pytest.raises(ConfigError, match=r"converting its [\d,]+ parameters needs .* of memory"):
        built(*TEXT, "model.id=copy")


def test_an_unreachable_hub_is_told(tmp_path, monkeypatch):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        monkeypatch.setenv("HF_ENDPOINT", f"http://127.0.0.1:{closed.getsockname()[1]}")
        monkeypatch.setenv("HF_HOME", str(tmp_path))
        found = command("run", *SMALL, *TEXT, "model.id=some/model", cwd=tmp_path)
    assert found.returncode == 1
    (line,) = found.stderr.splitlines()
    assert "config.json is not cached, and http://127.0.0.1" in line


def test_a_pretrained_model_from_the_hub_has_pytorchs_loss(tmp_path):
    words = [*TEXT, "dataset.context=64", "model.id=distilbert/distilgpt2", "model.lora.rank=8", "steps=1", "name=hub"]
    found = command("run", *SMALL, *words, cwd=tmp_path)
    assert found.returncode == 0, found.stderr
    assert "loading and converting it" in found.stderr
    run = distopt.load("out/hub")
    assert run.config["model"]["revision"].startswith("2290a62")
    assert run.info["parameters"] == 147_456
    task = models.build(run.config["model"], (64,), 50257, "tokens")
    blocks = ((np.arange(130) * 7919 + 13) % 49000).reshape(2, 65)
    value = task.jit(lambda task, params: task.loss(params, {}, (blocks,), None)[0])(task.backend.portable.initial(0))
    assert float(value) == pytest.approx(13.127967, rel=1e-4)
