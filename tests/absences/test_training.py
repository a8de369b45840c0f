"""Whole runs whose workers come and go: against NumPy, resumed, replayed, and against real workers."""

import numpy as np
import pytest

import distopt
from distopt.cli import main
from distopt.errors import ConfigError
from distopt.launchers import sim
from distopt.launchers.inprocess import engine_plan
from distopt.runs import results
from distopt.training.checks.warnings import warnings_of
from distopt.training.worker.worker_programs import draw_initial_values
from distopt.trees import named
from scripts.chaos.disturb import recorded
from scripts.tools.processes import Launched
from tests.absences.tools import CONTINUE, RATE, ROUNDS, WINDOW, build_task, list_overrides, write_trace
from tests.clients import tools as clients
from tests.clients.equations import COMMON, METHODS, expected, matrix
from tests.clients.tools import trained

pytestmark = pytest.mark.vectorized

RANDOM = f"{CONTINUE} cluster.failures.mean_time_s=0.15 cluster.failures.downtime_s=0.04"
FEDBUFF = "optimizer=fedbuff optimizer.buffer=2 workers=8 clients.share=0.5 cluster=heterogeneous"


def descend(experiment, client, theta):
    """Return the parameters after a client's window."""
    curvature, optimum = (array[experiment.problem.shards[client][0]] for array in experiment.problem.dataset.train)
    return optimum + (1 - RATE * curvature.astype(float)) ** WINDOW * (theta - optimum)


def read_start(experiment):
    (start,) = draw_initial_values(experiment)[0].values()
    return np.array(start, float)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fragments", "overrides"), [(1, "launcher.exchange=allreduce"), (2, ""), (2, "launcher.width=4")]
)
def test_diloco_averages_those_present_and_the_others_rejoin_from_the_center(tmp_path, fragments, overrides):
    trace = write_trace(tmp_path, "3,0,3 1,2,5 0,4,5 2,9,", ROUNDS)
    experiment = build_task(f"optimizer=diloco fragments.count={fragments} {trace} {overrides}")
    center, velocity, replicas, bases = read_start(experiment), np.zeros(4), {}, {}
    for number in range(14):
        is_absent = [number == 4, 2 <= number < 5, number >= 9, number < 3]
        replicas = {k: replicas.get(k, center.copy()) for k in range(4) if not is_absent[k]}
        bases = {k: bases.get(k, center.copy()) for k in replicas}
        replicas = {k: descend(experiment, k, theta) for k, theta in replicas.items()}
        part = np.split(np.arange(4), fragments)[number % fragments]
        delta = np.mean([replicas[k][part] - bases[k][part] for k in replicas], axis=0)
        velocity[part] = 0.9 * velocity[part] + delta
        center[part] += 0.7 * (delta + 0.9 * velocity[part])
        for k, theta in replicas.items():
            theta[part] = bases[k][part] = center[part]
    np.testing.assert_allclose(*trained(experiment).center.values(), center, atol=1e-5)


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["single", "batched", "chained"])
def test_fedbuff_trains_the_sampled_clients_from_the_centers_that_they_pulled(tmp_path, monkeypatch, engine):
    monkeypatch.setattr(engine_plan, "MANY", 1)
    width = {"single": 1, "batched": 4, "chained": "null"}[engine]
    trace = write_trace(tmp_path, " ".join(f"{client},0.05,0.15" for client in range(6)))
    experiment = build_task(f"{FEDBUFF} stop.updates=40 launcher.width={width} {trace}")
    run, centers, buffer = trained(experiment), [read_start(experiment)], 0
    for update, client, staleness in run.commits[["update", "client", "staleness"]].astype(int).to_numpy():
        pulled = centers[update - 1 - staleness]
        delay = (update - 1) // 2 - (update - 1 - staleness) // 2
        buffer = buffer + (descend(experiment, client, pulled) - pulled) / (1 + delay) ** 0.5
        centers.append(centers[-1] + (update % 2 == 0) * buffer / 2)
        buffer = buffer * (update % 2)
    assert (run.vectorized, run.commits["client"].nunique()) == (engine != "single", 8)
    assert {*run.commits.loc[run.commits["time_s"].between(0.06, 0.15), "client"]} == {6, 7}
    np.testing.assert_allclose(*run.center.values(), centers[-1], atol=1e-5)


@pytest.mark.slow
def test_sampled_clients_keep_their_state_through_absences(tmp_path):
    trace = write_trace(tmp_path, " ".join(f"{client},{client % 3},{client % 3 + 4}" for client in range(7)), ROUNDS)
    experiment = clients.built(f"{COMMON} {METHODS['scaffold']} {trace} epochs=6 budget=per_worker stop.updates=null")
    run = trained(experiment)
    rounds = [own["client"].astype(int).tolist() for _, own in run.commits.groupby("update")]
    assert ([*map(len, rounds)], min(rounds[2] + rounds[3])) == ([4] * 9, 7)
    start = matrix(named(draw_initial_values(experiment)[0]))
    np.testing.assert_allclose(matrix(run.center), expected("scaffold", start, rounds), atol=1e-5)


@pytest.mark.slow
def test_samples_that_are_gathered_ahead_are_those_of_the_client_that_is_drawn_later(tmp_path):
    trace = write_trace(tmp_path, " ".join(f"{client},0.05,0.15" for client in range(11)))
    overrides = f"optimizer=fedbuff local=sgd optimizer.window=2 clients.share=0.34 stop.updates=40 {trace}"
    resident, gathered = (
        trained(clients.built(f"{overrides} launcher.width=1 evaluate.clients=false dataset.resident={each}"))
        for each in ("true", "false")
    )
    np.testing.assert_allclose(resident.commits["loss"], gathered.commits["loss"], atol=1e-6)


@pytest.mark.slow
def test_an_asynchronous_rule_counts_the_clients_that_train_at_once_unless_it_keeps_a_row_for_each():
    def build_state(name):
        experiment = build_task(f"optimizer={name} workers=8 clients.share=0.25")
        return experiment.method.optimizer.server.init(draw_initial_values(experiment)[0], experiment.workers).rule

    assert 2 in [leaf for leaf in build_state("async_diloco") if np.shape(leaf) == ()]
    assert 8 in {len(leaf) for leaf in named(build_state("iag")).values() if leaf.ndim}
    assert build_task("optimizer=rennala workers=8 clients.share=0.25").method.optimizer.synchrony.period == 2


@pytest.mark.slow
@pytest.mark.parametrize("width", [1, "null"], ids=["single", "chained"])
def test_events_end_where_a_run_diverges_and_count_the_commits_before_them(tmp_path, monkeypatch, width):
    monkeypatch.setattr(engine_plan, "MANY", 1)
    overrides = f"optimizer=downpour local.learning_rate=30 {RANDOM} stop.updates=400 evaluate.every=400"
    run = distopt.run(list_overrides(f"{overrides} launcher.width={width} output={tmp_path}"))
    assert run.status == "diverged"
    returns = run.events[run.events["kind"] == "returned"]
    assert len(returns) > 1
    assert run.events["commits"].max() <= len(run.commits)
    for worker, sequence, commits in returns[["worker", "sequence", "commits"]].to_numpy():
        assert sequence == (run.commits["worker"][:commits] == worker).sum()


@pytest.mark.slow
def test_a_longer_run_replays_and_cannot_change_what_happens_to_failed_workers(tmp_path, capsys):
    overrides = f"optimizer=diloco fragments.count=2 {RANDOM} checkpoint.every=4 output={tmp_path}"
    first = distopt.run(list_overrides(overrides))
    with pytest.raises(ConfigError, match=r"launcher.on_worker_loss=null: the run to resume has continue"):
        distopt.run([f"resume={first.folder}", "stop.updates=30", "launcher.on_worker_loss=null"])
    longer = distopt.run([f"resume={first.folder}", "stop.updates=30"])
    assert longer.info["resumed"][0]["update"] > 0
    assert main(["replay", str(longer.folder)]) == 0
    assert capsys.readouterr().out.startswith("identical")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("overrides", "rows", "message"),
    [
        ("optimizer=diloco", "4,0,1", "line 2: there is no worker 4"),
        ("optimizer=sequential", "1,0,1", "only worker 0, so remove the others' rows, or set cluster.failures.trace="),
        ("optimizer=dpsgd", "0,0,1", "needs every worker in every round; give the absences in seconds"),
        ("optimizer=scaffold clients.share=0.75", "0,0,2 1,1,3", "fewer than 3 clients.*lower clients.share"),
        (f"optimizer=scaffold clients.share=0.5 {CONTINUE}", "0,0,2", "set launcher.on_worker_loss=null"),
        ("optimizer=fedbuff clients.share=0.5 local=adam", "", "clients have a state.*set local=sgd"),
        ("optimizer=aeasgd clients.share=0.5", "", "clients have a state.*choose fedbuff"),
        ("optimizer=ssp clients.share=0.5", "", "it needs workers that stay"),
        ("launcher.on_worker_loss=replace", "", "must be continue, or null to wait"),
    ],
)
def test_what_cannot_come_and_go_is_refused(tmp_path, overrides, rows, message):
    with pytest.raises(ConfigError, match=message):
        sim.check(build_task(f"{overrides} {write_trace(tmp_path, rows, ROUNDS)}"))


@pytest.mark.parametrize(("overrides", "is_idle"), [("cluster.failures.detection_s=3", True), (RANDOM, False)])
def test_the_time_to_notice_a_failure_has_no_effect_without_failures(overrides, is_idle):
    warnings = warnings_of(build_task(f"optimizer=diloco {overrides}"))
    assert ["detection_s=3 has no effect" in warning for warning in warnings] == [True] * is_idle


@pytest.mark.slow
@pytest.mark.threads
def test_real_asynchronous_workers_sample_clients(tmp_path, capsys):
    overrides = [
        each
        for each in list_overrides(f"{FEDBUFF} workers=5 stop.updates=60")
        if not each.startswith(("launcher", "cluster"))
    ]
    run = distopt.run([*overrides, "launcher=ray", f"output={tmp_path}"])
    assert (run.commits["client"] % 2 == run.commits["worker"]).all()
    assert any("some train 50% more often" in warning for warning in run.info["warnings"])
    assert main(["replay", str(run.folder)]) == 0


@pytest.mark.slow
@pytest.mark.ray
def test_a_simulation_ends_where_real_workers_do_that_lose_the_same_worker_at_the_same_update(tmp_path):
    folder, task = tmp_path / "results" / "run", ["optimizer=diloco", "optimizer.momentum=0.5", "model=logistic"]
    task += ["local=sgd", "workers=3", "epochs=null", "evaluate.every=100000"]
    real_only = ["name=run", "stop.seconds=100", "launcher.workers_per_actor=2", CONTINUE]
    with Launched("run", *task, *real_only, cwd=tmp_path) as launched:
        launched.wait_for(lambda: recorded(folder) > 10)
        launched.workers()[-1].kill()
        launched.wait_for(lambda: (folder / "events.arrow").is_file())
        before = recorded(folder)
        launched.wait_for(lambda: recorded(folder) > before + 10)
        launched.interrupt()
        launched.end()
    real = results.load(folder)
    lost = real.events[real.events["kind"] == "orphaned"]
    assert 0 < lost["update"].max() < real.summary["updates"]
    rows = " ".join(f"{worker},{update}," for worker, update in zip(lost["worker"], lost["update"], strict=True))
    task += [write_trace(tmp_path, rows, ROUNDS), f"stop.updates={real.summary['updates']}", f"output={tmp_path}"]
    simulated = distopt.run([*task, "launcher=sim", "launcher.width=1"])
    assert simulated.commits[["update", "worker"]].equals(real.commits[["update", "worker"]])
    with np.load(folder / "model.npz") as ours, np.load(simulated.folder / "model.npz") as theirs:
        for name in ours.files:
            np.testing.assert_allclose(ours[name], theirs[name], atol=1e-5)
