"""An embedding's gradient compiles to atomic additions. Compare-and-swap loops are far slower where indices repeat."""

import os
import subprocess
import sys

PROGRAM = """
import numpy as np
from tests.gpu.a100 import compile_for_gpu

table, tokens, rows = np.zeros((256, 64), "f4"), np.zeros(4096, "i4"), np.zeros((4096, 64), "f4")
compile_for_gpu(lambda table, tokens, rows: table.at[tokens].add(rows), table, tokens, rows)
"""


def test_a_scatter_adds_atomically(tmp_path):
    flags = f"{os.environ['XLA_FLAGS']} --xla_dump_to={tmp_path} --xla_dump_emitter_re=ptx"
    subprocess.run([sys.executable, "-c", PROGRAM], env=os.environ | {"XLA_FLAGS": flags}, check=True)
    atomics = [line for file in tmp_path.glob("*.ptx") for line in file.read_text().splitlines() if "atom." in line]
    print(*atomics, sep="\n")
    assert {".cas." in line for line in atomics} == {False}
