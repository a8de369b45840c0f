"""Reports as files."""

from distopt.report.page import REPORT, render


def write_page(comparison, problems, folder):
    return REPORT.write(folder, render(comparison, problems, folder).encode())
