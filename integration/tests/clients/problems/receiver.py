"""A receiver of alerts: receiver.py ADDRESS. It appends each request to a file that has the name of the path's last part.

While a file NAME.status exists, the receiver answers with the status in that file instead.
"""

import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Receiver(BaseHTTPRequestHandler):
    def answer(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        name = self.path.rsplit("/", 1)[1]
        try:
            status = int(Path(f"{name}.status").read_text())
        except FileNotFoundError:
            status = 200
            with open(f"{name}.requests", "ab") as requests:
                requests.write(b"%s %s\n" % (self.command.encode(), body))
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_GET = do_POST = answer


ThreadingHTTPServer((sys.argv[1], 8099), Receiver).serve_forever()
