"""Sends to multicast groups and to broadcast addresses, or prints the kinds of datagrams that arrive."""

import contextlib
import socket
import sys
import time

PORT = 54327
GROUP_V4 = "239.2.2.3"
GROUP_V6 = "ff12::23"


def open_socket() -> socket.socket:
    """Returns one socket for both families."""
    both = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    both.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
    return both


def listen(seconds: float) -> None:
    """Joins the groups on the interface that the routes select, as applications do."""
    both = open_socket()
    both.bind(("::", PORT))
    both.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(GROUP_V4) + bytes(4))
    index = socket.if_nametoindex("eth0").to_bytes(4, sys.byteorder)
    both.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, socket.inet_pton(socket.AF_INET6, GROUP_V6) + index)
    both.settimeout(0.2)
    kinds: set[str] = set()
    end = time.monotonic() + seconds
    while time.monotonic() < end and len(kinds) < 4:
        with contextlib.suppress(TimeoutError):
            kinds.add(both.recv(9000).decode().strip())
    print(*sorted(kinds))


def send(seconds: float) -> None:
    """Sends each kind ten times a second."""
    both = open_socket()
    targets = {
        "broadcast": ("::ffff:255.255.255.255", PORT),
        "fragments".ljust(5000): (f"::ffff:{GROUP_V4}", PORT),
        "ipv4": (f"::ffff:{GROUP_V4}", PORT),
        "ipv6": (GROUP_V6, PORT, 0, socket.if_nametoindex("eth0")),
    }
    for _ in range(int(seconds * 10)):
        for kind, target in targets.items():
            both.sendto(kind.encode(), target)
        time.sleep(0.1)


{"listen": listen, "send": send}[sys.argv[1]](float(sys.argv[2]))
