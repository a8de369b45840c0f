"""Corrected behaviour, and which stored runs keep the former one so that they still resume and replay.

A run's `config.yaml` names the release that made it. Code that a release corrects asks its entry here, as in
`if corrections.CLIENT_CLOCK.is_in(config["release"])`. A correction therefore needs no setting of its own. Those of 0.4
have one each, listed in `SWITCHES`.
"""

from collections.abc import Callable, Mapping
from pathlib import PurePath
from typing import Any, NamedTuple

from distopt.schema.choices import descriptions
from distopt.schema.cluster import ACCELERATORS
from distopt.schema.run import RELEASE, RELEASES, spell_release
from distopt.settings import flat, list_of, whole

Settings = Mapping[str, Any]  # by dotted key
#: releases that did not record their number, each with a key that it was the first to write
FIRST_KEYS = {"0.4": "adapter", "0.3": "clients", "0.2": "schedule"}
BEFORE_SWITCHES = ("0.1", "0.2", "0.3")
BEFORE_CONTENTS = (*BEFORE_SWITCHES, "0.4")  # releases that recorded no hashes of a model's weights


class Correction(NamedTuple):
    """A change of results from one release on."""

    release: str  # the first one with the corrected behaviour
    concerns: Callable[[Settings], bool]  # whether it can change the results of a run
    former: str  # what earlier releases did, for warnings

    def is_in(self, release: str) -> bool:
        """Return whether the runs of a release have the corrected behaviour."""
        return release not in RELEASES[: RELEASES.index(self.release)]

    def is_missing_from(self, config: Mapping[str, Any]) -> bool:
        """Return whether the correction concerns a run, and its release lacks it."""
        return not self.is_in(read_release(config)) and self.concerns(flat(config))


class Switch(NamedTuple):
    """A setting that 0.4 added for one of its corrections."""

    concerns: Callable[[Settings], bool]
    former: Any  # the value that keeps the behaviour of earlier releases


def _has_own_model(settings: Settings) -> bool:
    return str(settings.get("model.name")) not in descriptions("model")


def _has_own_loss(settings: Settings) -> bool:
    return _has_own_model(settings) and settings.get("built.has_own_loss", True)


def _has_pretrained_model(settings: Settings) -> bool:
    return settings.get("model.name") == "hf"


def _may_read_instructions(settings: Settings) -> bool:
    task = settings.get("model.task")
    return (
        _has_pretrained_model(settings)
        and settings.get("dataset.name") in ("csv", "jsonl", "parquet", "arrow")
        and settings.get("dataset.text") is None
        and settings.get("adapter.chat_template", True) is not None
        and (task == "causal_lm" or (task is None and settings.get("dataset.label") is None))
    )


def _has_foreign_model(settings: Settings) -> bool:
    return _has_own_model(settings) or _has_pretrained_model(settings)


def _has_python_data(settings: Settings) -> bool:
    return settings.get("dataset.name") == "object"


def _has_own_images(settings: Settings) -> bool:
    convolutional = settings.get("model.name") in ("cnn", "resnet")
    return _has_own_model(settings) or (convolutional and settings.get("dataset.name") in ("npz", "object"))


def _standardizes_table(settings: Settings) -> bool:
    has_features = settings.get("dataset.text") is None and not _has_pretrained_model(settings)
    return has_features and bool(settings.get("dataset.standardize"))


def _reads_later_file(settings: Settings) -> bool:
    name, file = settings.get("dataset.name"), PurePath(str(settings.get("dataset.file")))
    has_trained_model = bool(settings.get("init_from") or settings.get("teacher"))
    has_later_table = bool(settings.get("dataset.validation_file")) or "*" in str(file) or not file.suffix
    if name == "images":
        return has_trained_model
    return name in ("csv", "jsonl", "parquet", "arrow", "ratings") and (has_trained_model or has_later_table)


def _may_inherit_decimal(settings: Settings) -> bool:
    is_table = settings.get("dataset.name") != "images"
    return is_table and settings.get("dataset.decimal", "auto") == "auto" and _reads_later_file(settings)


def _may_declare_categories(settings: Settings) -> bool:
    """Return whether features may come from ARFF, Parquet or Arrow, which any reader of tables takes."""
    is_table = settings.get("dataset.name") in ("csv", "jsonl", "parquet", "arrow") and settings.get("dataset.clean")
    has_features = settings.get("dataset.text") is None and not _has_pretrained_model(settings)
    suffixes = PurePath(str(settings.get("dataset.file")).lower()).suffixes
    has_schema = not {".csv", ".tsv", ".txt", ".data", ".json", ".jsonl"}.intersection(suffixes)
    return bool(is_table and has_features and has_schema and settings.get("built.has_numeric_codes", True))


def _has_unequal_clients(settings: Settings) -> bool:
    carried = settings.get("model.statistics", "recompute") != "recompute"
    return settings.get("clients.epochs") is not None or (carried and settings.get("clients.weighting") == "samples")


def _has_large_kernels(settings: Settings) -> bool:
    """Return whether a model may have convolutions or large matrix products; see `distopt.training.plan.kernels`."""
    large = ("cnn", "resnet", "gpt", "hf", "factorisation", "mlp_thesis", "mlp_keras")
    narrow = list_of(whole(1, 64), "").accepts(settings.get("model.hidden", []))
    return _has_own_model(settings) or settings.get("model.name") in large or not narrow


def _reads_layout(settings: Settings) -> bool:
    """Return whether the results of a run may depend on the axes, roles or order of its parameters."""
    groups = ("compression.", "optimizer.", "local.")
    methods = {str(value) for key, value in settings.items() if key.startswith(groups) and key.endswith(".name")}
    if settings.get("fragments.count", 1) != 1 or methods & {"powersgd", "qsgd", "randomk", "sparse_loco"}:
        return True
    if any(key.endswith(".rounding") and value == "stochastic" for key, value in settings.items()):
        return True
    by_layer = bool(methods & {"muon", "int8", "sign"}) or settings.get("local.max_norm") is not None
    return by_layer and (_has_foreign_model(settings) or settings.get("model.name") in ("gpt", "wide_deep"))


def _has_clock_of_worker(settings: Settings) -> bool:
    unequal = settings.get("clients.share", 1) != 1 and settings.get("clients.epochs") is not None
    return unequal and settings.get("schedule.clock") in ("steps", "share")


def _has_attackers_with_shards(settings: Settings) -> bool:
    attacked = settings.get("attack.name", "none") != "none" and bool(settings.get("attack.attackers"))
    return attacked and settings.get("dataset.partition", "shared") not in ("shared", "key")


def _draws_masks(settings: Settings) -> bool:
    methods = (value for key, value in settings.items() if key.startswith(("compression.", "optimizer.")))
    return "randomk" in methods


def _has_order_of_summation(settings: Settings) -> bool:
    """Return whether real workers all-reduce, and are so many that the order of a sum changes its rounding."""
    collective = settings.get("cluster.network.collective", "server")
    all_reduces = collective != "server" or settings.get("launcher.exchange") == "allreduce"
    return settings.get("launcher.name") == "ray" and all_reduces and settings.get("workers") not in (1, 2)


def _gossips_on_slow_links(settings: Settings) -> bool:
    is_simulated = settings.get("launcher.name") == "sim" and settings.get("topology.name", "none") != "none"
    has_limit = any(settings.get(f"cluster.network.{link}.bytes_per_s") for link in ("up", "down", "workers"))
    return is_simulated and has_limit and not settings.get("cluster.network.shared")


def _emulates_bfloat16(settings: Settings) -> bool:
    peaks = ACCELERATORS.get(str(settings.get("cluster.step.accelerator")))
    return peaks is not None and not peaks.has_bfloat16 and settings.get("model.precision") == "bf16"


def _has_returning_workers(settings: Settings) -> bool:
    """Return whether workers may return from an outage, to a schedule, a learnt state or a time budget."""
    if settings.get("launcher.name") == "ray":
        return settings.get("schedule.clock") == "samples" and settings.get("launcher.on_worker_loss") != "fail"
    if settings.get("cluster.failures.trace"):
        return True
    has_state = _has_foreign_model(settings) or settings.get("model.statistics", "recompute") != "recompute"
    has_state |= settings.get("optimizer.name") == "ensemble"
    has_clock = settings.get("schedule.name", "constant") != "constant" or bool(settings.get("stop.seconds"))
    return bool(settings.get("cluster.failures.mean_time_s")) and (has_state or has_clock)


def _has_own_optimizer(settings: Settings) -> bool:
    return str(settings.get("optimizer.name")) not in descriptions("optimizer")


def _has_simulated_outages(settings: Settings) -> bool:
    is_real = settings.get("launcher.name") == "ray"
    return not is_real and any(settings.get(f"cluster.failures.{key}") for key in ("trace", "mean_time_s"))


def _depends_on_attendance(settings: Settings) -> bool:
    """Return whether a shared budget, a schedule or planned windows may meet rounds that lack workers or steps."""
    is_real = settings.get("launcher.name") == "ray"
    has_outages = _has_simulated_outages(settings)
    name = settings.get("optimizer.name")
    if settings.get("budget") == "shared":
        may_shrink = has_outages or (is_real and settings.get("launcher.on_worker_loss") == "continue")
        may_differ = _has_own_optimizer(settings) or (name == "fednova" and bool(settings.get("optimizer.dynamic")))
        return may_shrink or may_differ
    may_plan_windows = name == "post_local" or _has_own_optimizer(settings)
    return has_outages and (may_plan_windows or settings.get("schedule.name", "constant") != "constant")


def _tracks_gradients_over_absences(settings: Settings) -> bool:
    is_traced = settings.get("launcher.name") != "ray" and bool(settings.get("cluster.failures.trace"))
    return is_traced and str(settings.get("compression.name")).startswith("ef21")


def _has_own_optimizer_with_absent_clients(settings: Settings) -> bool:
    has_absent_clients = settings.get("clients.share", 1) != 1 or bool(settings.get("cluster.failures.trace"))
    return has_absent_clients and _has_own_optimizer(settings)


def _may_inherit_per_client(settings: Settings) -> bool:
    return settings.get("release") == "0.7" and settings.get("clients.share", 1) != 1 and _has_own_optimizer(settings)


def _may_leave_schedule_unfinished(settings: Settings) -> bool:
    needs_full_rounds = settings.get("fold.name", "mean") != "mean" or settings.get("attack.name", "none") != "none"
    has_equal_limits = settings.get("steps") or settings.get("tokens") or not settings.get("epochs")
    ends_early = needs_full_rounds and not has_equal_limits
    return settings.get("schedule.name", "constant") != "constant" and (_has_simulated_outages(settings) or ends_early)


def _shares_budget_among_quorums(settings: Settings) -> bool:
    has_own_quorum = settings.get("optimizer.name") in ("backup", "omnivore") or _has_own_optimizer(settings)
    return settings.get("budget") == "shared" and (has_own_quorum or settings.get("quorum.size") is not None)


def _charges_one_worker(settings: Settings) -> bool:
    links = [f"network.{link}.{key}" for link in ("up", "down", "workers") for key in ("latency_s", "bytes_per_s")]
    costs = (*links, "server.seconds", "step.spread", "stragglers.workers")
    is_baseline = settings.get("optimizer.name") == "sequential" and settings.get("launcher.name") == "sim"
    return is_baseline and any(settings.get(f"cluster.{key}") for key in costs)


SWITCHES = {
    "legacy_kernels": Switch(_has_large_kernels, True),
    "clients.legacy": Switch(_has_unequal_clients, True),
    "refit_preprocessing": Switch(lambda settings: bool(settings.get("init_from")), True),
    "conversion_check": Switch(_has_foreign_model, "warn"),
    "adapter.channels": Switch(_has_own_images, None),
    "adapter.outputs": Switch(_has_own_model, "logits"),
    "adapter.classes_as_vocabulary": Switch(_has_own_model, True),
    "adapter.bos": Switch(_has_pretrained_model, False),
    "adapter.id2label": Switch(_has_pretrained_model, False),
    "adapter.chat_template": Switch(_has_pretrained_model, None),
    "dataset.augmentation": Switch(_has_python_data, "frozen"),
}

PARAMETER_LAYOUT = Correction("0.5", _reads_layout, "axes, roles and order of parameters follow from their names")
CLIENT_CLOCK = Correction(
    "0.5",
    _has_clock_of_worker,
    "a sampled client's schedule counts the steps of the worker that serves it",
)
SCHEDULE_FREE = Correction(
    "0.5",
    lambda settings: ":" in str(settings.get("local.name")),
    "a schedule-free optimizer from a file is evaluated where it takes gradients",
)
OWN_MODELS = Correction(
    "0.5",
    _has_own_model,
    "the seed does not reach NumPy, and parameters that are read through a list do not train; a module never runs "
    "eagerly, and its training_step may be replaced",
)
OWN_LOSSES = Correction(
    "0.5", _has_own_loss, "a loss of your own gets plain tuples and dicts, and its metrics are means over chunks"
)
RECORDS = Correction(
    "0.5",
    _may_read_instructions,
    "instruction records keep NaN and tool calls as the file has them, and with some chat templates reasoning or the "
    "end of a turn is not learnt",
)
IMAGES = Correction(
    "0.5", lambda settings: settings.get("dataset.name") == "images", "16-bit images keep only their upper byte"
)
INDICATORS = Correction(
    "0.8", _standardizes_table, "one-hot and other features of 0 and 1 are standardized, which makes rare ones large"
)
MEGATRON_INDEX = Correction(
    "0.9",
    lambda settings: settings.get("dataset.name") == "tokens" and str(settings.get("dataset.file")).endswith("*"),
    "Megatron's .idx files are read as tokens if the pattern matches them",
)
ACCELERATOR_STEP = Correction(
    "0.5",
    lambda settings: settings.get("cluster.step.accelerator") is not None,
    "a step on an accelerator has the 16-bit peak in any precision, and counts recomputed activations",
)
HONEST_SHARDS = Correction(
    "0.5", _has_attackers_with_shards, "attackers get shards of the partition, which honest workers then lack"
)
RANDOM_MASKS = Correction("0.5", _draws_masks, "random-k draws other masks, by a slow shuffle of all indices")
ALLREDUCE_BUCKETS = Correction(
    "0.5", _has_order_of_summation, "each array has an all-reduce of its own, which is slow and rounds differently"
)
GOSSIP_LINKS = Correction(
    "0.6", _gossips_on_slow_links, "a simulated gossip worker sends any number of messages in the time of one"
)
BFLOAT16_PEAK = Correction("0.6", _emulates_bfloat16, "a GPU without bfloat16 units steps at its float16 peak")
OWN_EVALUATION = Correction(
    "0.6",
    _has_own_model,
    "evaluations and the saved model may lack the state that training learns, and a validation_step is not called",
)
RETURNING_WORKERS = Correction(
    "0.7",
    _has_returning_workers,
    "a worker returns with an outdated learning rate and without its state, and an outage may overrun stop.seconds",
)
LIGHTNING_SEMANTICS = Correction(
    "0.7",
    lambda settings: _has_own_model(settings) and settings.get("built.is_torch", True),
    "all layers of a Lightning module train in training mode, and whatever its validation_step returns is a loss",
)
ABSENT_WORKERS = Correction(
    "0.8",
    _depends_on_attendance,
    "with absent workers, a schedule may end before the run, a worker follows its own plan of windows, and a shared "
    "budget is exceeded",
)
KEPT_ESTIMATES = Correction(
    "0.8", _tracks_gradients_over_absences, "EF21 clears its estimate of the gradient after every missed round"
)
PRESENT_CENTER = Correction(
    "0.8",
    _has_own_optimizer_with_absent_clients,
    "if a rule's adopt reads the window, a sampled client starts from the center of its previous visit",
)
DERIVED_RULES = Correction(
    "0.8", _may_inherit_per_client, "a rule that replaces the server of a packaged optimizer inherits its per_client"
)
FITTED_SCHEDULE = Correction(
    "0.9",
    _may_leave_schedule_unfinished,
    "with outages, a robust fold or an attack, a schedule may stall, or not reach its end",
)
LAST_QUORUM = Correction(
    "0.9", _shares_budget_among_quorums, "the last quorum exceeds a shared budget by up to its full windows"
)
GRADIENT_SUMS = Correction(
    "0.9",
    lambda settings: settings.get("model.precision") == "bf16",
    "the gradients of embeddings and biases are summed in bfloat16, which shrinks them",
)
ONE_WORKER = Correction(
    "0.9", _charges_one_worker, "the one-worker baseline waits for network and server, and has a random speed"
)
RETURNING_CLIENTS = Correction(
    "0.9",
    lambda settings: bool(settings.get("cluster.failures.trace")) and _has_own_optimizer(settings),
    "a worker that has missed rounds keeps what its rule took from an old reply",
)
STEP_DURATIONS = Correction(
    "0.10",
    lambda settings: settings.get("schedule.name", "constant") != "constant" and _has_simulated_outages(settings),
    "a later outage changes a schedule's durations that are given in steps, such as its warm-up",
)
LOOP_GRADIENTS = Correction(
    "0.10",
    lambda settings: settings.get("model.precision") == "bf16",
    "the gradients of pooling, and of weights that a loop reuses, are summed in bfloat16",
)
INHERITED_CELLS = Correction(
    "0.10",
    _reads_later_file,
    "a later file does not take its decimal sign, column types, encoding or image size from the first",
)
OWN_CLASSIFIERS = Correction(
    "0.10",
    lambda settings: _has_own_loss(settings) and settings.get("micro_batch_size") is not None,
    "the probe of a loss may miss rare classes and their weights",
)
SQUEEZED_OUTPUTS = Correction(
    "0.10",
    lambda settings: _has_own_model(settings) and settings.get("built.is_eager", True),
    "a module that ends in squeeze() runs eagerly",
)
OWN_DIALECT = Correction(
    "0.11",
    _may_inherit_decimal,
    "a later file takes the first table's decimal sign and encoding, even if it has another separator",
)
ABSENT_ATTACKERS = Correction(
    "0.11",
    lambda settings: settings.get("attack.attackers") in (0, []),
    "an attack without attackers ends training with the smallest shard, and its commits are not summed",
)
RETURN_TRAFFIC = Correction(
    "0.11",
    lambda settings: _has_simulated_outages(settings) or bool(settings.get("optimizer.warm_start")),
    "bytes_down lacks the center that a worker fetches when it returns or starts late",
)
IDLE_CLIENTS = Correction(
    "0.11",
    lambda settings: settings.get("optimizer.name") == "ca2fl" and settings.get("clients.share", 1) != 1,
    "an empty place in a buffer counts as a commit of client 0",
)
LAST_FAILURE = Correction(
    "0.11",
    lambda settings: _has_simulated_outages(settings) and settings.get("launcher.on_worker_loss") == "continue",
    "the time of a run may include the wait until a failure is noticed after its last commit",
)
DECLARED_CATEGORIES = Correction(
    "0.11", _may_declare_categories, "a column that its file declares categorical is read as numbers if it has codes"
)
#: these change at most the rounding of sound runs, so they are not among the `CORRECTIONS` that warn and set rows apart
SHORT_RUNS = Correction("0.6", lambda settings: False, "short simulations are vectorized")
UNBATCHED_CHAINS = Correction("0.6", lambda settings: False, "short windows of large replicas are computed one by one")
SINGLE_WINDOWS = Correction("0.6", lambda settings: False, "a chain computes a single window as a batch of one")
WRAPPED_RULES = Correction("0.6", lambda settings: False, "rules that a wrapper changes are not refused")
EAGER_DEVICE = Correction("0.6", lambda settings: False, "an eager module computes on the CPU beside a GPU")
ENVIRONMENT = Correction("0.6", lambda settings: False, "runs do not record which settings came from the environment")
ENGINE_CHOICE = Correction(
    "0.10",
    lambda settings: False,
    "few workers and refused commits are not vectorized; evaluations take larger chunks and every replica",
)
FUSION_EMITTERS = Correction("0.10", lambda settings: False, "shared programs come from XLA's older code generator")
LAYER_KERNELS = Correction("0.11", lambda settings: False, "layers have slower kernels, and no commits are bundled")
SHARED_NUMBERS = Correction("0.11", lambda settings: False, "a search compiles anew for 0, an integer or no clipping")
SMALL_EVALUATIONS = Correction("0.11", lambda settings: False, "evaluate.share does not bound a small model")
EVALUATION_PROGRAMS = Correction("0.11", lambda settings: False, "evaluations compile more programs")
CONSTANT_COLUMNS = Correction("0.10", lambda settings: False, "a column that varies only by rounding is standardized")
WRAPPED_CONFIGURATIONS = Correction("0.11", lambda settings: False, "num_labels of transformers keeps its default")
CORRECTIONS = (
    PARAMETER_LAYOUT,
    CLIENT_CLOCK,
    SCHEDULE_FREE,
    OWN_MODELS,
    OWN_LOSSES,
    RECORDS,
    IMAGES,
    INDICATORS,
    MEGATRON_INDEX,
    ACCELERATOR_STEP,
    HONEST_SHARDS,
    RANDOM_MASKS,
    ALLREDUCE_BUCKETS,
    GOSSIP_LINKS,
    BFLOAT16_PEAK,
    OWN_EVALUATION,
    RETURNING_WORKERS,
    LIGHTNING_SEMANTICS,
    ABSENT_WORKERS,
    KEPT_ESTIMATES,
    PRESENT_CENTER,
    DERIVED_RULES,
    FITTED_SCHEDULE,
    LAST_QUORUM,
    GRADIENT_SUMS,
    ONE_WORKER,
    RETURNING_CLIENTS,
    STEP_DURATIONS,
    LOOP_GRADIENTS,
    INHERITED_CELLS,
    OWN_CLASSIFIERS,
    SQUEEZED_OUTPUTS,
    OWN_DIALECT,
    ABSENT_ATTACKERS,
    RETURN_TRAFFIC,
    IDLE_CLIENTS,
    LAST_FAILURE,
    DECLARED_CATEGORIES,
)


def read_release(stored: Mapping[str, Any]) -> str:
    """Return the release that wrote a configuration."""
    if "release" in stored:
        return spell_release(stored["release"])
    return next((release for release, key in FIRST_KEYS.items() if key in stored), RELEASES[0])


def derive_switches(settings: Settings) -> dict[str, Any]:
    """Return the values of `SWITCHES` with which a run behaves as it did before 0.4."""
    return {key: switch.former for key, switch in SWITCHES.items() if switch.concerns(settings)}


def list_missing(config: Mapping[str, Any]) -> list[Correction]:
    """Return the corrections that concern a run, and that its release lacks.

    Under `built` the configuration may say what only the built model shows; without that, all of it may be so.
    """
    settings, release = flat(config), read_release(config)
    return [each for each in CORRECTIONS if not each.is_in(release) and each.concerns(settings)]


def find_equivalent_release(config: Mapping[str, Any]) -> str:
    """Return the latest release that trains a configuration as its own release does, given its `SWITCHES`."""
    first_changes = [RELEASES.index(correction.release) for correction in list_missing(config)]
    return RELEASES[min(first_changes) - 1] if first_changes else RELEASE
