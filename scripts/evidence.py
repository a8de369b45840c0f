"""What each method was checked against, for the optimizer reference. `tests/scripts/test_evidence.py` verifies it."""

import json
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

PAGE = "../../results/published/reproductions/README.md"
PUBLISHED, IMPLEMENTATION, EQUATIONS_ONLY = "a published result", "outside code", "its equations only"
LEVELS = PUBLISHED, IMPLEMENTATION, EQUATIONS_ONLY  # the strongest first
OUTSIDE = json.loads((Path(__file__).parents[1] / "tests/data/outside_results.json").read_text("utf-8"))


class Evidence(NamedTuple):
    """One check, and the optimizers that it covers."""

    level: str
    optimizers: tuple[str, ...]
    text: str
    source: str | None = None  # the reproduction or the test file that makes it; None: it follows from `OUTSIDE`


def _list_outside_runs() -> list[Evidence]:
    """Return a check for each packaged optimizer whose whole runs agree with outside code."""
    runs: dict[str, list[dict[str, Any]]] = {}
    for run in OUTSIDE["runs"]:
        if "distance" not in run and (name := re.search(r"optimizer=(\w+)", run["overrides"])):
            runs.setdefault(name[1], []).append(run)
    return [Evidence(IMPLEMENTATION, (name,), _describe_agreement(own)) for name, own in runs.items()]


def _describe_agreement(runs: Sequence[Mapping[str, Any]]) -> str:
    """Name the outside code of an optimizer's runs, and say how it was aligned."""
    sources = " and ".join(dict.fromkeys(run["source"] for run in runs))
    alignments = dict.fromkeys(run["alignment"] for run in runs if "alignment" in run)
    return " ".join([f"Whole runs [agree](optimizers.md#outside-code) with {sources}.", *alignments])


EVIDENCE = (
    Evidence(
        PUBLISHED,
        ("d2", "dpsgd", "gradient_tracking"),
        f"The RelaySGD paper's [results on quadratics]({PAGE}#decentralized-methods-on-quadratics).",
        "relaysgd",
    ),
    Evidence(
        PUBLISHED,
        ("fedavg",),
        f"The [test losses of Li et al.]({PAGE}#fedavg-with-a-decaying-learning-rate) on non-IID MNIST.",
        "fedavg_decay",
    ),
    Evidence(
        PUBLISHED,
        ("fedavg",),
        f"The [rounds to 97 % on MNIST]({PAGE}#rounds-of-fedavg-on-mnist) of a replication of its paper.",
        "fedavg_rounds",
    ),
    Evidence(
        PUBLISHED,
        ("averaging",),
        f"An [accuracy under attack]({PAGE}#centered-clipping-under-attack), with a window of 1 and centered clipping.",
        "centered_clipping",
    ),
    Evidence(
        PUBLISHED,
        ("diloco",),
        f"A [loss of Liu et al.]({PAGE}#diloco-on-a-mixture-of-gaussians), without outer momentum.",
        "diloco",
    ),
    Evidence(
        PUBLISHED,
        ("aeasgd", "agn"),
        "The [thesis's accuracies on MNIST](../../results/published/thesis/claims.md), "
        "which also informed its cluster model.",
        "thesis",
    ),
    Evidence(
        IMPLEMENTATION,
        ("fedadagrad", "fedadam", "fedavg", "fedopt", "fedprox", "fedyogi", "slowmo"),
        "The server's update [agrees with Flower's](federated.md#agreement-with-flower), given the clients' results.",
        "tests/clients/test_flower.py",
    ),
    Evidence(
        IMPLEMENTATION,
        ("averaging", "synchronous"),
        "Whole runs with AdamW, clipping and a window agree with `torch.distributed` on three processes.",
        "tests/pytorch/test_baselines.py",
    ),
    *_list_outside_runs(),
)

#: by test file, and by test in it, the optimizers whose equations it checks: by hand, by a closed form, by an invariant
#: or by a special case
EQUATIONS = {
    "tests/clients/test_equations.py": {"test_a_run_follows_the_equations": "fedavg fednova scaffold"},
    "tests/launchers/test_regions.py": {"test_special_cases_are_simpler_optimizers": "halos hierarchical"},
    "tests/optimizers/test_buffered.py": {
        "test_delay_adaptive_is_downpour_until_a_commit_is_later_than_n": "delay_adaptive",
        "test_fedasync_mixes_by_staleness": "fedasync",
        "test_fedbuff_moves_by_the_weighted_mean_of_k_commits_and_counts_delays_in_moves": "fedbuff",
        "test_rennala_takes_a_batch_at_one_center_whoever_computes_it": "rennala",
        "test_ringmaster_counts_delays_in_commits_applied": "ringmaster",
        "test_softsync_divides_by_the_delay": "softsync",
    },
    "tests/optimizers/test_compensation.py": {
        "test_dana_keeps_momentum_in_the_worker": "dana",
        "test_dcasgd_compensates_exactly_where_the_squared_gradient_is_the_curvature": "dcasgd",
        "test_eamsgd_follows_the_paper": "eamsgd",
        "test_gap_aware_halves_a_commit_when_the_center_moved_by_a_usual_one": "gap_aware",
    },
    "tests/optimizers/test_ensemble.py": {"test_the_ensemble_predicts_the_mean_of_probabilities": "ensemble"},
    "tests/optimizers/test_equivalences.py": {"test_one_worker_alone_is_sequential": "sequential"},
    "tests/optimizers/test_neighbours.py": {
        "test_a_meeting_keeps_the_sum_but_for_the_steps": "adpsgd",
        "test_corrections_end_at_the_optimum_of_unequal_data": "exact_diffusion gradient_tracking",
        "test_d2_is_the_recursion_of_two_steps": "d2",
        "test_gossip_pga_without_exact_averages_is_dpsgd_and_without_gossip_averaging": "gossip_pga",
        "test_noloco_of_everybody_is_diloco_with_heavy_ball": "noloco",
        "test_push_sum_corrects_for_what_a_worker_hears_too_much": "sgp",
        "test_workers_know_the_mix_of_the_estimates_of_their_neighbours": "choco",
    },
    "tests/optimizers/test_outer.py": {
        "test_delayed_nesterov_of_two_commits_by_hand": "async_diloco",
        "test_diloco_by_hand": "diloco",
        "test_fedopt_by_hand_without_correction_of_bias": "fedopt",
        "test_slowmo_by_hand": "slowmo",
    },
    "tests/optimizers/test_pulling.py": {
        "test_gem_commits_what_is_missing_to_the_velocity_of_momentum": "gem",
        "test_hogwild_reads_the_first_coordinates_before_it_writes": "hogwild",
    },
    "tests/optimizers/test_sandblaster.py": {
        "test_a_quadratic_takes_a_step_per_dimension_with_an_exact_line_search": "sandblaster"
    },
    "tests/optimizers/test_synchrony.py": {
        "test_backups_are_averaged_over_those_in_time_and_late_ones_dropped": "backup",
        "test_groups_average_inside_and_add_momentum_between_by_hand": "omnivore",
        "test_ssp_without_slack_is_a_barrier_with_summed_updates": "ssp",
    },
    "tests/optimizers/test_unequal.py": {
        "test_ca2fl_by_hand": "ca2fl",
        "test_fedprox_with_long_windows_has_a_known_limit": "fedprox",
        "test_iag_by_hand_and_what_it_forgets": "iag",
        "test_rescaled_by_hand": "rescaled",
        "test_tables_lead_to_the_minimum_of_the_sum_at_any_speeds": "ace ringleader",
    },
    "tests/optimizers/test_windows.py": {
        "test_post_local_sgd_stands_between_synchronous_sgd_and_averaging": "post_local",
        "test_zealous_downpour_at_a_server_that_is_always_free_is_downpour_with_window_1": "zealous",
    },
}

#: setting, method, what it was checked against, and how it differs from its authors' code
PARTS = (
    (
        "fragments.count",
        "Streaming DiLoCo (arXiv:2501.18512)",
        "whole runs of pytorch/torchft, also with blending and overlap",
        "By default, torchft begins its overlap earlier.",
    ),
    (
        "local=muon",
        "with DiLoCo, MuLoCo (arXiv:2505.23725)",
        EQUATIONS_ONLY,
        "As its code reads, it has no Nesterov term, another factor for a matrix's shape, and one learning rate for "
        "Muon and AdamW.",
    ),
    (
        "compression=powersgd",
        "PowerSGD (arXiv:1905.13727)",
        f"its [compression of ResNet-18]({PAGE}#compression-of-resnet-18-by-powersgd); the factors, by their equations",
        "Every worker has its own factors. The authors' workers average each factor by all-reduce.",
    ),
    (
        "compression=sparse_loco",
        "SparseLoCo (arXiv:2508.15706)",
        "a whole run of its authors' code, given their server rule",
        "The server takes the mean over all workers. That code averages each coordinate over the workers that sent it, "
        "so its outer step is longer: 3 to 6 times with 8 workers on a one-layer GPT. Chunks are flat, and not square.",
    ),
    (
        "compression=ef21",
        "EF21 (arXiv:2106.05203)",
        EQUATIONS_ONLY,
        "The first message is compressed too, and the authors' is not.",
    ),
    ("compression=qsgd", "QSGD (arXiv:1610.02132)", EQUATIONS_ONLY, "None is known."),
    (
        "fold=centered_clipping",
        "centered clipping (arXiv:2012.10333)",
        f"a [published accuracy]({PAGE}#centered-clipping-under-attack)",
        "It clips commits, so with local steps `fold.radius` is the paper's radius times the learning rate.",
    ),
)


def find_level(optimizer: str) -> str | None:
    """Return the strongest kind of evidence for an optimizer; None if there is none."""
    levels = [evidence.level for evidence in EVIDENCE if optimizer in evidence.optimizers]
    if find_equation_tests(optimizer):
        levels.append(EQUATIONS_ONLY)
    return min(levels, key=LEVELS.index, default=None)


def find_equation_tests(optimizer: str) -> list[str]:
    """Return the files whose tests check an optimizer's equations."""
    return [file for file, tests in EQUATIONS.items() if optimizer in " ".join(tests.values()).split()]


def describe_evidence(optimizer: str) -> str:
    """Return a paragraph on what an optimizer was checked against; tests of its equations only if there is no more."""
    sentences = [evidence.text for evidence in EVIDENCE if optimizer in evidence.optimizers]
    sentences = sentences or [f"See `{file}`." for file in find_equation_tests(optimizer)]
    return "\n".join([f"**Checked against {find_level(optimizer)}.**", *sentences])
