# Docker's library for Python.
source "$(dirname "$0")/prelude.sh"
need python3
install_once from_pypi docker==7.1.0 requests==2.32.3 urllib3==2.4.0
PYTHONPATH=$TOOLS/lib python3 "$HERE/python.py"
