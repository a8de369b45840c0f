"""What a process does with the memory that it frees."""

import os
import platform
import subprocess
import sys

import pytest

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="other C libraries stay as they are"),
]

CHOICES = ("MALLOC_ARENA_MAX", "PJRT_NPROC")
REUSE = """
import ctypes, threading
from distopt.system import process

process.keep_memory()
{before}
libc = ctypes.CDLL(None)
libc.malloc.restype, libc.free.argtypes = ctypes.c_void_p, [ctypes.c_void_p]


def count_resident_pages():
    with open("/proc/self/statm") as status:
        return int(status.read().split()[1])


def allocate():
    before, block = count_resident_pages(), libc.malloc(2**27)
    ctypes.memset(block, 1, 2**27)
    libc.free(block)
    print(count_resident_pages() - before > 1000)


threading.Thread(target=allocate).start()
"""


def keeps_block_of_thread(before="", **variables):
    environment = {name: value for name, value in os.environ.items() if name not in CHOICES} | variables
    command = [sys.executable, "-c", REUSE.format(before=before)]
    return {"True\n": True, "False\n": False}[subprocess.check_output(command, env=environment, text=True)]


def test_a_large_block_is_kept_only_where_no_threads_compete_for_one_arena():
    assert keeps_block_of_thread(PJRT_NPROC="1")
    assert not keeps_block_of_thread(PJRT_NPROC="2")
    assert not keeps_block_of_thread()


def test_the_user_may_choose_the_number_of_arenas():
    assert not keeps_block_of_thread(PJRT_NPROC="1", MALLOC_ARENA_MAX="8")
    assert keeps_block_of_thread(MALLOC_ARENA_MAX="1")


def test_nothing_is_kept_beside_a_large_model():
    assert not keeps_block_of_thread("process.expect_model(process.KEPT_UP_TO + 1)", PJRT_NPROC="1")
