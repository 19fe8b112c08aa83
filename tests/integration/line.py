"""Emulates a network link with limited bandwidth, delay and packet loss.

    python line.py DEVICE DEVICE MBIT_PER_S ROUND_TRIP_S LOSS

The program creates two TAP devices, prints "ready", and forwards packets until stdin is closed. The
kernel's netem does the same, but many kernels lack it.
"""

import fcntl
import os
import select
import struct
import sys
import time
from collections import deque
from contextlib import suppress
from random import Random

TUNSETIFF, IFF_TAP, IFF_NO_PI = 0x400454CA, 0x0002, 0x1000
"""Constants from linux/if_tun.h for creating a TAP device."""
BUFFER_S = 0.1
"""The maximum queueing delay. Packets that would wait longer are dropped, as by a router."""


class Direction:
    def __init__(self, source, target, bytes_per_s, delay_s, loss):
        self.source = source
        self._target = target
        self._bytes_per_s = bytes_per_s
        self._delay_s = delay_s
        self._loss = loss
        self._random = Random(source)
        self._free_at = 0.0
        self.under_way = deque()
        """The packets in transit, as (arrival time, packet) pairs."""

    def take(self, now):
        with suppress(BlockingIOError):
            for _ in range(64):
                packet = os.read(self.source, 2048)
                if self._free_at < now + BUFFER_S and self._random.random() >= self._loss:
                    self._free_at = max(self._free_at, now) + len(packet) / self._bytes_per_s
                    self.under_way.append((self._free_at + self._delay_s, packet))

    def deliver(self, now):
        while self.under_way and self.under_way[0][0] <= now:
            with suppress(OSError):  # the device is not up yet
                os.write(self._target, self.under_way.popleft()[1])


def tap(name):
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI))
    return device


def carry(one, other, mbit_per_s, round_trip_s, loss):
    shape = mbit_per_s * 1e6 / 8, round_trip_s / 2, loss
    directions = Direction(one, other, *shape), Direction(other, one, *shape)
    while True:
        due = [way.under_way[0][0] - time.monotonic() for way in directions if way.under_way]
        wait_s = max(min(due), 0.0005) if due else None
        ready, _, _ = select.select([sys.stdin, one, other], [], [], wait_s)
        if sys.stdin in ready:
            return
        for direction in directions:
            if direction.source in ready:
                direction.take(time.monotonic())
            direction.deliver(time.monotonic())


if __name__ == "__main__":
    devices = [tap(name) for name in sys.argv[1:3]]
    print("ready", flush=True)
    carry(*devices, *map(float, sys.argv[3:]))
