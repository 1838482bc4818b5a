"""A task behind the proxy: it listens on port 8080, and ends at once at its stop signal.

Each answer has the variable RELEASE, the host name and the stated client. A POST takes a moment, and is noted in the file in LOG.
With the variable STATUS, that is the status of each answer.
"""

import os
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Server(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def do_GET(self) -> None:
        client = self.headers.get("X-Forwarded-For")
        body = f"{os.environ['RELEASE']} {os.environ['HOSTNAME']} {client} {self.path}\n".encode()
        self.send_response(int(os.environ.get("STATUS", "200")))
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        with open(os.environ["LOG"], "ab") as log:
            log.write(body + b"\n")
        time.sleep(0.7)
        self.do_GET()

    def log_message(self, format: str, *args: object) -> None:
        pass


ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer(("", 8080), Server).serve_forever()
