"""Measures for how long no broker acknowledges a record of a partition: a process that keeps offering one to every broker.

It speaks the protocol itself, since a client library adds waits of its own. librdkafka lets partitions wait for each other, and leaves a
refused record alone for a second if its partition has just moved to the next leader's thread. What the load sees is reported as well.
"""
import contextlib
import socket
import struct
import sys
import threading
import time

TOPIC = "chaos-p"
# Between two records to a partition at a broker, in seconds: the precision of the measurement.
EVERY = 0.05
TIMEOUT = 8
# In the answer, behind the correlation id and one topic with one partition.
ERROR_AT = 4 + 4 + 2 + len(TOPIC) + 4 + 4


def request(partition):
    """Produce of version 3 with acks=all and one empty record."""
    from kafka.record import MemoryRecordsBuilder

    builder = MemoryRecordsBuilder(2, 0, 1000)
    builder.append(int(time.time() * 1000), None, b"")
    builder.close()
    batch = bytes(builder.buffer())
    head = struct.pack(">hhihhhiih", 0, 3, 0, 0, -1, -1, TIMEOUT * 1000, 1, len(TOPIC))
    body = head + TOPIC.encode() + struct.pack(">iii", 1, partition, len(batch)) + batch
    return struct.pack(">i", len(body)) + body


def acknowledged(broker, frame):
    """Sends the request again and again, and yields the time of sending of each that succeeds."""
    while True:
        with contextlib.suppress(OSError, struct.error), socket.create_connection(broker.split(":"), 2) as link, link.makefile("rb") as answers:
            link.settimeout(TIMEOUT)
            while True:
                sent = time.monotonic()
                link.sendall(frame)
                answer = answers.read(*struct.unpack(">i", answers.read(4)))
                if struct.unpack_from(">h", answer, ERROR_AT) == (0,):
                    yield sent
                time.sleep(EVERY)
        time.sleep(EVERY)


def main(bootstrap, partitions):
    """Prints for each acknowledgement its partition, the time of sending, and the seconds since the partition's previous one."""
    last, lock = {}, threading.Lock()

    def offer(broker, partition, frame):
        for sent in acknowledged(broker, frame):
            with lock:
                now = time.monotonic()
                print(partition, sent, now - last.get(partition, sent), flush=True)
                last[partition] = now

    for partition in range(int(partitions)):
        for broker in bootstrap.split(","):
            threading.Thread(target=offer, args=(broker, partition, request(partition))).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
