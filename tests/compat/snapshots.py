"""Where the files of earlier releases are."""

from pathlib import Path

RELEASES = Path(__file__).with_name("releases")
FIRST, SECOND = "7886642", "95efe95"
