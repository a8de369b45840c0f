"""`compare --table best`: each rival at its best setting on each workload."""

import io
import json
import re
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from scipy import stats

from distopt.analysis.comparison.sources import gather
from distopt.cli import main
from distopt.metrics.statistics import Interval
from distopt.report import page
from distopt.report.comparison.compare import compare_runs
from distopt.report.decimals import format_means
from distopt.report.table import render
from scripts.tools import folders
from tests.report.comparison.curves import read_table, write_run

#: the final accuracy and its time, by optimizer, workers and learning rate
PLAN = {
    ("adag", 4, 0.1): (0.9, 10),
    ("adag", 4, 0.2): (0.85, 2),
    ("agn", 4, 0.1): (0.8, 8),
    ("agn", 4, 0.2): (0.88, 6),
    ("adag", 16, 0.1): (0.6, 10),
    ("adag", 16, 0.2): (0.7, 10),
    ("agn", 16, 0.1): (0.95, 4),
    ("agn", 16, 0.2): (0.5, 4),
}
NOISE = (-0.01, 0, 0.01)


@pytest.fixture(scope="module")
def sweep(tmp_path_factory):
    folder = tmp_path_factory.mktemp("best")
    for (name, workers, rate), (final, arrival_s) in PLAN.items():
        for seed, noise in enumerate(NOISE):
            write_run(folder, name, final + noise, arrival_s, rate, workers=workers, seed=seed)
    return folder


def print_best(folder, capsys, *options):
    assert main(["compare", str(folder), "--table", "best", *options]) == 0
    return capsys.readouterr().out


@pytest.mark.slow
def test_each_cell_is_the_best_setting_with_its_interval(sweep, capsys):
    table = pd.read_csv(io.StringIO(print_best(sweep, capsys, "--format", "csv")), index_col="contender")
    assert table.index.tolist() == ["adag", "agn"]
    np.testing.assert_allclose(table[["workers=4", "workers=16"]], [[0.9, 0.7], [0.88, 0.95]])
    half = stats.t.ppf(0.975, 2) * stats.sem(NOISE)
    np.testing.assert_allclose(table["workers=4 high"] - table["workers=4"], half)
    assert table["workers=4 setting"].tolist() == ["learning_rate=0.1", "learning_rate=0.2"]
    assert table[["workers=4 best", "workers=16 best"]].to_numpy().tolist() == [[True, False], [False, True]]
    document = json.loads(print_best(sweep, capsys, "--format", "json"))
    assert [row["workers=16"] for row in document["rows"]] == pytest.approx([0.7, 0.95])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("format", "bold"),
    [
        ("table", r"(\S+) ± 0.025 \*"),
        ("markdown", r"\*\*(\S+) ± 0.025\*\*"),
        ("latex", r"\\textbf{\\boldmath (\S+) \$\\pm\$ 0.025}"),
    ],
)
def test_the_best_is_bold_and_the_caption_says_how_it_was_chosen(sweep, capsys, format, bold):
    printed = " ".join(print_best(sweep, capsys, "--format", format).split())
    assert re.findall(bold, printed) == ["0.900", "0.950"]
    assert "the best of 2 settings of inner learning rate, chosen by this value" in printed


@pytest.mark.slow
def test_the_report_has_the_same_table(sweep):
    html = page.render(compare_runs(gather([sweep])), [], sweep)
    assert re.findall(r"<b>(\S+) ± 0.025</b>", html) == ["0.900", "0.950"]


@pytest.mark.slow
def test_a_target_asks_for_times_and_chooses_the_settings_by_them(sweep, capsys):
    printed = read_table(sweep, capsys, "--table", "best", "--target", "0.8")
    assert "ADAG 2.00 * ∞ AGN 5.50 3.50 *" in printed
    assert printed.startswith("Simulated seconds to reach and hold validation accuracy ≥ 0.8; median of 3 seeds")


@pytest.mark.slow
def test_a_lower_loss_is_better(sweep, capsys):
    assert "ADAG 0.100 ± 0.025 * 0.300" in read_table(sweep, capsys, "--table", "best", "--metric", "loss")


@pytest.mark.slow
def test_data_sets_are_columns_and_a_name_means_one_method_in_all(tmp_path, capsys):
    write_run(tmp_path, "agn", 0.9, compression={"name": "none"})
    write_run(tmp_path, "adag", 0.8, compression={"name": "none"})
    write_run(tmp_path, "agn", 0.7, compression={"name": "sign"}, dataset={"name": "mnist"})
    assert [line for line in print_best(tmp_path, capsys, "--format", "markdown").splitlines() if " | " in line] == [
        "| optimizer | digits | mnist |",
        "| ADAG, uncompressed | 0.8000 | – |",
        "| AGN, uncompressed | **0.9000** | – |",
        "| AGN, scaled sign | – | 0.7000 |",
    ]


@pytest.mark.slow
def test_a_diverged_run_is_neither_chosen_nor_bold(tmp_path, capsys):
    diverged = folders.info("diverged")
    write_run(tmp_path, "adag", 0.99, facts=diverged)
    write_run(tmp_path, "agn", 0.8)
    write_run(tmp_path, "agn", 0.99, rate=1, facts=diverged)
    write_run(tmp_path, "agn", 0.99, rate=1, seed=1)
    assert "ADAG † 0.9900 AGN 0.8000 * " in read_table(tmp_path, capsys, "--table", "best")


@pytest.mark.slow
def test_the_variants_of_one_optimizer_are_rows_at_their_best_rates(tmp_path, capsys):
    for window, rate, final in ((1, 0.1, 0.7), (1, 0.2, 0.8), (8, 0.1, 0.9), (8, 0.2, 0.6)):
        write_run(tmp_path, "agn", final, rate=rate, optimizer={"name": "agn", "window": window})
    printed = read_table(tmp_path, capsys, "--table", "best", "--label", "window", "H")
    assert re.search(r"AGN validation accuracy ─+ H=1 0.8000 H=8 0.9000 \* .* H=1: learning_rate=0.2", printed)


@pytest.mark.slow
@pytest.mark.parametrize("options", ["--all", "--reference agn", "--columns te_area", "--target 1 --columns final"])
def test_an_option_that_would_be_ignored_is_refused(sweep, capsys, options):
    assert main(["compare", str(sweep), "--table", "best", *options.split()]) == 1
    assert options.split()[0] in capsys.readouterr().err


@pytest.mark.parametrize(
    ("means", "expected"),
    [
        ([(0.97541, 0.0034), (0.85, 0.12), (0.9, 0.02)], ["0.975 ± 0.003", "0.850 ± 0.120", "0.900 ± 0.020"]),
        ([(2.5, np.nan), (0.0004, np.nan), (3, np.nan)], ["2.50000", "0.00040", "3.00000"]),
        ([(1e-9, np.nan), (0.5, np.nan)], ["1.00e-09", "5.00e-01"]),
        ([(0.5, np.nan), (1e13, np.nan), (np.nan, np.nan)], ["0.5000", "1.00e+13", "–"]),
    ],
)
def test_means_have_the_same_decimals_and_none_vanishes(means, expected):
    assert format_means([Interval(mean, mean - half, mean + half) for mean, half in means]) == expected


def test_the_usual_latex_table_has_uniform_decimals_and_whole_updates():
    columns = {
        "final": [0.9, 0.8],
        "final_low": [0.899, 0.7],
        "final_high": [0.901, 0.9],
        "updates_to_target": [4.0] * 2,
    }
    assert render(pd.DataFrame(columns), "latex").splitlines()[4:6] == [
        r"0.900 $\pm$ 0.001 & 4 \\",
        r"0.800 $\pm$ 0.100 & 4 \\",
    ]


def test_a_tuning_has_its_own_numbers_and_settings(capsys):
    folder = Path(__file__).parents[1] / "compat" / "searches" / "0.4" / "tuning"
    (stored,) = pd.read_csv(folder / "table.csv").fillna({"setting": ""}).to_dict("records")
    document = json.loads(print_best(folder, capsys, "--format", "json"))
    (row,) = document["rows"]
    quantity = document["quantity"]
    assert row[quantity] == pytest.approx(stored.get("time_to_target_s", stored.get("final")))
    assert (row["contender"], row[f"{quantity} setting"]) == (stored["optimizer"], stored["setting"])
    assert "chosen by distopt tune" in document["caption"]
