"""Runs in threads, in every exchange mode, that are stopped or lose a process."""

import time

import distopt
from distopt.config import compose
from distopt.launchers.ray.driver import Driver
from distopt.launchers.ray.worker_loop import WorkerLoop
from distopt.runner.run import run_together
from distopt.runs import checkpoints
from distopt.system.signals import Interrupt
from tests.launchers.ray.recovery import last_checkpoint
from tests.launchers.ray.thread_group import replace_group
from tests.launchers.ray.thread_nodes import spread_actors
from tests.launchers.ray.threads import command

ROUNDS = 100
TASK = (
    "model=booth dataset=none model.noise=1 workers=2 local=adam local.learning_rate=0.01 optimizer.window=2 "
    f"steps={2 * ROUNDS} evaluate.every=4"
)
MODES = {
    "server": "optimizer=averaging",
    "asynchronous": "optimizer=adag",
    "shards": "optimizer=averaging launcher.servers=2",
    "asynchronous shards": "optimizer=adag launcher.servers=2",
    "allreduce": "optimizer=averaging launcher.exchange=allreduce",
    "overlapped allreduce": "optimizer=diloco launcher.exchange=allreduce fragments.overlap=1",
    "regions": "optimizer=hierarchical workers=4",
    "gossip": "optimizer=dpsgd",
    "pushed": "optimizer=dpsgd",
    "meetings": "optimizer=adpsgd",
}
#: whose runs have the same bits each time, also if they are resumed
REPEATABLE = ("server", "shards", "allreduce", "gossip", "pushed")


class Scene:
    """A run in which something happens once the driver knows of ten updates; the rest of it is slow."""

    def __init__(self, mode, folder, monkeypatch):
        self.mode = mode
        self.folder = folder
        self.words = [*TASK.split(), *MODES[mode].split(), f"output={folder}"]
        self.interrupt = Interrupt(listens=False)
        self._monkeypatch = monkeypatch
        if "allreduce" in mode:
            replace_group(monkeypatch, 2)
        if mode == "pushed":
            spread_actors(monkeypatch, 1, 2)

    def play(self, happen):
        collect, compute = Driver._collect_news, WorkerLoop._compute_window
        happenings = [happen]

        def collect_news(driver):
            if driver._mode.latest_update >= 10 and happenings:
                happenings.pop()(driver)
            return collect(driver)

        def compute_slowly(*given):
            time.sleep(0.04)
            return compute(*given)

        with self._monkeypatch.context() as patch:
            patch.setattr(Driver, "_collect_news", collect_news)
            patch.setattr(WorkerLoop, "_compute_window", compute_slowly)
            (run,) = run_together([compose(self.words)], interrupt=self.interrupt)
        return run

    def stop(self, driver):
        self.interrupt.requested = True

    def assert_continues(self, cut, *, is_exact=True):
        """Check that the same command completes a run, and repeats none of its updates."""
        assert last_checkpoint(cut.folder) == cut.commits["update"].max() >= 10, cut.info["warnings"]
        run = distopt.run(self.words)
        assert (run.folder, run.status) == (cut.folder, "done"), run.info["reason"]
        assert [entry["lost_commits"] for entry in run.info["resumed"]] == [0]
        assert len(run.commits) == ROUNDS * run.config["workers"]
        assert set(range(0, ROUNDS, 4)) <= set(run.evals["update"])
        assert not (run.folder / checkpoints.FOLDER).exists()
        replayed = command("replay", str(run.folder), cwd=self.folder)
        assert replayed.returncode == 0, replayed.stdout + replayed.stderr
        if is_exact:
            assert all(event["kept"] for event in run.events.to_dict("records") if event["kind"] == "returned")
        if is_exact and self.mode in REPEATABLE:
            whole = distopt.run(self.words)
            assert (run.folder / "model.npz").read_bytes() == (whole.folder / "model.npz").read_bytes()
        return run
