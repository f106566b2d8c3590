"""Moves a thread, and the threads and processes that it starts, between network namespaces. Moving needs root."""

import contextlib
import os
from collections.abc import Iterator

CURRENT = "/proc/thread-self/ns/net"
# The namespace that the suites were started in: the only one that reaches the package registries.
ORIGINAL = f"/proc/self/fd/{os.open(CURRENT, os.O_RDONLY)}"


@contextlib.contextmanager
def _restored() -> Iterator[None]:
    with open(CURRENT) as before:
        try:
            yield
        finally:
            os.setns(before, os.CLONE_NEWNET)


@contextlib.contextmanager
def entered(path: str) -> Iterator[None]:
    """Runs the block in the namespace at `path`. A thread that is there already needs no privilege."""
    if os.path.samefile(path, CURRENT):
        yield
        return
    with open(path) as namespace, _restored():
        os.setns(namespace, os.CLONE_NEWNET)
        yield


@contextlib.contextmanager
def created() -> Iterator[None]:
    """Runs the block in a new namespace."""
    with _restored():
        os.unshare(os.CLONE_NEWNET)
        yield
