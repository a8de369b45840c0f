"""How 0.4 guessed a metric's direction. Targets that rely on it keep working, with a warning."""

import re
from typing import Literal

HIGHER = re.compile(
    r"accura|(?<![a-z])(acc|auc|auroc|f1|m?iou|dice|precision|recall|psnr|ssim|r2|score|reward|correct|top_?\d+|"
    r"m?ap|mrr|ndcg|hits?|bleu|rouge|elbo|match|similarity)(?![a-z])"
)
LOWER = re.compile(r"loss|err|neg")


def guess_direction(name: str) -> Literal["higher", "lower"]:
    """Return the direction that a word in the name suggests; without such a word, lower is better."""
    return "higher" if HIGHER.search(name.lower()) and not LOWER.search(name.lower()) else "lower"
