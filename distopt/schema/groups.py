"""The settings of the groups whose choices are files; a factory's argument is listed if it differs from its group."""

from distopt.schema import chaos
from distopt.schema.fields import COLUMN, DETAIL, FILE, NOTHING, PROBLEM, RESULTS, TRAINING, Setting, Text
from distopt.schema.run import BELOW_ONE, POSITIVE, SHARE
from distopt.settings import FLAG, TEXT, Check, list_of, number, one_of, or_null, whole

each = dict.fromkeys
PATTERNS = list_of(TEXT, "a list of patterns of parameters' names")
DEVICES = Check("a whole number from 1 to 64", whole(1, 64).accepts)
TABLES, DELIMITED = ("csv", "parquet"), ("csv", "ratings")
IMAGES = ("npz", "digits", "mnist", "fashion_mnist", "cifar10")
CONVEX, ELASTIC, TIMED = ("logistic", "linear"), ("easgd", "aeasgd"), ("ray", "sim")

SETTINGS = {
    **each(("experiment", "hydra"), Setting(DETAIL)),
    **each(("compression", "attack"), Setting(TRAINING, formerly={"name": "none"})),
    "topology": Setting(TRAINING, formerly={"name": "none"}, costly=True),
    **each(("topology.name", "attack.name"), Setting(TRAINING, absent="none", by_choice={})),
    "schedule": Setting(TRAINING, formerly={"name": "constant"}),
    "fold": Setting(TRAINING, formerly={"name": "mean"}),
    "fold.name": Setting(TRAINING, absent="mean", by_choice={}),
    "model": Setting(PROBLEM, costly=True),
    "model.precision": Setting(PROBLEM, one_of("float32", "bf16"), absent="float32"),
    "model.sharding": Setting(PROBLEM, one_of("none", "fsdp", "tensor"), absent="none"),
    "model.statistics": Setting(PROBLEM, one_of("recompute", "average", "local"), by_choice={"mlp": "recompute"}),
    "model.activation": Setting(PROBLEM, by_choice={"mlp": "relu"}),
    "model.norm": Setting(PROBLEM, by_choice={"mlp": "none"}),
    "model.dropout_input": Setting(PROBLEM, by_choice={"mlp": 0.0}),
    "model.l2": Setting(PROBLEM, by_choice=each(CONVEX, 0.0)),
    "model.optimum": Setting(PROBLEM, by_choice=each((*CONVEX, "factorisation"), False)),
    "model.bias": Setting(PROBLEM, by_choice={"factorisation": True}),
    "optimizer": Setting(TRAINING),
    "optimizer.window": Setting(TRAINING, whole(1), costly=True, compiled=False),
    "optimizer.form": Setting(TRAINING, by_choice={"adag": "weight"}),
    "optimizer.placement": Setting(TRAINING, by_choice={"adag": "server"}),
    "optimizer.server": Setting(TRAINING, by_choice={"downpour": None}),
    "optimizer.server.bias_correction": Setting(TRAINING, absent="none", by_choice={"fedopt": "none"}),
    "optimizer.fetch": Setting(TRAINING, by_choice={"downpour": 1}),
    "optimizer.warm_start": Setting(TRAINING, by_choice={"downpour": 0}),
    "optimizer.atomic": Setting(TRAINING, by_choice={"aeasgd": True}),
    "optimizer.equilibrium": Setting(TRAINING, by_choice=each(ELASTIC, "none")),
    "optimizer.tolerance": Setting(TRAINING, by_choice=each(ELASTIC, 0.1)),
    "optimizer.weighting": Setting(TRAINING, by_choice={"dynsgd": "delay_plus_one"}),
    "optimizer.commit": Setting(TRAINING, by_choice={"agn": "delta"}),
    "local": Setting(TRAINING),
    **each(("local.learning_rate", "local.adam_learning_rate"), Setting(TRAINING, POSITIVE)),
    **each(("local.momentum", "local.decay"), Setting(TRAINING, SHARE)),
    **each(("local.b1", "local.b2"), Setting(TRAINING, BELOW_ONE)),
    **each(("local.eps", "local.initial_accumulator_value"), Setting(TRAINING, number(0))),
    **each(("local.clip_norm", "local.max_norm", "local.decayed"), Setting(TRAINING, formerly=None)),
    "local.weight_decay": Setting(TRAINING, formerly=0.0),
    "local.coupled_decay": Setting(TRAINING, absent=False),
    "local.warmup": Setting(TRAINING, whole(0)),
    "local.rms": Setting(TRAINING, or_null(POSITIVE)),
    "local.adam": Setting(TRAINING, or_null(PATTERNS)),
    "local.stacked": Setting(TRAINING, PATTERNS),
    "local.eps_in_sqrt": Setting(TRAINING, FLAG, absent=True, by_choice={"rmsprop": True}),
    "local.on_pull": Setting(TRAINING, one_of("keep", "reset")),
    "launcher": Setting(RESULTS, costly=True),
    "launcher.address": Setting(DETAIL, adjustable=True),
    "launcher.trace": Setting(DETAIL, text=FILE),
    "launcher.workers_per_actor": Setting(RESULTS, or_null(whole(1))),
    "launcher.gpus_per_actor": Setting(RESULTS, or_null(number(0))),
    "launcher.cpus_per_actor": Setting(RESULTS, POSITIVE),
    "launcher.servers": Setting(RESULTS, whole(1), absent=1, by_choice=each(TIMED, 1)),
    "launcher.consistency": Setting(
        RESULTS, one_of("snapshot", "per_shard"), absent="snapshot", by_choice={"ray": "snapshot"}
    ),
    "launcher.exchange": Setting(
        RESULTS, one_of("server", "allreduce"), absent="server", by_choice=each(TIMED, "server")
    ),
    "launcher.placement": Setting(RESULTS, one_of("PACK", "SPREAD", "STRICT_PACK", "STRICT_SPREAD")),
    "launcher.object_store_bytes": Setting(DETAIL, or_null(whole(75 * 2**20))),
    "launcher.log_to_driver": Setting(NOTHING, FLAG),
    "launcher.timeout": Setting(NOTHING, POSITIVE),
    "launcher.on_server_loss": Setting(NOTHING, one_of("fail", "restore"), by_choice={"ray": "restore"}),
    "launcher.on_worker_loss": Setting(
        RESULTS, one_of("fail", "continue", "replace"), absent="fail", by_choice={"ray": "fail"}, adjustable=True
    ),
    "launcher.chaos": Setting(RESULTS, chaos.CHECK, by_choice={"ray": None}),
    "launcher.width": Setting(DETAIL, or_null(whole(1))),
    "launcher.devices_per_worker": Setting(RESULTS, DEVICES, absent=1),
    "cluster": Setting(RESULTS, compiled=False),
    "cluster.name": Setting(RESULTS, text=Text.NAME),
    "cluster.step.trace": Setting(RESULTS, text=FILE),
    "cluster.network.collective": Setting(RESULTS, formerly="server"),
    "cluster.network.group_size": Setting(RESULTS, formerly=None),
    **each(("cluster.network.local.latency_s", "cluster.network.local.bytes_per_s"), Setting(RESULTS, formerly=None)),
    "cluster.server.count": Setting(RESULTS, absent=1),
    "cluster.server.pull": Setting(TRAINING, absent="immediate"),
    "dataset": Setting(PROBLEM, costly=True),
    **each(("dataset.partition", "dataset.alpha"), Setting(TRAINING)),
    **each(("dataset.file", "dataset.validation_file"), Setting(PROBLEM, text=FILE)),
    "dataset.root": Setting(DETAIL, text=Text.SOURCE),
    "dataset.download": Setting(DETAIL),
    "dataset.resident": Setting(NOTHING, by_choice=each((*TABLES, *IMAGES), "auto")),
    "dataset.whiten": Setting(PROBLEM, by_choice=each(IMAGES)),
    "dataset.validation_fraction": Setting(PROBLEM, by_choice={"digits": 0.2}),
    "dataset.kind": Setting(PROBLEM, by_choice=each((*TABLES, "npz"), "classes")),
    "dataset.key": Setting(PROBLEM, by_choice=each((*TABLES, "npz", "object")), text=Text.NAME),
    "dataset.classes": Setting(PROBLEM, absent=None, by_choice={"object": None}),
    "dataset.augmentation": Setting(
        TRAINING, absent="fresh", by_choice={}, corrected=(lambda it: it.get("dataset.name") == "object", "frozen")
    ),
    "dataset.context": Setting(PROBLEM, by_choice=each(TABLES, 64)),
    "dataset.text": Setting(PROBLEM, by_choice=each(TABLES), text=Text.NAME),
    "dataset.encoding": Setting(PROBLEM, by_choice={**each(DELIMITED, "utf-8"), "text": "raw"}, text=Text.NAME),
    "dataset.skip_rows": Setting(PROBLEM, by_choice=each(DELIMITED, 0)),
    "dataset.header": Setting(PROBLEM, by_choice=each(DELIMITED, True)),
    "dataset.sep": Setting(PROBLEM, by_choice=each(DELIMITED, ","), text=Text.NAME),
    "dataset.decimal": Setting(PROBLEM, by_choice=each(DELIMITED, "."), text=Text.NAME),
    "dataset.clean": Setting(PROBLEM, by_choice=each((*DELIMITED, "arrow", "parquet"), False)),
    "dataset.keep_default_na": Setting(PROBLEM, by_choice={"csv": True}),
    "dataset.na_values": Setting(PROBLEM, by_choice={"csv": None}, text=Text.LIST),
    "dataset.features": Setting(PROBLEM, text=Text.LIST | Text.POSITION),
    "dataset.label": Setting(PROBLEM, text=Text.LIST | COLUMN),
    "dataset.index_col": Setting(PROBLEM, by_choice={"parquet": None}, text=COLUMN),
    **each(("dataset.user", "dataset.item", "dataset.rating"), Setting(PROBLEM, text=COLUMN)),
    **each(("dataset.train_x", "dataset.train_y"), Setting(PROBLEM, text=Text.NAME)),
    **each(("dataset.validation_x", "dataset.validation_y"), Setting(PROBLEM, text=Text.NAME)),
}
