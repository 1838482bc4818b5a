"""An echo server for TCP and UDP, and a client that tries streams and datagrams of all sizes."""

import contextlib
import socket
import socketserver
import sys
import threading

PORT = 7000
STREAM_BYTES = 300_000
# Around the usual MTUs and the sizes that an overlay leaves of them, and sizes that need several fragments.
SIZES = [1, *range(1000, 1520, 13), 1472, 3000, 9000, 60_000]
IP_MTU_DISCOVER = 10


class Stream(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        self.wfile.write(self.rfile.read(STREAM_BYTES))


def serve() -> None:
    socketserver.ThreadingTCPServer.address_family = socket.AF_INET6
    threading.Thread(target=socketserver.ThreadingTCPServer(("::", PORT), Stream).serve_forever).start()
    datagrams = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    datagrams.bind(("::", PORT))
    while True:
        with contextlib.suppress(OSError):
            datagrams.sendto(*datagrams.recvfrom(65_535))


def is_echoed(client: socket.socket, size: int, attempts: int) -> bool:
    for _ in range(attempts):
        with contextlib.suppress(OSError):
            client.send(bytes(size))
            while len(client.recv(65_535)) != size:
                pass
            return True
    return False


def check(address: str) -> None:
    with socket.create_connection((address, PORT), 10) as stream:
        stream.sendall(bytes(STREAM_BYTES))
        assert len(stream.makefile("rb").read()) == STREAM_BYTES
    is_v4 = "." in address
    client = socket.socket(socket.AF_INET if is_v4 else socket.AF_INET6, socket.SOCK_DGRAM)
    if is_v4:
        # Without "don't fragment".
        client.setsockopt(socket.IPPROTO_IP, IP_MTU_DISCOVER, 0)
    client.settimeout(0.3)
    client.connect((address, PORT))
    # The first large datagram of each side may only teach its sender the size.
    lost = [size for size in SIZES if not is_echoed(client, size, 3)]
    assert not lost, f"datagrams of {lost} bytes to {address} are lost"


if len(sys.argv) > 1:
    for target in sys.argv[1:]:
        check(target)
else:
    serve()
