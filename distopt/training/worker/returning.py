"""The state with which a simulated worker returns from an outage, in both engines."""

from typing import Any, NamedTuple

import jax
import jax.numpy as jnp

from distopt.compat.corrections import KEPT_ESTIMATES, PRESENT_CENTER
from distopt.rules import Params, Reply, Seat, State
from distopt.rules.alignment import align_state, restore_intact_state
from distopt.training.pipeline import statistics
from distopt.training.pipeline.adoption import choose_leaves, trace_adoption
from distopt.training.pipeline.outages import Outage, list_outages
from distopt.training.pipeline.stages import unwrapped
from distopt.training.pipeline.trial import adopt_reply, strip_for_adopt, trial_window
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.method import Method
from distopt.training.plan.shapes import replies
from distopt.training.worker.restart import restart_worker
from distopt.training.worker.state import LocalState, WorkerState
from distopt.trees import either


class ServerView(NamedTuple):
    """What a returning worker gets from its server."""

    pulled: Params | Seat
    version: Any
    state: State  # of the server rule, which has the model state that commits carry
    reply: Reply | None  # of the last update, if `Returns.needs_reply`


class Returns:
    """Decides what a worker keeps over an outage; its methods are pure.

    | part | after a crash | after missed rounds |
    |---|---|---|
    | parameters | the center; its own in an ensemble | the same, and its own in elastic averaging |
    | inner optimizer, rule state | fresh | kept; behind a barrier, the rule adopts the last round's reply |
    | model state that commits carry | as the server evaluates it | the same |
    | other model state | that of its last commit | the same |
    """

    def __init__(self, experiment: Experiment) -> None:
        outages = list_outages(experiment.config)
        budget = experiment.budget
        self.are_expected = bool(outages)  # else a worker only starts late or is replaced, by `restart_worker`
        self.needs_reply = False
        result = experiment.method.optimizer.result
        self._is_member = bool(result and result.members)  # the server then has the parameters of its last commit
        self._keeps_replica = False
        self._restores_intact_state = KEPT_ESTIMATES.is_in(experiment.config["release"])
        self._updates_window_state_once = PRESENT_CENTER.is_in(experiment.config["release"])
        if Outage.MISSED_ROUNDS in outages and budget.clients == budget.workers:
            rules = unwrapped(experiment.config, experiment.problem.layout)
            self._keeps_replica = rules.worker.conserves or self._is_member
            self.needs_reply = budget.may_miss_rounds and replies(experiment) and not self._keeps_replica

    def restart(
        self, method: Method, worker: Any, before: WorkerState, server: ServerView, outage: Outage
    ) -> WorkerState:
        """Return the state of a worker that is back, given its state `before` the outage."""
        model = before.model
        if carried := method.optimizer.carried:
            values = carried.of(server.state)
            model = statistics.put(model, jax.tree.map(lambda rows: rows[worker], values) if carried.each else values)
        if outage is Outage.CRASH:
            pulled = before.params if self._is_member else server.pulled
            return restart_worker(method, pulled, model, version=server.version)
        before = before._replace(model=model)
        if self._keeps_replica:
            return before
        kept = self._adopt_last_reply(method, before.kept, server) if self.needs_reply else before.kept
        state = restart_worker(method, server.pulled, model, kept)
        rule = restore_intact_state(state.rule, kept.rule) if self._restores_intact_state else state.rule
        return state._replace(rule=align_state(rule, server.version))

    def _adopt_last_reply(self, method: Method, kept: LocalState, server: ServerView) -> LocalState:
        """Return a state with what a reply has besides the center, such as SCAFFOLD's mean control variate.

        What depends on a window stays, since the worker has taken none.
        """
        if server.reply is None:
            return kept
        window = strip_for_adopt(trial_window(method.optimizer, server.pulled))
        adopted, rule = adopt_reply(method.optimizer, server.reply, window, kept.local, kept.rule)
        local = kept.local if adopted.local is None else adopted.local
        if self._updates_window_state_once:
            adoption = trace_adoption(method.optimizer, server.pulled, server.reply)
            rule = choose_leaves(adoption.state_follows_window, kept.rule, rule)
            local = kept.local if adoption.local_follows_window else local
        has_reply = jnp.asarray(server.version > 0)  # before any update it is a placeholder
        chosen: LocalState = either(has_reply, kept._replace(rule=rule, local=local), kept)
        return chosen
