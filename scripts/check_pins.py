"""`make check-pins`: resolve the project under `constraints.txt` for every supported platform."""

import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[1]
PATCHES = (0, 99)  # some releases need a recent patch of Python
PINNED = ("dev", "hf")  # the extras that `make pins` resolves
#: by platform, the sets of extras that must install
PLATFORMS = {
    "x86_64-manylinux_2_28": (PINNED, ("cuda12", "cluster"), ("cuda13", "cluster")),
    "aarch64-manylinux_2_28": (PINNED,),
    "aarch64-apple-darwin": (PINNED,),
}
OLDEST_MACOS = "14.0"  # for which PyTorch has wheels
WITHOUT_WHEEL = "antlr4-python3-runtime"  # pure Python; any other source distribution might need a compiler


def find_conflict(python: str, platform: str, extras: tuple[str, ...]) -> str:
    """Return the resolver's explanation if the pins cannot be installed from wheels; empty if they can."""
    command = [sys.executable, "-m", "uv", "pip", "compile", "--quiet", "pyproject.toml", "-c", "constraints.txt"]
    command += [f"--python-version={python}", f"--python-platform={platform}"]
    command += ["--only-binary=:all:", f"--no-binary={WITHOUT_WHEEL}", *(f"--extra={extra}" for extra in extras)]
    environment = os.environ | {"MACOSX_DEPLOYMENT_TARGET": OLDEST_MACOS, "UV_PYTHON_DOWNLOADS": "never"}
    for source in (["--offline"], []):  # uv's cache spares hundreds of requests, once it has the packages' lists
        process = subprocess.run([*command, *source], cwd=ROOT, env=environment, capture_output=True, text=True)
        if process.returncode == 0:
            return ""
    return f"uv ended with {process.returncode}\n{process.stderr}"


def main() -> int:
    """Print every conflict; return 1 if there is one."""
    version = (ROOT / ".python-version").read_text(encoding="utf-8").strip()
    pythons = [f"{version}.{patch}" for patch in PATCHES]
    targets = [
        (python, platform, extras) for python in pythons for platform in PLATFORMS for extras in PLATFORMS[platform]
    ]
    failures = 0
    for python, platform, extras in targets:
        if conflict := find_conflict(python, platform, extras):
            print(f"Python {python} on {platform} with [{','.join(extras)}]: {conflict}", file=sys.stderr)
            failures += 1
    print(f"constraints.txt resolves for {len(targets) - failures} of {len(targets)} environments")
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())
