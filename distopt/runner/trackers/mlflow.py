"""MLflow: the SQLite file `mlflow.db`, unless $MLFLOW_TRACKING_URI names another store.

View it with `mlflow ui --backend-store-uri sqlite:///PATH/mlflow.db`.
"""

import logging
import os
import re
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

os.environ.setdefault("MLFLOW_DISABLE_TELEMETRY", "true")

from mlflow.entities import Metric, Param
from mlflow.tracking import MlflowClient

from distopt.settings import flat
from distopt.system.files.lock import Claim

EXPERIMENT = "distopt"
LONGEST = 500  # characters of a parameter that MLflow accepts
STATUSES = {"done": "FINISHED", "stopped": "FINISHED", "interrupted": "KILLED"}


class MLflow:
    """Logs batches of metrics with the update as step, by its own client without global state."""

    def __init__(self, client: MlflowClient, run: str) -> None:
        self._client = client
        self._run = run

    def log(self, update: int, values: Mapping[str, float]) -> None:
        """Log one batch."""
        now = int(time.time() * 1000)
        self._client.log_batch(self._run, metrics=[Metric(name, value, now, update) for name, value in values.items()])

    def undo(self, update: int) -> None:
        """Leave what is there, which cannot be taken back."""

    def finish(self, status: str, summary: Mapping[str, Any]) -> None:
        """Log the summary's numbers and end the run."""
        numbers = {name: float(v) for name, v in summary.items() if isinstance(v, int | float)}
        self.log(int(summary.get("updates", 0)), {f"summary/{name}": value for name, value in numbers.items()})
        self._client.set_tag(self._run, "status", status)
        self._client.set_terminated(self._run, STATUSES.get(status, "FAILED"))


def start(config: Mapping[str, Any], info: Mapping[str, Any], folder: Path, place: Path) -> MLflow:
    """Open the database and begin a run with all settings as parameters."""
    place.mkdir(parents=True, exist_ok=True)
    for library in ("mlflow", "alembic"):
        logging.getLogger(library).setLevel(logging.WARNING)
    client, experiment = _open(place)
    where = os.path.abspath(folder)  # the same one, also if it was first given as `../runs`
    pattern = re.sub(r"[^\w/.-]", "_", where, flags=re.ASCII)  # a filter has no escapes, and `_` is any character
    runs = client.search_runs([experiment], f"tags.folder LIKE '{pattern}'") if config["resume"] else ()
    if known := [run for run in runs if run.data.tags.get("folder") == where]:
        client.update_run(known[0].info.run_id, status="RUNNING")
        return MLflow(client, known[0].info.run_id)
    tags = {"fingerprint": str(info["fingerprint"]), "folder": where}
    run = client.create_run(experiment, run_name=folder.name, tags=tags).info.run_id
    client.log_batch(run, params=[Param(key, str(value)[:LONGEST]) for key, value in flat(config).items()])
    return MLflow(client, run)


def _open(place: Path) -> tuple[MlflowClient, str]:
    """Return a client of the database and the experiment in it; only one process at a time may create them."""
    while not (claim := Claim(place / "mlflow.lock")).taken:
        time.sleep(0.1)
    try:
        given = os.environ.get("MLFLOW_TRACKING_URI")
        client = MlflowClient(given or _spell_url(place / "mlflow.db"))
        found = client.get_experiment_by_name(EXPERIMENT)
        artifacts = None if given else (place / "mlflow-artifacts").as_uri()
        return client, found.experiment_id if found else client.create_experiment(EXPERIMENT, artifacts)
    finally:
        claim.release()


def _spell_url(database: Path) -> str:
    """Return the URL from which SQLAlchemy reads this path; its releases differ in what they escape."""
    from sqlalchemy import URL  # which a store on a server does not need

    return URL.create("sqlite", database=str(database)).render_as_string()
