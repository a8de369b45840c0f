"""The process in which the jobs of `library` run, so that torch and its memory end with them.

Importing torch and transformers takes longer than most jobs, so a process can wait for a second one.
"""

import os
import signal
import subprocess
import sys
import threading
from contextlib import suppress
from multiprocessing.connection import Connection, Pipe

from tqdm import tqdm

from distopt.system import garbage, gpus

IDLE_SECONDS = 60.0  # after which a process that waits for another job ends
DONE = b"done"


class JobProcess:
    """A child process that does one job after another, until it is closed or idle, or its parent ends."""

    def __init__(self) -> None:
        self._connection, other_end = Pipe()
        program = f"import sys; sys.path[:] = {sys.path!r}; from {__name__} import serve; serve()"
        command = [sys.executable, "-c", program, str(other_end.fileno()), str(IDLE_SECONDS)]
        # On a busy machine, OpenMP's spinning threads take several times the processor time of the work itself.
        environment = {"OMP_WAIT_POLICY": "PASSIVE", **os.environ}
        with other_end:
            self._process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, env=environment, pass_fds=[other_end.fileno()]
            )

    def run(self, job: str) -> bool:
        """Do a job, and return whether the process has lived to its end."""
        try:
            self._connection.send_bytes(job.encode())
            return self._connection.recv_bytes() == DONE
        except EOFError, OSError:
            return False
        except BaseException:  # such as Ctrl-C, after which the job's folder is removed
            self._process.kill()
            self.close()
            raise

    def close(self) -> int:
        """Let the process end, and return its exit code."""
        self._connection.close()
        return self._process.wait()


def serve() -> None:
    """Do the jobs that a `JobProcess` sends. Ctrl-C also reaches the parent, which reports it."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    garbage.look_rarely()
    gpus.withhold()
    tqdm.set_lock(threading.RLock())  # in place of its semaphore, which `os._exit` would leave behind
    from distopt.pytorch.hf import library

    connection, idle_seconds = Connection(int(sys.argv[1])), float(sys.argv[2])
    timeout = None  # the first job is on its way
    while job := _receive_job(connection, timeout):
        library.main(job)
        timeout = idle_seconds
        sys.stdout.flush()
        with suppress(OSError):  # the parent has ended
            connection.send_bytes(DONE)
    sys.stderr.flush()
    os._exit(0)  # to take torch's objects apart takes seconds, and all results are in closed files


def _receive_job(connection: Connection, timeout: float | None) -> str | None:
    try:
        return connection.recv_bytes().decode() if connection.poll(timeout) else None
    except EOFError, OSError:
        return None
