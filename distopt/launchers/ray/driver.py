"""The supervision of a run's actors: collecting what they record, asking for checkpoints, and reacting to losses."""

import math
import time
from collections import Counter
from collections.abc import Callable, Generator, Iterable
from contextlib import suppress

from distopt.launchers.ray.evaluation import Evaluation
from distopt.launchers.ray.hosts.liveness import ActorTeam, Failure
from distopt.launchers.ray.hosts.recovery import wait_for_room
from distopt.launchers.ray.protocol import Report, SenderId
from distopt.launchers.ray.remote import Pending, wait_for_all
from distopt.launchers.ray.rescue import fetch_recent_parameters
from distopt.launchers.ray.stalls import FACTOR
from distopt.launchers.ray.startup import RunningActors
from distopt.launchers.ray.state_requests import StateRequest
from distopt.launchers.ray.transport import sockets
from distopt.launchers.ray.transport.link import POLL_S, Lost, start_thread
from distopt.launchers.saved_state import LoopState
from distopt.records import FINISHED, Checkpoint, Interrupted, News, Outcome, Row, Watch
from distopt.runs import checkpoints
from distopt.runs.checkpoint_plan import Due
from distopt.runs.stops import DONE, SIGNALLED, Cause, Stop
from distopt.system.files.scratch import NoRoom
from distopt.training.pipeline.statistics import collect_saved_arrays

SETTLE_S = 10.0  # after a failure, for workers to stop by themselves
REPLACEMENTS = 3  # of a worker in a row without a commit: after these, the next one would most likely die too


class Driver:
    """Supervises running actors.

    Args:
        running: the actors.
        watch: has the seconds of each phase, for checkpoints.
        interrupted: whether the user wants to stop.
        may_restart: whether all actors may be restarted from a checkpoint once more.
    """

    def __init__(
        self,
        running: RunningActors,
        watch: Watch,
        interrupted: Interrupted,
        may_restart: Callable[[Checkpoint | None], bool],
    ) -> None:
        experiment = running.experiment
        self.checkpoint = experiment.start  # the last one
        self.must_restart = False  # whether new actors are to continue, in place of a lost worker or server
        self._has_lost_server = False
        self._experiment = experiment
        self._actors = running.actors
        self._mode = running.actors.mode
        self._endpoints = running.endpoints
        self._monitor = running.monitor
        self._warnings: set[str] = set()  # of all processes, that were passed on
        self._teams = list(running.actors.teams)  # that are not lost
        self._watch = watch
        self._interrupted = interrupted
        self._may_restart = may_restart
        self._faults = experiment.spec.execution.faults
        self._evaluation = Evaluation(self._mode, running.actors.evaluator, running.actors.pool.create_evaluator)
        self._checkpointed_update = self.checkpoint.update if self.checkpoint else 0  # or that of a skipped one
        self._checkpoint_plan = experiment.spec.limits.checkpoints
        self._checkpoint_due = Due(self._checkpoint_plan, self._checkpointed_update)
        self._state_request: StateRequest | None = None  # until the checkpoint that it is for
        self._checkpointed_snapshots = 0  # that precede the last checkpoint
        self._replacements: Counter[int] = Counter()  # of each worker since its last commit
        self._servers_stop: Stop | None = None
        self._failure: Stop | None = None  # the first loss of a worker that training cannot survive
        self._failure_at_checkpoint: Stop | None = None  # such a loss, if a replacement first leads to a checkpoint
        self._kill_workers_at = math.inf
        self._uploads: list[Pending[None]] = []  # of the workers that are to be killed

    @property
    def _defers_evaluations(self) -> bool:
        """Whether snapshots wait for a checkpoint, since they would cross nodes. With GPUs any node may evaluate."""
        are_apart = self._mode.spreads_snapshots or self._actors.pool.layout.gpus > 0
        return are_apart and self._actors.placement.spans_nodes and not self._experiment.evaluation.goals

    def supervise_run(self) -> Generator[News, None, Outcome]:
        """Train and evaluate. `must_restart` then says whether new actors are to continue from `checkpoint`."""
        stop = yield from self._supervise_training()
        if self.must_restart:
            return stop.make_outcome()
        self._watch.enter("evaluate")
        center = None
        details = None
        try:
            if self._has_lost_server:
                self._mode.stop_surviving_servers(stop)
            updates = self._mode.close()
            if self._has_lost_server:
                yield from self._collect_news()
            center = collect_saved_arrays(self._mode.fetch_center(len(updates) - 1))
            yield News(center=center)
            details = self._describe_actors()
            stop = self._check_saved_update(stop, updates[-1])
            yield from self._evaluate_rest(stop)
            self._fetch_warnings()
        except Lost as error:
            if stop.cause is not Cause.FAILURE and self._are_servers_alive():
                problem = f"the final center cannot be fetched: {error}" if center is None else str(error)
                stop = Stop(Cause.FAILURE, problem)
            elif stop.cause is not Cause.FAILURE:
                stop = self._handle_server_loss(error, is_worth_restoring=stop.status in FINISHED)
        if center is None and self._has_lost_server and not self.must_restart:
            params = fetch_recent_parameters([team.actors[0] for team in self._teams])
            if params is not None:
                center = collect_saved_arrays(params)
                stop = stop._replace(reason=f"{stop.reason}; model.npz has a worker's latest parameters")
        yield News(warnings=self._take_new_warnings())
        return stop.make_outcome(center, details or self._describe_actors())

    def _supervise_training(self) -> Generator[News, None, Stop]:
        """Collect records until every worker has stopped, or all are to restart; return why training ended."""
        try:
            while self._monitor.is_anyone_training:
                self._monitor.is_ending = bool(self._failure or self._servers_stop or self._wanted_stop)
                if stop := self._handle_losses():
                    return stop
                self._forward_stop()
                yield from self._collect_news()
                if self._checkpoint_due(self._mode.latest_update) and not (self._failure or self._wanted_stop):
                    self._request_checkpoint()
                    yield from self._collect_news()  # a single server has it at once
            yield from self._collect_last_news()
            if self._needs_last_checkpoint:
                yield from self._take_last_checkpoint()
        except Lost as error:
            return self._handle_server_loss(error)  # this is the cause, whatever failures workers reported
        return self._failure or self._servers_stop or DONE

    @property
    def _wanted_stop(self) -> Stop | None:
        """The stop that is to follow the next checkpoint."""
        return self._failure_at_checkpoint or (SIGNALLED if self._interrupted() else None)

    def _forward_stop(self) -> None:
        if (stop := self._wanted_stop) is None or self._failure:
            return
        if self._checkpoint_plan.is_on:
            self._request_checkpoint(then=stop)
        else:
            self._mode.first_server.request_stop(stop)

    def _request_checkpoint(self, then: Stop | None = None) -> None:
        """Ask for a checkpoint once the workers keep their states, or skip it. The caller repeats this until then."""
        if self._checkpoint_plan.is_automatic:
            self._state_request = self._state_request or StateRequest([team.actors[0] for team in self._teams])
        try:
            if self._state_request is None or self._state_request.poll():
                self._mode.first_server.request_checkpoint(then)
        except NoRoom as error:
            sockets.warnings.add(checkpoints.describe_failure(str(error)))
            self._note_checkpoint(self._mode.latest_update)
            if then:
                self._mode.first_server.request_stop(then)

    @property
    def _needs_last_checkpoint(self) -> bool:
        """Whether a worker or the machine has failed. After `continue`, the lost workers would never return."""
        has_failed = self._failure or (self._servers_stop and self._servers_stop.is_by_machine)
        return bool(has_failed) and self._checkpoint_plan.is_on and not self._faults.continues_without_workers

    def _take_last_checkpoint(self) -> Generator[News]:
        """Save what a failure has left."""
        self._mode.wait_for(self._mode.first_server.take_last_checkpoint.submit())
        yield from self._collect_news()

    def _collect_last_news(self) -> Generator[News]:
        """Collect records until the servers have settled: they may exchange a little longer than workers."""
        deadline = time.monotonic() + self._faults.timeout_s
        while True:
            is_over = self._mode.check_settled() or self._failure is not None or time.monotonic() > deadline
            yield from self._collect_news()
            if is_over:
                return
            time.sleep(POLL_S)

    def _collect_news(self) -> Generator[News]:
        """Yield what the servers have recorded; the rows before a checkpoint come with it."""
        while True:
            report = self._mode.fetch_report(self._checkpointed_update)
            self._servers_stop = report.stop
            sockets.warnings.update(report.warnings)
            self._note_checkpoint(report.skipped_update)
            for row in report.commits:
                del self._replacements[row["worker"]]
            # Evaluations before a checkpoint belong to it: a resumed run no longer has their snapshots.
            snapshots = report.snapshots if report.checkpoint or not self._defers_evaluations else 0
            evals = self._evaluation.catch_up(snapshots, self._must_not_wait, wait=report.checkpoint is not None)
            if report.checkpoint and self._checkpoint_plan.is_automatic and self._teams:
                evals += self._evaluation.catch_up_on(self._teams[0].actors[0], snapshots, self._must_not_wait)
            news = News(report.commits, evals, events=report.events, warnings=self._take_new_warnings())
            if report.checkpoint is None:
                yield news
                return
            yield news._replace(checkpoint=self._download_checkpoint(report.checkpoint, report))

    def _must_not_wait(self) -> bool:
        """Return whether to stop waiting for an evaluation, which may share its GPU with a stalled worker."""
        return bool(self._wanted_stop or self._failure) or self._monitor.has_stall()

    def _note_checkpoint(self, update: int) -> None:
        """Count the time to the next checkpoint from one that was taken or skipped."""
        if update <= self._checkpointed_update:
            return
        self._checkpointed_update = update
        self._checkpoint_due.taken(update)
        if self._state_request and not self._wanted_stop:
            self._state_request.withdraw()
            self._state_request = None

    def _download_checkpoint(self, checkpoint: Checkpoint, report: Report) -> Checkpoint | None:
        """Return a reported checkpoint with its arrays, and with what the driver adds to it; None without room."""
        try:
            arrays = self._mode.first_server.fetch_checkpoint_arrays()
        except NoRoom as error:
            sockets.warnings.add(checkpoints.describe_failure(str(error)))
            return None
        finally:
            self._note_checkpoint(checkpoint.update)
        numbers = {**checkpoint.numbers, "speeds": list(self._experiment.budget.speeds)}
        self.checkpoint = self._read_loop_state().add_to(checkpoint._replace(arrays=arrays, numbers=numbers))
        self._checkpointed_snapshots = report.snapshots
        return self.checkpoint

    def _read_loop_state(self) -> LoopState:
        return LoopState(self._evaluation.last_update, self._evaluation.policy.held_since, self._watch.spent())

    def _handle_losses(self) -> Stop | None:
        """Wait a moment for lost workers, and deal with them; return a stop if all actors are to restart."""
        for team, failure in self._monitor.collect_failures(POLL_S):
            stop = self._apply_loss_policy(team, failure)
            if stop is None:
                continue
            if self.must_restart:
                return stop
            self._failure = self._failure or stop
            self._mode.first_server.request_stop(self._failure)
            self._kill_workers_at = min(self._kill_workers_at, time.monotonic() + SETTLE_S)
        if self._mode.deadlocks and time.monotonic() > self._kill_workers_at:
            self._end_stuck_workers()
        return None

    def _end_stuck_workers(self) -> None:
        """Kill the workers that wait for a lost one, once they have uploaded their latest center or no longer try."""
        self._uploads = self._uploads or [team.actors[0].upload_snapshots.submit() for team in self._teams]
        idle_s = time.monotonic() - max(self._kill_workers_at, self._monitor.sent_at)
        if wait_for_all(self._uploads, 0) or idle_s > self._faults.timeout_s:
            for team in self._monitor.kill_all():
                self._teams.remove(team)

    def _handle_server_loss(self, error: Lost, is_worth_restoring: bool = True) -> Stop:
        """Apply `launcher.on_server_loss`, and return the stop of these actors."""
        self._has_lost_server = True
        problem = f"the parameter server failed: {error}"
        if not (is_worth_restoring and self._faults.restores_servers):
            return Stop(Cause.FAILURE, problem)
        if self.checkpoint or self._faults.restarts_all:
            return self._prepare_restart(problem)
        return Stop(Cause.FAILURE, problem)

    def _apply_loss_policy(self, team: ActorTeam, failure: Failure) -> Stop | None:
        """Apply `launcher.on_worker_loss` to a lost team; return the stop if these actors cannot continue."""
        leaves_work = self._mode.lose_workers(team.workers, team.incarnation, failure.reason)
        self._teams.remove(team)
        team.kill()
        if not (failure.is_own_error or leaves_work):
            return None
        problem = f"{team.name} failed: {failure.reason}"
        if failure.is_own_error or self._failure:
            return Stop(Cause.FAILURE, problem, is_own=failure.is_by_setting)
        if not self._faults.survives_worker_loss:
            return self._fail_in_order(team, failure, Stop(Cause.FAILURE, problem))
        if self._faults.restarts_all:
            self._mode.ping_servers()  # its host may have had one
            return self._prepare_restart(problem)
        if self._faults.replaces_workers:
            return self._replace_team(team, failure)
        return None if self._monitor.is_anyone_training else Stop(Cause.FAILURE, f"no worker is left: {problem}")

    def _fail_in_order(self, team: ActorTeam, failure: Failure, stop: Stop) -> Stop | None:
        """Return the stop for a lost team, or put it off until its replacement has led to a checkpoint."""
        spans_nodes = self._actors.placement.spans_nodes
        if not (self._checkpoint_plan.is_on and self._mode.needs_replacement_for_checkpoint(spans_nodes=spans_nodes)):
            return stop
        self._failure_at_checkpoint = self._failure_at_checkpoint or stop
        return self._replace_team(team, failure)

    def _prepare_restart(self, problem: str) -> Stop:
        """Set `must_restart` once the cluster has room, and return the stop. Meanwhile the survivors stay."""
        if self._interrupted() or not self._may_restart(self.checkpoint):
            return Stop(Cause.FAILURE, problem)
        lack = self._wait_for_room(problem, "a restart")
        self.must_restart = lack is None
        return lack or Stop(Cause.FAILURE, problem)

    def _wait_for_room(self, problem: str, purpose: str, kept: Callable[[], Iterable[str]] = tuple) -> Stop | None:
        """Wait once for a host in place of a lost one; return the stop if none comes. See `wait_for_room`."""
        if wait_for_room(self._experiment, self._actors.pool.layout, self._interrupted, kept):
            return None
        waited = f"the cluster had no room for {purpose} within launcher.timeout={self._faults.timeout_s:g} seconds"
        return Stop(Cause.FAILURE, problem if self._interrupted() else f"{problem}; {waited}")

    def _replace_team(self, lost: ActorTeam, failure: Failure) -> Stop | None:
        """Host the workers of a lost team in new actors; return the stop if that cannot be done."""
        earlier = min(self._replacements[worker] for worker in lost.workers)
        if earlier >= REPLACEMENTS:
            return Stop(Cause.FAILURE, f"{lost.name} failed {earlier + 1} times in a row: {failure.reason}")
        pool = self._actors.pool
        if stop := self._wait_for_room(f"{lost.name} failed: {failure.reason}", "a replacement", pool.list_nodes):
            return stop
        for worker in lost.workers:
            self._replacements[worker] = earlier + 1
        sender = SenderId(lost.incarnation + 1, self._actors.epoch)
        team = pool.create_team(lost.workers, self._actors.client, self._mode.servers, sender)
        self._teams.append(team)
        speeds = self._experiment.budget.speeds
        self._monitor.start_team(team, lambda actor: actor.train_as_replacement.submit(self._endpoints, speeds))
        return None

    def _check_saved_update(self, stop: Stop, saved_update: int) -> Stop:
        """Return the stop of a run that saves the center of an update. It has not finished if later ones were lost."""
        if saved_update >= self._mode.latest_update:
            return stop
        problem = f"model.npz has the center of update {saved_update}, since later ones were lost"
        if stop.status in FINISHED:
            return Stop(Cause.FAILURE, problem)
        return stop if stop.cause is Cause.DIVERGENCE else stop._replace(reason=f"{stop.reason}; {problem}")

    def _evaluate_rest(self, stop: Stop) -> Generator[News]:
        """Evaluate the snapshots that are left. After a failure an actor's device may be stuck, so each has a deadline.

        Raises:
            Lost: no actor can evaluate, or a server is lost meanwhile.
        """
        if stop.cause is Cause.FAILURE:
            self._evaluation.limit_s = FACTOR * self._faults.timeout_s
        leaders = [team.actors[0] for team in self._teams]
        use_gpus = self._actors.pool.layout.gpus > 0
        for news in self._evaluation.finish(leaders, use_gpus, has_finished=stop.status in FINISHED):
            yield news
            if checkpoint := self._amend_final_checkpoint():
                yield News(checkpoint=checkpoint)

    def _amend_final_checkpoint(self) -> Checkpoint | None:
        """Return the last checkpoint again once the evaluations before it are made, which a resume would else undo."""
        checkpoint = self.checkpoint
        if checkpoint is None or self._evaluation.evaluated_snapshots != self._checkpointed_snapshots:
            return None
        return self._read_loop_state()._replace(seconds=LoopState.read(checkpoint).seconds).add_to(checkpoint)

    def _are_servers_alive(self) -> bool:
        try:
            self._mode.ping_servers()
        except Lost:
            return False
        return True

    def _fetch_warnings(self) -> None:
        """Ask all actors about their connections. During training the monitor's pings ask the workers."""
        workers = [actor for team in self._teams for actor in team.actors]
        actors = filter(None, [*self._mode.servers, *workers, self._evaluation.evaluator])
        for ping in [start_thread(actor.ping) for actor in actors]:
            with suppress(Lost):
                sockets.warnings.update(ping.result().warnings)

    def _take_new_warnings(self) -> list[str]:
        new_warnings = sockets.warnings - self._warnings
        self._warnings |= new_warnings
        return sorted(new_warnings)

    def _describe_actors(self) -> Row:
        """Return what `run.json` says about the actors that are alive."""
        details: Row = {"mode": self._experiment.mode}  # which colocated shards change
        if not self._has_lost_server:
            with suppress(Lost):
                details |= self._mode.describe()
        details["placement"] = self._actors.placement._asdict()  # when training began
        if evaluator := self._evaluation.evaluator:
            with suppress(Lost):
                details["placement"]["evaluator"] = evaluator.ping().node
        details["actors"] = []
        # At the same time, as in training: each measures how fast its device multiplies matrices.
        for description in [start_thread(actor.describe) for team in self._teams for actor in team.actors]:
            with suppress(Lost):
                details["actors"].append(description.result())
        details["cpus_per_actor"] = self._actors.pool.layout.cpus
        details["gpus_per_actor"] = self._actors.pool.layout.gpus
        if speeds := self._experiment.budget.speeds:
            details["speeds"] = list(speeds)
        return details
