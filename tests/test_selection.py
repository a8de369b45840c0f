"""What CI promises to cover is not marked slow, and what `make test` promises is not marked at all."""

import pytest

from distopt.config import GROUPS, choices
from tests.conftest import COLLECTED, on_ray

QUICK = {
    "ray": "test_every_commit_is_applied_once_and_the_budget_is_used_up[adag]",
    "sim": "test_every_checkpoint_leads_to_the_same_end[Single-overrides0]",
    "vectorized": "test_every_checkpoint_leads_to_the_same_end[Batched-overrides8]",
    "replay": "test_the_replay_of_a_run_has_the_same_bits[adag]",
    "browser": "test_everything_is_shown_at_first",
    "docs": "test_the_references_are_fresh",
    "wheel": "test_every_module_and_every_configuration_is_in_the_wheel",
}
RECOVERY = "test_a_run_survives_a_killed_worker_and_resumes_after_a_signal"
ON_RAY = {
    "restore": "test_a_killed_server_and_a_killed_run_go_on_from_the_last_checkpoint",
    "lost worker": "test_a_killed_worker_fails_the_run_and_keeps_its_records",
    "replacement": "test_a_disturbed_run_applies_every_commit_once[easgd-replace]",
    "shards": "test_all_parts_of_a_snapshot_have_the_bits_of_one_server",
    "regions": "test_a_run_on_real_processes_is_repeated_bit_by_bit[halos]",
    "gossip": "test_rounds_have_the_numbers_of_virtual_time_and_of_their_replay",
    "all-reduce": "test_two_workers_have_the_numbers_of_a_server_and_a_rings_bytes",
    "two nodes": "test_each_server_is_on_the_node_of_its_region",
    "federated recovery": "test_a_killed_worker_and_a_resumed_run_end_where_simulation_does",
    "hierarchical recovery": f"{RECOVERY}[4-optimizer=hierarchical optimizer.period=3]",
    "per-shard recovery": f"{RECOVERY}[4-optimizer=dynsgd launcher.servers=2 launcher.consistency=per_shard]",
    "preemption": "test_a_signal_to_every_process_of_a_job_loses_nothing",
}


@pytest.fixture
def in_ci(request):
    """The tests that CI runs, if the whole suite was collected."""
    if request.config.args_source != pytest.Config.ArgsSource.TESTPATHS:
        pytest.skip("a part of the tests only")
    return [item for item in request.config.stash[COLLECTED] if not item.get_closest_marker("slow")]


def names(items):
    return {name for item in items for name in (item.name, item.originalname)}


def test_every_optimizer_is_held_to_the_contract(in_ci):
    assert {f"test_contract[{name}]" for name in choices("optimizer")} <= names(in_ci)


def test_every_choice_of_every_group_is_composed(in_ci):
    test = "test_every_file_in_conf_composes_and_is_explained"
    assert {f"{test}[{group}-{name}]" for group in GROUPS for name in choices(group)} <= names(in_ci)


def test_every_mechanism_has_a_case_on_real_processes(in_ci):
    assert set(ON_RAY.values()) <= names(item for item in in_ci if on_ray(item))


def test_every_launcher_and_what_surrounds_them_is_quick(in_ci):
    assert set(choices("launcher")) <= set(QUICK)
    assert set(QUICK.values()) <= names(item for item in in_ci if not item.get_closest_marker("thorough"))
