"""The settings of the groups whose choices are files; a factory's argument is listed if it differs from its group."""

from distopt.schema import chaos
from distopt.schema.fields import DETAIL, FILE, NOTHING, PROBLEM, RESULTS, TRAINING, Setting
from distopt.schema.run import BELOW_ONE, POSITIVE, SHARE
from distopt.settings import FLAG, TEXT, Check, list_of, number, one_of, or_null, whole

each = dict.fromkeys
PATTERNS = list_of(TEXT, "a list of patterns of parameters' names")
DEVICES = Check("a whole number from 1 to 64", whole(1, 64).accepts)
CONVEX, ELASTIC, TIMED = ("logistic", "linear"), ("easgd", "aeasgd"), ("ray", "sim")
COUNT = Setting(TRAINING, is_count=True)

SETTINGS = {
    "experiment": Setting(DETAIL, searchable=False),
    "hydra": Setting(DETAIL),
    **each(("compression", "attack"), Setting(TRAINING, formerly={"name": "none"})),
    "topology": Setting(TRAINING, formerly={"name": "none"}, costly=True),
    **each(("topology.name", "attack.name"), Setting(TRAINING, absent="none", by_choice={})),
    "schedule": Setting(TRAINING, formerly={"name": "constant"}),
    "fold": Setting(TRAINING, formerly={"name": "mean"}),
    "fold.name": Setting(TRAINING, absent="mean", by_choice={}),
    **each(("compression.count", "fold.faulty", "fold.chosen", "attack.attackers", "topology.rows"), COUNT),
    "model": Setting(PROBLEM, searchable=False, costly=True),
    "model.precision": Setting(PROBLEM, one_of("float32", "bf16"), absent="float32"),
    "model.sharding": Setting(PROBLEM, one_of("none", "fsdp", "tensor", "pipeline"), absent="none"),
    "model.statistics": Setting(PROBLEM, one_of("recompute", "average", "local"), by_choice={"mlp": "recompute"}),
    "model.activation": Setting(PROBLEM, by_choice={"mlp": "relu"}),
    "model.norm": Setting(PROBLEM, by_choice={"mlp": "none"}),
    "model.dropout_input": Setting(PROBLEM, by_choice={"mlp": 0.0}),
    "model.l2": Setting(PROBLEM, by_choice=each(CONVEX, 0.0)),
    "model.optimum": Setting(PROBLEM, by_choice=each((*CONVEX, "factorisation"), False)),
    "model.bias": Setting(PROBLEM, by_choice={"factorisation": True}),
    "model.lora.rank": Setting(PROBLEM, is_count=True),
    "optimizer": Setting(TRAINING),
    **each(("optimizer.forget_after", "optimizer.period", "optimizer.batch", "optimizer.threshold"), COUNT),
    "optimizer.window": Setting(TRAINING, whole(1), costly=True, compiled=False, title="window {}"),
    "optimizer.form": Setting(TRAINING, by_choice={"adag": "weight"}),
    "optimizer.placement": Setting(TRAINING, by_choice={"adag": "server"}),
    "optimizer.server": Setting(TRAINING, by_choice={"downpour": None}),
    "optimizer.server.bias_correction": Setting(TRAINING, absent="none", by_choice={"fedopt": "none"}),
    "optimizer.fetch": Setting(TRAINING, by_choice={"downpour": 1}),
    "optimizer.warm_start": Setting(TRAINING, by_choice={"downpour": 0}),
    "optimizer.atomic": Setting(TRAINING, by_choice={"aeasgd": True}),
    "optimizer.equilibrium": Setting(TRAINING, by_choice=each(ELASTIC, "none")),
    "optimizer.tolerance": Setting(TRAINING, by_choice=each(ELASTIC, 0.1), needs=("optimizer.equilibrium=relative",)),
    "optimizer.hinge": Setting(TRAINING, needs=("optimizer.weighting=hinge",)),
    **each(("optimizer.decay", "optimizer.eps"), Setting(TRAINING, needs=("optimizer.adaptive",))),
    "optimizer.weighting": Setting(TRAINING, by_choice={"dynsgd": "delay_plus_one"}),
    "optimizer.commit": Setting(TRAINING, by_choice={"agn": "delta"}),
    "local": Setting(TRAINING),
    "local.name": Setting(TRAINING, title="inner optimizer {}"),
    "local.learning_rate": Setting(TRAINING, POSITIVE, title="learning rate {}"),
    "local.adam_learning_rate": Setting(TRAINING, POSITIVE),
    **each(("local.momentum", "local.decay"), Setting(TRAINING, SHARE)),
    **each(("local.b1", "local.b2"), Setting(TRAINING, BELOW_ONE)),
    **each(("local.eps", "local.initial_accumulator_value"), Setting(TRAINING, number(0))),
    **each(("local.clip_norm", "local.max_norm"), Setting(TRAINING, formerly=None)),
    "local.decayed": Setting(TRAINING, formerly=None, needs=("local.weight_decay",)),
    "local.weight_decay": Setting(TRAINING, formerly=0.0),
    "local.coupled_decay": Setting(TRAINING, absent=False, needs=("local.weight_decay",)),
    "local.warmup": Setting(TRAINING, whole(0)),
    "local.rms": Setting(TRAINING, or_null(POSITIVE)),
    "local.adam": Setting(TRAINING, or_null(PATTERNS)),
    "local.stacked": Setting(TRAINING, PATTERNS),
    "local.eps_in_sqrt": Setting(TRAINING, FLAG, absent=True, by_choice={"rmsprop": True}),
    "local.on_pull": Setting(TRAINING, one_of("keep", "reset")),
    "launcher": Setting(RESULTS, searchable=False, costly=True),
    "launcher.address": Setting(DETAIL, adjustable=True),
    "launcher.trace": Setting(DETAIL, text=FILE),
    "launcher.workers_per_actor": Setting(RESULTS, or_null(whole(1))),
    "launcher.actors_per_worker": Setting(RESULTS, DEVICES, absent=1, by_choice={"ray": 1}, adjustable=True),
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
    "launcher.object_store_bytes": Setting(DETAIL, or_null(whole(75 * 2**20, 2**53))),
    "launcher.log_to_driver": Setting(NOTHING, FLAG),
    "launcher.timeout": Setting(NOTHING, POSITIVE),
    "launcher.on_server_loss": Setting(NOTHING, one_of("fail", "restore"), by_choice={"ray": "restore"}),
    "launcher.on_stall": Setting(NOTHING, one_of("warn", "lose"), absent="warn", by_choice={"ray": "warn"}),
    "launcher.on_worker_loss": Setting(
        RESULTS,
        one_of("fail", "continue", "replace"),
        check_by_choice={"sim": or_null(one_of("continue"))._replace(words="continue, or null to wait, in simulation")},
        absent="fail",
        by_choice={"ray": "fail", "sim": None},
        null_is_absent=("sim",),
        adjustable=True,
    ),
    "launcher.chaos": Setting(RESULTS, chaos.CHECK, by_choice={"ray": None}),
    "launcher.width": Setting(DETAIL, or_null(whole(1))),
    "launcher.share_programs": Setting(DETAIL, FLAG, absent=False, by_choice={"sim": False}),
    "launcher.devices": Setting(DETAIL, DEVICES, absent=1, by_choice={"sim": 1}, adjustable=True),
    "launcher.devices_per_worker": Setting(RESULTS, DEVICES, absent=1),
}
