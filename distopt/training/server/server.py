"""The parameter server: the single writer of the center. No I/O, no clock; the same object in every launcher."""

import math
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property
from typing import Any, NoReturn

import jax
import jax.numpy as jnp
import numpy as np

from distopt.records import Row, commit_row
from distopt.rules import DistributedOptimizer, Evaluated, Links, Message, Params, Reply, State
from distopt.rules.peering import Gone, Peering
from distopt.system import process
from distopt.training.pipeline.trial import trial_commit
from distopt.training.server.admission import Admission, Verdict
from distopt.training.server.messages import (
    FINITE,
    Applied,
    Delivery,
    Diverged,
    Dropped,
    Misfit,
    diverged,
    diverged_at_server,
)
from distopt.training.server.nonfinite import all_finite, sift
from distopt.training.server.update import Folded, compile_fold, distance_program, finish, idle
from distopt.trees import fetched, owned, tree_bytes


class Server:
    """A server rule with versions, staleness, quorums and detection of duplicates.

    With `guarded`, the server refuses commits that are not finite or not of the right shape. A refused commit keeps its
    place in the order but is left out of the update, and its worker starts over from the center. Every update then
    waits until it is computed. Without `guarded`, such a commit ends training.

    With a `peering` workers exchange with neighbours: the replies are what they hear, and the center stays as it is.
    With `members` only these of the workers commit; the others have servers of their own.
    """

    def __init__(
        self,
        optimizer: DistributedOptimizer,
        center: Params,
        workers: int,
        program: Callable[..., Folded] | None = None,
        *,
        guarded: bool = False,
        peering: Peering | None = None,
        members: Sequence[int] | None = None,
    ) -> None:
        self.optimizer = optimizer
        self._members = members
        self.peering = peering
        self._guarded = guarded
        self._fold = program or compile_fold(optimizer)
        self.reset(center, workers)

    def reset(self, center: Params, workers: int) -> None:
        """Start over from a center, at version 0."""
        self.center = center
        self._reset_state(workers)
        self.admission = Admission(self.optimizer.synchrony, workers, self._members)
        self.pending: dict[int, Delivery] = {}
        self.applied = [0] * workers  # sequence number of each worker's last commit that was applied or dropped
        self.pulled = [center] * workers  # the center each worker last pulled
        self.replies: list[Reply] = [center] * workers
        self._latest: Reply | None = None  # what the last update replied, also to the late; None: the center
        self.gone: dict[int, Gone] = {}  # lost workers whose neighbours go on without them
        self.refused: set[int] = set()  # workers whose last commit was refused: their reply is the center
        self._together = self.optimizer.synchrony.barrier(workers)
        self._emptied = False

    def _reset_state(self, workers: int) -> None:
        self.state: State = ()  # freed first, as the state of all clients may fill the memory
        if self.optimizer.visits:
            process.hand_back_memory()  # small arrays would soon split the block, so that it holds no second table
        self.state = owned(lambda: self.optimizer.server.init(self.center, workers))  # they get donated

    @property
    def _everyone(self) -> Sequence[int]:
        """Return the workers that commit to this server."""
        return range(len(self.pulled)) if self._members is None else self._members

    @property
    def version(self) -> int:
        """Return the number of updates applied."""
        return self.admission.version

    @property
    def active(self) -> set[int]:
        """Return the workers whose budget is not used up."""
        return self.admission.active

    def waits(self, worker: int) -> bool:
        """Return whether a worker waits: for the quorum of its commit, for slower workers, or to start."""
        return worker in self.pending or worker in self.admission.held or worker in self.admission.late

    def deliver(self, delivery: Delivery) -> Applied | None:
        """Take a commit; return its effect if it is dropped or completes a quorum, else None.

        Sequence numbers at or below the last applied one, and commits already waiting for the quorum, change nothing.
        `rows`, which may be called later, tells whether the commits of the update were finite.

        Raises:
            Misfit: the commit is not of the right shape, and the server is not guarded.
        """
        worker = delivery.worker
        if delivery.flaw and not self._guarded:
            which = f"commit {delivery.sequence} of worker {worker}"
            raise Misfit(f"update {self.version + 1}: {which} is refused: {delivery.flaw}")
        if delivery.sequence <= self.applied[worker] or worker in self.pending:
            return None
        verdict = self.admission.commit(worker, delivery.last, delivery.partner)
        dropped = None
        if verdict.late is None:
            self.pending[worker] = delivery
        else:
            self.applied[worker] = delivery.sequence
            self.refused.discard(worker)
            version = self.version - bool(verdict.committers)
            dropped = Dropped(delivery._replace(message=None), verdict.late, version)
        if not verdict.committers and dropped is None:
            return None
        return self._carry_out(verdict)._replace(dropped=dropped)

    def close(self) -> Applied | None:
        """Make the update whose grace time is over, if there is one."""
        verdict = self.admission.close()
        return self._carry_out(verdict) if verdict.committers else None

    def forget(self, worker: int) -> None:
        """Drop a worker's commit that waits for its quorum."""
        self.admission.forget(worker)
        self.pending.pop(worker, None)

    def lose(self, workers: Sequence[int]) -> list[Applied]:
        """Continue without lost workers; return the updates and answers that waited only for them."""
        for worker in workers:
            self.forget(worker)
        found = []
        for worker in workers:
            verdict = self.admission.lose(worker)
            if verdict.committers or verdict.released:
                found.append(self._carry_out(verdict))  # before the next verdict, which may be another update
        return found

    def suspend(self, worker: int) -> Applied | None:
        """Continue without a worker until it pulls the center; return the answers that waited only for it."""
        verdict = self.admission.suspend(worker)
        return self._carry_out(verdict) if verdict.committers or verdict.released else None

    def join(self, worker: int) -> None:
        """Wait again for a worker that had used up its budget."""
        self.admission.join(worker)

    def save(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """Return the state between two updates for `load`: arrays, and numbers that JSON can hold."""
        numbers = {"admission": self.admission.save(), "applied": list(self.applied), "refused": sorted(self.refused)}
        pulled = [self.pulled[worker] for worker in self._everyone]
        arrays = {"center": self.center, "state": self.state, "pulled": pulled}
        if self._latest is None:
            return arrays, numbers
        return arrays | {"latest": self._latest}, numbers | {"has_latest": True}

    def load(self, arrays: Mapping[str, Any], numbers: Mapping[str, Any]) -> None:
        """Restore what `save` returned; workers must send commits that waited for their quorum again."""
        self.center, self.state, self._latest = arrays["center"], arrays["state"], arrays.get("latest")
        self.admission.load(numbers["admission"])
        self.applied, self.pending = list(numbers["applied"]), {}
        for worker, pulled in zip(self._everyone, arrays["pulled"], strict=True):
            self.pulled[worker] = pulled
        self.replies, self.refused = [self.center] * len(self.pulled), set(numbers["refused"])

    def pull(self, worker: int) -> Params:
        """Note that a worker pulls the center without a commit, and return the center.

        In meetings it gets its value instead, and for a sampled client with a state that client's `Seat`.
        """
        self.admission.pull(worker)
        self.pulled[worker] = self.center
        if self.peering and self.peering.meetings:
            values = self.result
            return jax.tree.map(lambda leaf: leaf[worker], values.params if isinstance(values, Evaluated) else values)
        visits = self.optimizer.visits
        return (visits and visits.seat(self.state, worker)) or self.center

    def finish(self) -> None:
        """Apply what the rule still keeps when training is over: an update without commits."""
        held = self.version % self.optimizer.synchrony.period
        if not held or self._emptied:
            return
        self._emptied = True
        self._idle(self.optimizer.synchrony.period - held, finish)
        self.admission.version += 1

    def _idle(self, updates: int, make: Callable[..., tuple[Params, State]] = idle) -> None:
        """Apply updates without commits: the rule counts them, and they add nothing."""
        self.center, self.state = self._idle_program(make, self.center, self.state, np.int32(updates))

    @cached_property
    def _idle_program(self) -> Callable[..., tuple[Params, State]]:
        message, _ = jax.eval_shape(lambda center: trial_commit(self.optimizer, center), self.center)
        quorum = self.optimizer.synchrony.quorums(len(self.pulled))[-1]
        return jax.jit(lambda make, c, state, n: make(self.optimizer, c, state, message, n, quorum), static_argnums=0)

    @property
    def result(self) -> Params | Evaluated:
        """Return what is evaluated and kept: the center, or a copy of the optimizer's `Result`."""
        if not self.optimizer.keeps_more:
            return self.center
        found = self.optimizer.evaluated(self.center, self.state)
        return jax.tree.map(jnp.copy, found)  # a copy, because the state gets donated

    def warm_up(self, message: Message) -> None:
        """Compile the update for full quorums of commits shaped like `message`; at version 0 it changes nothing."""
        message = jax.tree.map(lambda m: jnp.zeros(m.shape, m.dtype), message)
        for q in self.optimizer.synchrony.quorums(len(self.pulled)):
            whence = self._whence(range(q), [0] * q, [1] * q)
            all_finite(jax.block_until_ready(self._fold(self.center, self.state, [message] * q, *whence)).update.center)
            self._reset_state(len(self.pulled))  # making it again takes less memory than a copy
            if (pulled := whence[3]) is not None:
                distance_program(self.center, pulled)

    def _whence(
        self, workers: Sequence[int], staleness: Sequence[int], steps: Sequence[int], partner: int | None = None
    ) -> tuple[Any, ...]:
        """Return what the update now due is told besides messages: the arguments of `fold_lists` from `worker` on."""
        pulled = None if self._together else [self.pulled[worker] for worker in workers]
        told = (*(np.array(each, np.int32) for each in (workers, staleness, steps)), pulled)
        if self.peering is None:
            return told
        heard = self.peering.heard(max(1, self.version), workers, partner, self.gone)
        return *told, Links(jnp.asarray(heard.sources), jnp.asarray(heard.weights))

    def _carry_out(self, verdict: Verdict) -> Applied:
        """Update the center if there is a quorum, and answer the released workers."""
        before, deliveries = self.center, [self.pending.pop(worker) for worker in verdict.committers]
        pulled, measured, told = None, dict[str, Any](), dict[int, Reply]()
        if deliveries:
            steps, partner = [d.steps for d in deliveries], deliveries[0].partner
            whence = self._whence(verdict.committers, verdict.staleness, steps, partner)
            pulled = whence[3]
            measured, told = self._update(deliveries, *whence)
        for d in deliveries:
            self.applied[d.worker] = d.sequence
        replies = self._reply(verdict, told)
        heads = [d._replace(message=None) for d in deliveries]
        refused = tuple(self.refused.intersection(verdict.committers))
        staleness = list(verdict.staleness)
        after = self.center if deliveries and not (self._guarded or self.peering) else None
        return Applied(self.version, before, heads, staleness, pulled, replies, measured, refused, after=after)

    def _update(self, deliveries: list[Delivery], *whence: Any) -> tuple[dict[str, Any], dict[int, Reply]]:
        """Update the center; return what was measured of the commits, and the rule's own replies."""
        messages, workers = [d.message for d in deliveries], [d.worker for d in deliveries]
        kept = list(range(len(deliveries)))
        if self._guarded:
            loss = [d.measured["loss"] for d in deliveries]
            folded, kept, measured = sift(self._fold, self.center, self.state, messages, loss, *whence)
            accepted = {workers[i] for i in kept}
            self.refused = self.refused.union(workers) - accepted
            if folded is None:
                if self.optimizer.synchrony.period > 1:  # the refused update keeps its place in the period
                    self._idle(1)
                return measured, {}
        else:
            folded = self._fold(self.center, self.state, messages, *whence)
            measured = {"commit_norm": folded.norm, **folded.update.metrics}
        self.center, self.state, told = folded.update.center, folded.update.state, folded.update.replies
        return measured, dict(zip((workers[i] for i in kept), told or (), strict=bool(told)))

    def _reply(self, verdict: Verdict, told: Mapping[int, Reply]) -> dict[int, Reply]:
        """Return the replies of the answered workers, from the rule (`told`) or the center, and note what they pull."""
        synchrony = self.optimizer.synchrony
        answered = [k for k in verdict.released if synchrony.answered(self.applied[k]) or k in self.refused]
        if verdict.committers and synchrony.max_staleness is not None:
            self._latest = next(iter(told.values()), None)
        for worker in answered:
            self.admission.pull(worker)
            self.pulled[worker] = self.center
            refused = self._latest is None or worker in self.refused
            self.replies[worker] = told.get(worker, self.center if refused else self._latest)
        return {worker: self.replies[worker] for worker in answered}

    def measure(self, applied: Applied) -> Applied:
        """Start to compute how far the center has moved since each committer pulled, and whether it is finite."""
        if "distance" in applied.measured:
            return applied
        q = len(applied.deliveries)
        distance = np.zeros(q) if applied.pulled is None else distance_program(applied.before, applied.pulled)
        checked = {} if applied.after is None else {FINITE: all_finite(applied.after)}
        return applied._replace(measured={**applied.measured, **checked, "distance": distance}, pulled=None, after=None)

    def _take_back(self, applied: Applied, reason: str) -> NoReturn:
        """Return to the center before an update, and raise Diverged."""
        self.admission.version, self.center = applied.version - 1, applied.before
        raise Diverged(reason)

    def rows(self, applied: Applied, time_s: float = 0.0) -> list[Row]:
        """Return the rows of a dropped commit and of an update's commits; wait until the update is computed.

        Args:
            applied: what `deliver` returned.
            time_s: when it was applied, on the launcher's clock.

        Raises:
            Diverged: a loss, a commit or the new center is not finite; the center is set back to before the update.
        """
        applied = self.measure(applied)
        gone = applied.dropped
        deliveries = [*applied.deliveries, *([gone.delivery] if gone else [])]
        told = [{**d.measured, **d.columns} for d in deliveries]
        measured, told = fetched((applied.measured, told))
        finite_center = measured.pop(FINITE, True)
        if not self._guarded:
            for d, norm, window in zip(applied.deliveries, measured.get("commit_norm", ()), told, strict=False):
                if not (math.isfinite(window["loss"]) and math.isfinite(norm)):
                    self._take_back(applied, diverged(applied.version, d.worker, window["loss"], norm))
            if not finite_center:
                self._take_back(applied, diverged_at_server(applied.version))

        def row(d: Delivery, update: int, staleness: int, values: Mapping[str, Any], accepted: int = 1) -> Row:
            met = {} if d.partner is None else {"partner": d.partner}
            return commit_row(
                update,
                d.worker,
                staleness,
                time_s,
                steps=d.steps,
                samples=d.samples,
                sequence=d.sequence,
                bytes_up=d.bytes_up,
                bytes_down=d.bytes_down,
                compute_s=d.compute_s,
                exchange_s=d.exchange_s,
                server_s=d.server_s,
                accepted=accepted,
                **met,
                **{name: float(value) for name, value in values.items()},
            )

        rows = []
        if gone:
            unknown = dict.fromkeys(("commit_norm", "distance"), math.nan)
            rows.append(row(gone.delivery, gone.version, gone.staleness, told.pop() | unknown, accepted=0))
        for i, (d, staleness, window) in enumerate(zip(applied.deliveries, applied.staleness, told, strict=True)):
            own = {name: value[i] if value.ndim else value for name, value in measured.items()}
            rows.append(row(d, applied.version, staleness, window | own))
        if self._guarded:
            for each in rows:
                each["refused"] = int(each["accepted"] == 1 and each["worker"] in applied.refused)
                if each["refused"]:  # answered with the center, whatever the rule replies
                    each["bytes_down"] = tree_bytes(applied.before) * (1 + self.optimizer.worker.pull)
        return rows
