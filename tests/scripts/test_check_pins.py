"""One environment in which the pins do not resolve fails the check."""

import pytest

from scripts import check_pins


@pytest.mark.parametrize(("broken", "code"), [(None, 0), (("3.14.0", "aarch64-apple-darwin"), 1)])
def test_a_conflict_of_the_pins_decides_the_exit_code(monkeypatch, capsys, broken, code):
    monkeypatch.setattr(check_pins, "find_conflict", lambda *target: "no solution" if target[:2] == broken else "")
    assert check_pins.main() == code
    assert capsys.readouterr().err.count("Python 3.14.0 on aarch64-apple-darwin") == code
