"""An address that leads to one broker and then to another, as a DNS name or a load balancer does."""

import contextlib
import socket
import threading
import time

from harness import brokers, proc


class Switch:
    """A TCP proxy in front of the listener named `listener` of one broker.

    With a `delay`, each connection carries 64 KiB of responses in that many seconds, like a far one with that window.
    """

    def __init__(self, servers, listener, delay=0):
        self.delay, self.is_refusing = delay, False
        self.listener, [port] = listener, proc.free_ports(1)
        self.address, self._target, self._open, self._lock = f"127.0.0.1:{port}", None, [], threading.Lock()
        server = socket.create_server(("127.0.0.1", port))
        servers.defer(server.close)
        servers.defer(lambda: server.shutdown(socket.SHUT_RDWR))
        threading.Thread(target=self._accept, args=[server], daemon=True).start()

    def advertise(self, node):
        """Has a node that is not started yet name this address as its listener's."""
        advertised = node.properties["advertised.listeners"]
        node.properties["advertised.listeners"] = advertised.replace(node.address(self.listener), self.address)

    def lead_to(self, node):
        """Sends new connections to the node, and closes the others."""
        with self._lock:
            self._target = node.address(self.listener)
            _shut_down(self._open)
            self._open = []

    def connections(self):
        return sum(one.fileno() >= 0 for one in self._open[::2])

    def _accept(self, server):
        with contextlib.suppress(OSError):
            while near := server.accept()[0]:
                with self._lock, contextlib.suppress(OSError):
                    if self.is_refusing:
                        raise ConnectionRefusedError
                    far = brokers.connect(self._target, timeout=None)
                    self._open += [near, far]
                    for ends in ([near, far, 0], [far, near, self.delay]):
                        threading.Thread(target=_forward, args=ends, daemon=True).start()
                    continue
                near.close()


def _forward(source, sink, delay):
    with contextlib.suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(1 << 16):
            time.sleep(delay)
            sink.sendall(data)
    _shut_down([source, sink])
    source.close()


def _shut_down(sockets):
    for one in sockets:
        with contextlib.suppress(OSError):
            one.shutdown(socket.SHUT_RDWR)
