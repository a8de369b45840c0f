"""From the stored curves of a benchmark to standings under each condition, speed-ups and verdicts."""
