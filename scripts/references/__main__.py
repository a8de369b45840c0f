"""`python -m scripts.references`: write the generated pages of `docs/reference/`."""

import argparse

from scripts.references import pages


def main() -> None:
    """Write the pages."""
    argparse.ArgumentParser(prog="python -m scripts.references", description=__doc__).parse_args()
    for path, text in pages().items():
        path.parent.mkdir(exist_ok=True)
        path.write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main()
