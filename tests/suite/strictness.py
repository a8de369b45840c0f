"""A pytest plugin for CI: no test may be skipped, and our own code may call nothing deprecated.

On a user's machine, a test that lacks a browser, a data set or Linux is skipped, and deprecations are only listed.
"""

import pytest


def pytest_configure(config):
    for category in ("DeprecationWarning", "PendingDeprecationWarning", "FutureWarning"):
        config.addinivalue_line("filterwarnings", rf"error::{category}:(distopt|scripts|tests)\b")


def fail_if_skipped(report):
    if report.skipped and not hasattr(report, "wasxfail"):
        _, _, reason = report.longrepr
        report.outcome = "failed"
        report.longrepr = f"DISTOPT_STRICT_TESTS allows no skipped test. {reason}"
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport():
    return fail_if_skipped((yield))


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report():
    return fail_if_skipped((yield))
