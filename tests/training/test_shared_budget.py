"""`budget=shared`, and the warning for workers that finish early without it."""

import numpy as np
import pytest

import distopt
from distopt.cli import main
from distopt.cluster import predict
from distopt.errors import ResultsError
from distopt.launchers.inprocess import engine_plan
from distopt.launchers.workload import cluster, workload
from distopt.report.ends import summary
from distopt.runner.extension import count_shared_commits
from distopt.runs.early_finishers import describe_early_finishers
from distopt.runs.unconverged import describe_health
from distopt.schema.choices import descriptions
from distopt.training.server.server import Server
from scripts.tools import folders
from tests.absences.tools import CONTINUE, ENGINES, HALF_ABSENT, ROUNDS, WINDOW, build_task, list_overrides, write_trace
from tests.clients.tools import built, trained
from tests.marks import threads

SLOW = "cluster.stragglers.workers=[0] cluster.stragglers.factor=3"
SHARED = f"budget=shared steps=40 stop.updates=null local.learning_rate=0.01 {SLOW}"
EVEN = "cluster.step.law=deterministic cluster.stragglers.workers=[3]"
TOTAL = 4 * 40
COSINE = "schedule=cosine schedule.warmup=0"


@pytest.mark.slow
@pytest.mark.parametrize("name", descriptions("optimizer"))
def test_a_run_ends_with_the_update_that_uses_up_the_total(name):
    experiment = build_task(f"optimizer={name} {SHARED}")
    commits = trained(experiment).commits
    steps = commits["steps"]
    assert steps[commits["update"] < commits["update"].max()].sum() < experiment.budget.steps.sum() <= steps.sum()
    assert commits.groupby("worker")["time_s"].max().min() > 0.75 * commits["time_s"].max()
    assert predict(cluster(experiment), workload(experiment))["steps"] == steps.sum()


@pytest.mark.slow
def test_equal_workers_behind_a_barrier_train_as_with_their_own_budgets():
    shared = trained(build_task(f"optimizer=diloco {SHARED} {COSINE}"))
    assert shared.commits.equals(trained(build_task(f"optimizer=diloco {SHARED} {COSINE} budget=per_worker")).commits)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["dpsgd", "hierarchical optimizer.regions=2"])
def test_gossip_and_regions_in_rounds_divide_unequal_budgets_evenly(name):
    overrides = f"optimizer={name} local=sgd optimizer.window=2 epochs=4 stop.updates=null clients.weighting=equal"
    own_limits = built(f"{overrides} budget=per_worker").budget.steps
    steps = trained(built(f"{overrides} budget=shared")).commits.groupby("worker")["steps"].sum()
    assert own_limits.min() < own_limits.max()
    assert set(steps) == {np.ceil(own_limits.mean())}


@pytest.mark.slow
@pytest.mark.vectorized
@pytest.mark.parametrize(
    ("overrides", "rows"),
    [
        ("optimizer=averaging cluster.failures.mean_time_s=3", ""),
        (f"optimizer=averaging cluster.failures.mean_time_s=1 cluster.failures.downtime_s=1 {CONTINUE}", ""),
        (f"optimizer=averaging {ENGINES['batched']}", HALF_ABSENT),
        ("optimizer=synchronous", "0,0,3 1,0,3 2,0,3"),
        ("optimizer=fednova optimizer.dynamic=true", "1,1,3"),
        ("optimizer=fedavg clients.epochs=33", "1,1,2"),
        ("optimizer=diloco fragments.count=2 fragments.overlap=1", "1,1,2"),
        ("optimizer=fedavg clients.share=0.75", "1,1,3 2,1,3"),
    ],
)
def test_behind_a_barrier_the_total_is_kept_whoever_is_absent(tmp_path, overrides, rows):
    trace = write_trace(tmp_path, rows, ROUNDS) if rows else ""
    experiment = build_task(f"{SHARED} {EVEN} steps=60 optimizer.window=50 {overrides} {trace}")
    commits = trained(experiment).commits
    assert 0 <= commits["steps"].sum() - experiment.budget.steps.sum() < 4
    assert predict(cluster(experiment), workload(experiment))["steps"] == commits["steps"].sum()
    slowness = np.where(commits.get("client", commits["worker"]) == 3, 3, 1)
    np.testing.assert_allclose(commits["compute_s"], 0.01 * slowness * commits["steps"])


def test_workers_that_return_together_share_the_last_round(tmp_path):
    trace = write_trace(tmp_path, " ".join(f"{worker},1.6,3" for worker in range(4)))
    commits = trained(
        build_task(f"optimizer=averaging {SHARED} steps=60 optimizer.window=50 {trace} {CONTINUE}")
    ).commits
    assert commits["steps"].tolist() == [50] * 4 + [10] * 4


@pytest.mark.slow
def test_a_run_with_a_cut_round_trains_for_longer_from_before_it(tmp_path):
    overrides = f"optimizer=averaging {SHARED} {write_trace(tmp_path, '1,1,2', ROUNDS)} output={tmp_path}"
    first = distopt.run(list_overrides(f"{overrides} checkpoint.every=1 cluster.failures.mean_time_s=0.2 {CONTINUE}"))
    longer = distopt.run([f"resume={first.folder}", "steps=60"])
    whole = distopt.run(list_overrides(f"{overrides} steps=60 cluster.failures.mean_time_s=0.2 {CONTINUE}"))
    assert first.commits.loc[first.commits["steps"] < WINDOW, "update"].nunique() > 0
    assert longer.info["resumed"][0]["update"] > 0
    assert longer.commits.equals(whole.commits)


@pytest.mark.slow
def test_no_checkpoint_after_a_cut_round_serves_a_longer_run(tmp_path):
    overrides = f"optimizer=averaging {SHARED} {write_trace(tmp_path, '1,1,2', ROUNDS)} output={tmp_path}"
    first = distopt.run(list_overrides(f"{overrides} checkpoint.every=1"))
    usable = count_shared_commits(build_task(f"{overrides} steps=60"), first)
    assert first.commits["steps"].iloc[-1] < WINDOW
    assert set(first.commits["steps"].iloc[:usable]) == {WINDOW}


@pytest.mark.slow
@pytest.mark.threads
@pytest.mark.parametrize("name", ["averaging", "synchronous"])
def test_real_workers_behind_a_barrier_count_their_steps_and_get_the_bits_of_equal_limits(tmp_path, name):
    settings = list_overrides(f"optimizer={name} {SHARED} {COSINE} output={tmp_path}")
    simulated = distopt.run(settings)
    real = distopt.run(
        [*(setting for setting in settings if not setting.startswith(("launcher", "cluster"))), CONTINUE]
    )
    columns = ["update", "worker", "steps", "rate", "loss"]
    assert real.commits[columns].equals(simulated.commits[columns])
    assert main(["replay", str(simulated.folder)]) == 0


@pytest.mark.slow
@pytest.mark.vectorized
@pytest.mark.parametrize("width", [1, 4, "null"], ids=["single", "batched", "chained"])
def test_schedule_and_evaluations_follow_the_total(monkeypatch, width):
    monkeypatch.setattr(engine_plan, "MANY", 1)
    overrides = f"optimizer=downpour {SHARED} {COSINE} launcher.width={width} evaluate.every=null evaluate.points=6"
    run = trained(build_task(overrides))
    pulled_steps = WINDOW * (run.commits["update"] - 1 - run.commits["staleness"])
    np.testing.assert_allclose(run.commits["rate"], 0.001 + 0.009 * np.cos(np.pi / 2 * pulled_steps / TOTAL) ** 2, 1e-5)
    assert run.evals["update"].unique().tolist() == [*range(0, 55, 9)]


@pytest.mark.slow
def test_a_schedule_at_the_server_spans_the_total_although_rounds_are_smaller(tmp_path):
    trace = write_trace(tmp_path, "2,0, 3,0,", ROUNDS)
    commits = trained(build_task(f"optimizer=synchronous optimizer.window=1 {SHARED} {COSINE} {trace}")).commits
    assert commits["clock"].unique().tolist() == [update / 2 for update in range(80)]
    assert commits["rate"].iloc[80] == pytest.approx(0.0055)


@pytest.mark.slow
@pytest.mark.parametrize(
    "overrides",
    [
        "optimizer=downpour",
        "optimizer=ringmaster optimizer.threshold=3 launcher.width=4",
        "optimizer=ssp",
        "optimizer=fedbuff optimizer.buffer=2 workers=8 clients.share=0.5 clients.epochs=2",
        "optimizer=adpsgd",
        "optimizer=halos optimizer.period=4",
        threads("optimizer=downpour launcher=ray"),
        threads("optimizer=adpsgd launcher=ray"),
        threads("optimizer=downpour launcher=ray launcher.servers=2"),
    ],
)
def test_a_run_trains_for_longer_and_replays(tmp_path, capsys, overrides):
    is_real = "launcher=ray" in overrides
    steps = 900 if is_real else 39  # a real run must last until the driver asks for a checkpoint
    settings = list_overrides(f"{SHARED} {COSINE} schedule.length={steps} steps={steps} {overrides} stop.updates=5000")
    settings += [f"checkpoint.every={steps // 4}", f"evaluate.every={steps}", f"output={tmp_path}"]
    settings = [setting for setting in settings if not (is_real and setting.startswith(("launcher.width", "cluster")))]
    first = distopt.run(settings)
    with pytest.raises(ResultsError, match=f"already used up steps={steps}"):
        distopt.run([f"resume={first.folder}", "stop.updates=6000"])
    longer = distopt.run([f"resume={first.folder}", f"steps={steps + 21}"])
    assert (first.status, longer.status) == ("done", "done")
    assert longer.info["resumed"][0]["update"] > 0
    assert longer.commits["steps"].sum() == (steps + 21) * longer.info["clients"]
    if not is_real:
        assert longer.commits.equals(distopt.run([*settings, f"steps={steps + 21}"]).commits)
    assert main(["replay", str(longer.folder)]) == 0
    assert "width=4" in overrides or capsys.readouterr().out.startswith("identical")


@pytest.mark.slow
def test_a_loss_that_rises_without_the_finished_workers_is_not_blamed_on_the_learning_rate(tmp_path):
    overrides = f"optimizer=downpour {SHARED} steps=300 local.learning_rate=0.02 evaluate.every=10 output={tmp_path}"
    own = distopt.run(list_overrides(f"{overrides} budget=per_worker"))
    assert "missing for the last 67 % of the time, in which the loss rose" in summary(own)
    assert describe_health(own).endswith("set budget=shared, so that all train until the end")
    for undistorted in ("", "budget=per_worker stop.updates=200", "budget=per_worker cluster.stragglers.factor=1.01"):
        assert describe_early_finishers(distopt.run(list_overrides(f"{overrides} {undistorted}"))) is None


@pytest.mark.parametrize(("noise", "is_blamed"), [(0.0, True), (0.08, False)])
def test_a_rise_within_the_noise_is_not_blamed_on_finished_workers(tmp_path, monkeypatch, noise, is_blamed):
    losses = [2.0, *[0.2, 0.2 + noise] * 4, 0.2, 0.3]
    rows = folders.evals(points=11, updates=100).assign(loss=np.repeat(losses, 2))
    run = distopt.load(folders.write(tmp_path / "run", eval_rows=rows, facts=folders.info(worker_steps=[1] * 4)))
    monkeypatch.setattr("distopt.runs.early_finishers._find_start_of_tail", lambda run: (95, run.summary["time_s"]))
    assert bool(describe_early_finishers(run)) == is_blamed


@pytest.mark.slow
def test_unequal_shards_behind_a_barrier_get_full_rounds(tmp_path):
    overrides = "launcher=sim model=logistic optimizer=averaging epochs=8 dataset.partition=dirichlet dataset.alpha=0.1"
    own = distopt.run(f"{overrides} output={tmp_path} budget=per_worker clients.weighting=equal")
    shared = distopt.run(f"{overrides} output={tmp_path}")
    assert "budget=shared" in describe_early_finishers(own)
    assert set(shared.commits.groupby("update").size()) == {4}
    assert 0 <= shared.commits["steps"].sum() - own.commits["steps"].sum() < 4


@pytest.mark.slow
@pytest.mark.threads
def test_real_regions_end_soon_after_their_total_and_replay(tmp_path, capsys):
    settings = list_overrides(f"optimizer=halos optimizer.period=4 {SHARED} steps=300 {COSINE} output={tmp_path}")
    run = distopt.run([setting for setting in settings if not setting.startswith(("launcher", "cluster"))])
    assert run.status == "done"
    assert 1200 <= run.commits["steps"].sum() < 1500
    assert main(["replay", str(run.folder)]) == 0
    assert capsys.readouterr().out.splitlines()[-1].startswith("identical")


@pytest.mark.slow
def test_regions_of_unequal_size_pass_through_one_schedule():
    commits = trained(build_task(f"optimizer=halos {SHARED} workers=5 cluster.stragglers.factor=1 {COSINE}")).commits
    np.testing.assert_allclose(commits.groupby("region")["clock"].max(), 40 - WINDOW, atol=WINDOW)


@pytest.mark.parametrize(("updates", "sizes"), [(None, [1, 2]), (3, [2]), (2, [])])
def test_the_sizes_of_the_last_rounds_follow_from_the_budgets(updates, sizes):
    budget = build_task("optimizer=averaging").budget._replace(steps=np.array([6, 5, 9, 30]), max_updates=updates)
    assert budget.list_last_round_sizes() == sizes


@pytest.mark.slow
@pytest.mark.threads
def test_a_real_server_compiles_every_size_of_round_before_the_clock_starts(tmp_path, monkeypatch):
    compiled = set()
    gather_origins = Server._gather_origins

    def note_size(server, workers, *arguments):
        if server.version == 0:
            compiled.add(len(workers))
        return gather_origins(server, workers, *arguments)

    monkeypatch.setattr(Server, "_gather_origins", note_size)
    own_steps = "budget=per_worker clients.weighting=equal dataset.partition=dirichlet"
    run = distopt.run(f"model=logistic optimizer=synchronous epochs=2 {own_steps} output={tmp_path}")
    assert compiled == set(run.commits.groupby("update").size()) > {4}


@pytest.mark.slow
@pytest.mark.vectorized
@pytest.mark.parametrize(
    "overrides", ["", ENGINES["batched"], "cluster=wan cluster.network.shared=true", threads("launcher=ray")]
)
def test_a_quorum_that_all_join_keeps_the_total(tmp_path, overrides):
    quorum = "optimizer=diloco optimizer.window=25 quorum.size=3 quorum.grace=30"
    settings = list_overrides(f"{SHARED} {quorum} {overrides} output={tmp_path}")
    run = distopt.run(
        [each for each in settings if not ("ray" in overrides and each.startswith(("launcher.width", "cluster")))]
    )
    assert run.commits["steps"].tolist() == [25] * 4 + [15] * 4
    assert main(["replay", str(run.folder)]) == 0
