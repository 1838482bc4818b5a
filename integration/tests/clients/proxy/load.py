"""Sends POST requests through a proxy until the file `stop` exists: load.py HOST ADDRESS...

Each address gets two kept connections. It prints a line for each request: its unique body, and the status or the error.
"""

import itertools
import sys
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection, HTTPException
from pathlib import Path


def send(client: int, address: str) -> None:
    connection = HTTPConnection(address, timeout=60)
    for number in itertools.count():
        if Path("stop").exists():
            return
        body = f"{client}-{number}"
        try:
            connection.request("POST", "/", body.encode(), {"Host": sys.argv[1]})
            answer = connection.getresponse()
            answer.read()
            outcome = str(answer.status)
        except (OSError, HTTPException) as error:
            sys.stdout.write(f"{body} {error!r}\n")
            return
        sys.stdout.write(f"{body} {outcome}\n")
        sys.stdout.flush()


with ThreadPoolExecutor(2 * len(sys.argv)) as pool:
    list(pool.map(send, itertools.count(), 2 * sys.argv[2:]))
