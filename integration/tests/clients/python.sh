# Docker's library for Python.
source "$(dirname "$0")/prelude.sh"
need python3
unpacked docker-py
PYTHONPATH=$TOOLS/lib python3 "$HERE/python.py"
