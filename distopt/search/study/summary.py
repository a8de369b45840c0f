"""What a study hands to the analysis of each finished workload."""

from distopt.analysis.study.workload import StudiedWorkload
from distopt.search.study.carry_out import Result


def summarize_result(result: Result) -> StudiedWorkload:
    """Return a result without what only a search needs."""
    workload, settings = result.workload, result.workload.settings
    return StudiedWorkload(
        name=workload.name,
        record=result.record,
        overrides=str(workload.overrides),
        is_timed=result.is_timed,
        sources=result.sources,
        reference=settings.reference,
        trials=result.allowed_trials,
        trial_seeds=settings.seeds,
        final_seeds=settings.final_seeds,
        cluster=workload.cluster,
        cluster_id=workload.cluster_id,
        conditions=workload.conditions._asdict(),
        model=workload.model,
        families=workload.families,
        fixed=workload.fixed,
    )
