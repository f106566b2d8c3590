"""Child processes that never outlive the test run, free ports, and polling with a deadline."""

import contextlib
import functools
import itertools
import os
import pathlib
import re
import signal
import socket
import subprocess
import time

# The default deadline in seconds. It is generous, because short forms run on saturated machines.
DEADLINE = 120
# Below the ephemeral range, so that no outgoing connection takes a port before its broker listens on it.
PORTS, PORTS_PER_PROCESS = range(10_000, 32_000), 1_000

_children = []
_ports_tried = itertools.count()


class Failed(AssertionError):
    """A command failed, or a deadline passed."""


def spawn(args, env=None, **options):
    """Starts a child in a process group of its own. The kernel kills it when the calling thread ends."""
    env = {**os.environ, **{key: str(value) for key, value in (env or {}).items()}}
    child = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *map(str, args)], start_new_session=True, env=env,
                             **{"stdin": subprocess.DEVNULL, **options})
    _children.append(child)
    return child


def kill(child):
    """Sends SIGKILL to the child's process group and waits for the child."""
    if child in _children:
        _children.remove(child)
        # The id of a child that has been reaped may belong to an unrelated process by now.
        if child.returncode is None or not os.path.exists(f"/proc/{child.pid}"):
            with contextlib.suppress(ProcessLookupError):
                os.killpg(child.pid, signal.SIGKILL)
    child.wait()


def kill_all():
    while _children:
        kill(_children[-1])


def run(args, *, timeout=300, stdin=None, expect=0, **options):
    """Runs a command and returns its stdout and stderr as one text. For `expect`, see `check_exit`."""
    child = spawn(args, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, **options)
    try:
        out = child.communicate((stdin or "").encode(), timeout=timeout)[0].decode(errors="replace")
    except subprocess.TimeoutExpired as error:
        raise Failed(f"still running after {timeout} s: {args}\n{(error.output or b'')[-3000:]}") from None
    finally:
        kill(child)
    return check_exit(args, child.returncode, out, expect)


def check_exit(args, code, out, expect):
    """Returns `out` if the exit code is as expected: a number, None for any, or "failure" for any but 0."""
    if expect is None or (code != 0 if expect == "failure" else code == expect):
        return out
    raise Failed(f"exit code {code}: {' '.join(map(str, args))}\n{out[-3000:]}")


class Program:
    """A background process that appends its output to a file, and can be killed and started again.

    With `split_stderr`, stderr goes to another file, so that it cannot garble lines that a test parses.
    """

    def __init__(self, command, log, split_stderr=False, **options):
        self.command, self.log, self.options = command, log, options
        self.stderr = log.with_suffix(".err") if split_stderr else log
        self.process, self._read_to = None, 0

    def start(self):
        with open(self.log, "ab") as log, open(self.stderr, "ab") as stderr:
            self.process = spawn(self.command, stdout=log, stderr=stderr, **self.options)
        return self

    def kill(self):
        if self.process:
            kill(self.process)

    def restart(self, pause=0.0):
        """Kills the process, and starts it again after `pause` seconds."""
        self.kill()
        time.sleep(pause)
        self.start()

    @property
    def alive(self):
        return self.process is not None and self.process.poll() is None

    def output(self):
        return self.log.read_text(errors="replace") if self.log.exists() else ""

    def tail(self):
        return "".join(path.read_text(errors="replace")[-3000:] for path in dict.fromkeys((self.log, self.stderr)))

    def new_lines(self):
        """Returns the complete lines that were written since the previous call."""
        with open(self.log, "rb") as log:
            log.seek(self._read_to)
            data = log.read()
        data = data[:data.rfind(b"\n") + 1]
        self._read_to += len(data)
        return data.decode(errors="replace").splitlines()

    def assert_alive(self):
        if not self.alive:
            raise Failed(f"{self.log} ended with exit code {self.process.returncode}:\n{self.tail()}")

    def wait_until(self, what, condition, **options):
        """Like `wait_until`, but fails at once if the process ends."""
        def attempt():
            # The process may fulfill the condition just before it ends, so its state is read first.
            was_alive = self.alive
            return condition() or (None if was_alive else self.assert_alive())

        return wait_until(what, attempt, **options)

    def wait_for_output(self, text):
        self.wait_until(f"{self.log} contains {text!r}", lambda: text in self.output(), timeout=300)

    def finish(self, timeout=300):
        """Waits for exit code 0 and returns the output."""
        check_exit(self.command, self.process.wait(timeout), self.tail(), 0)
        return self.output()


def cpu_seconds(pid):
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def machine_cpu_seconds():
    """Returns the busy time of all processors, including what a hypervisor has taken."""
    user, nice, system, _, _, irq, softirq, steal = map(int, pathlib.Path("/proc/stat").read_text().split()[1:9])
    return (user + nice + system + irq + softirq + steal) / os.sysconf("SC_CLK_TCK")


def machine_read_mb():
    """Returns how much the machine has read from its disks."""
    return int(re.search(r"pgpgin (\d+)", pathlib.Path("/proc/vmstat").read_text())[1]) * 1024 / 1e6


def memory_kib(pid, field="VmRSS"):
    return int(re.search(rf"{field}:\s+(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1])


def _bind(port):
    sock = socket.socket()
    try:
        sock.bind(("127.0.0.1", port))
    except OSError:
        sock.close()
        return None
    return sock


@functools.cache
def _port_range():
    """Reserves a range of ports for this process by binding the first of them for as long as the process lives."""
    for first in PORTS[::PORTS_PER_PROCESS]:
        if reservation := _bind(first):
            return range(first + 1, first + PORTS_PER_PROCESS), reservation
    raise Failed("every range of ports is reserved by another test process")


def free_ports(count):
    """Returns unused ports of this process's range. It takes them in turn, so that old clients reach no new broker."""
    ports, found = _port_range()[0], []
    while len(found) < count:
        port = ports[next(_ports_tried) % len(ports)]
        if sock := _bind(port):
            sock.close()
            found.append(port)
    return found


def wait_until(what, condition, *, timeout=DEADLINE, every=0.05):
    """Polls `condition` and returns its first true value."""
    deadline = time.monotonic() + timeout
    while not (value := condition()):
        if time.monotonic() > deadline:
            raise Failed(f"not within {timeout} s: {what}")
        time.sleep(every)
    return value


def eventually(action, *, retry_on=AssertionError, timeout=DEADLINE):
    """Repeats `action` until it stops raising `retry_on`, and returns its result."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            return action()
        except retry_on:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)
