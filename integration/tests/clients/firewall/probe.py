"""A server and a client for TCP and UDP in both families.

probe.py serve PORT
probe.py EXPECTED PORT ADDRESS...   EXPECTED is open, refused or silent
"""

import os
import socket
import socketserver
import sys
from concurrent.futures import ThreadPoolExecutor
from threading import Thread

# The seconds for an expected answer, and for one that must not come.
PATIENCE = int(os.environ.get("PATIENCE", "60")) / 6
SILENCE = 0.5
# The last datagram is fragmented.
REQUESTS = [(socket.SOCK_STREAM, 10), (socket.SOCK_DGRAM, 10), (socket.SOCK_DGRAM, 4000)]


class Stream(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        while data := self.request.recv(9000):
            self.request.sendall(b"%d" % len(data))


class Datagram(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        data, server = self.request
        server.sendto(b"%d" % len(data), self.client_address)


def serve(port: int) -> None:
    socketserver.TCPServer.address_family = socket.AF_INET6
    with socketserver.UDPServer(("::", port), Datagram) as datagrams:
        Thread(target=datagrams.serve_forever).start()
        socketserver.ThreadingTCPServer(("::", port), Stream).serve_forever()


def ask(address: str, port: int, request: tuple[int, int], timeout: float) -> str:
    """Sends one request; a datagram is not repeated."""
    kind, size = request
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind) as client:
        client.settimeout(timeout)
        try:
            client.connect((address, port))
            client.send(bytes(size))
            return "open" if client.recv(100) == b"%d" % size else "wrong"
        except TimeoutError:
            return "silent"
        except OSError:
            return "refused"


def check(expected: str, port: int, addresses: list[str]) -> None:
    timeout = SILENCE if expected == "silent" else PATIENCE
    cases = [(address, request) for address in addresses for request in REQUESTS]
    if expected == "refused":
        # The kernel sends only a few ICMP errors a second to one client.
        cases = [case for case in cases if case[1][1] == 10]
    with ThreadPoolExecutor(len(cases)) as pool:
        results = pool.map(lambda case: (case, ask(case[0], port, case[1], timeout)), cases)
    wrong = [f"{case} is {result}" for case, result in results if result != expected]
    if wrong:
        sys.exit(f"port {port} should be {expected}: {wrong}")


if sys.argv[1] == "serve":
    serve(int(sys.argv[2]))
else:
    check(sys.argv[1], int(sys.argv[2]), sys.argv[3:])
