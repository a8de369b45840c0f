"""The cases that `make test` and every CI run have, whatever they cost."""

BY_COMMAND = {
    "run": "tests/commands/test_own_files.py::test_a_command_replaces_only_its_own_tables_and_pages[sweep]",
    "tune": "tests/commands/test_own_files.py::test_a_command_replaces_only_its_own_tables_and_pages[tune]",
    "advise": "tests/commands/test_own_files.py::test_a_command_replaces_only_its_own_tables_and_pages[advise]",
    "benchmark": "tests/commands/test_own_files.py::test_a_command_replaces_only_its_own_tables_and_pages[benchmark]",
    "predict": "tests/optimizers/compression/test_runs.py::test_the_prediction_knows_the_bytes",
    "compare": "tests/commands/test_own_files.py::test_a_sweep_prints_its_own_runs_and_saves_the_whole_folders_table",
    "plot": "tests/commands/test_own_files.py::test_a_command_replaces_only_its_own_tables_and_pages[sweep]",
    "report": "tests/commands/test_own_files.py::test_a_command_replaces_only_its_own_tables_and_pages[sweep]",
    "export": "tests/trained/test_weights.py::test_the_export_has_the_saved_arrays_and_the_preprocessing",
    "replay": "tests/launchers/ray/test_ray.py::test_the_replay_is_bit_identical[adag]",
    "calibrate": "tests/cluster/test_calibrate.py::test_hydra_finds_the_file",
    "list": "tests/test_cli.py::test_list_names_every_choice",
    "doctor": "tests/test_cli.py::test_doctor_tells_what_there_is",
    "completion": "tests/commands/test_completion.py::test_bash_completes[distopt rep-offered1]",
}
BY_LAUNCHER = {
    "ray": "tests/launchers/ray/test_ray.py::test_every_commit_is_applied_once_and_the_budget_is_used_up[adag]",
    "sim": "tests/launchers/test_checkpoints.py::test_every_checkpoint_leads_to_the_same_end[Single-overrides0]",
    "vectorized": (
        "tests/launchers/test_checkpoints.py::test_every_checkpoint_leads_to_the_same_end[Batched-overrides3]"
    ),
    "replay": "tests/launchers/test_replay.py::test_the_replay_of_a_run_has_the_same_bits[adag]",
}
BY_ARTIFACT = {
    "study": "tests/commands/test_own_files.py::test_a_command_replaces_only_its_own_tables_and_pages[study]",
    "browser": "tests/report/page/test_browser.py::test_everything_is_shown_at_first",
    "docs": "tests/test_docs.py::test_the_references_are_fresh",
    "wheel": "tests/test_package.py::test_every_module_and_every_configuration_is_in_the_wheel",
}
RAY_MECHANISMS = {
    "restore": (
        "tests/launchers/ray/test_restore.py::test_a_killed_server_and_a_killed_run_go_on_from_the_last_checkpoint"
    ),
    "lost worker": (
        "tests/launchers/ray/test_faults.py::test_a_killed_worker_fails_the_run_and_keeps_its_records[agn]"
    ),
    "replacement": "tests/scripts/test_chaos.py::test_a_disturbed_run_applies_every_commit_once[easgd-replace]",
    "shards": (
        "tests/launchers/ray/test_servers.py::test_all_parts_of_a_snapshot_have_the_bits_of_one_server[settings0]"
    ),
    "regions": "tests/launchers/ray/test_regions.py::test_a_run_on_real_processes_is_repeated_bit_by_bit[halos]",
    "gossip": (
        "tests/launchers/ray/test_neighbours.py::"
        "test_rounds_have_the_numbers_of_virtual_time_and_of_their_replay[settings0-2]"
    ),
    "all-reduce": (
        "tests/launchers/ray/test_all_together.py::"
        "test_two_workers_have_the_numbers_of_a_server_and_a_rings_bytes[diloco]"
    ),
    "two nodes": "tests/launchers/ray/test_regions.py::test_each_server_is_on_the_node_of_its_region",
    "federated recovery": (
        "tests/launchers/ray/test_clients.py::test_a_killed_worker_and_a_resumed_run_end_where_simulation_does"
    ),
    "hierarchical recovery": (
        "tests/launchers/ray/test_recovery.py::"
        "test_a_run_survives_a_killed_worker_and_resumes_after_a_signal[4-optimizer=hierarchical optimizer.period=3]"
    ),
    "per-shard recovery": (
        "tests/launchers/ray/test_recovery.py::"
        "test_a_run_survives_a_killed_worker_and_resumes_after_a_signal"
        "[4-optimizer=dynsgd launcher.servers=2 launcher.consistency=per_shard]"
    ),
    "preemption": "tests/runner/test_stopping.py::test_a_signal_to_every_process_of_a_job_loses_nothing[15]",
}

IN_QUICK = {*BY_COMMAND.values(), *BY_LAUNCHER.values(), *BY_ARTIFACT.values()}
IN_CORE = set(RAY_MECHANISMS.values())
