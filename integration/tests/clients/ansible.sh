# Ansible's collection community.docker: every task changes something the first time, and none the second.
source "$(dirname "$0")/prelude.sh"
need python3

# from_wheel COLLECTIONS PACKAGE...: the packages, and two of the hundred collections in the wheel.
from_wheel() {
    from_pypi "${@:2}" && python3 -m pip download --quiet --no-deps "$1" && python3 - ./*.whl <<'END' && rm ./*.whl
import re, sys, zipfile
wanted = re.compile("ansible_collections/community/(docker|library_inventory_filtering_v1)/(plugins|meta|MANIFEST)")
wheel = zipfile.ZipFile(sys.argv[1])
wheel.extractall(members=filter(wanted.match, wheel.namelist()))
END
}
install_once from_wheel ansible==11.6.0 ansible-core==2.18.6 docker==7.1.0 requests==2.32.3 urllib3==2.4.0

export PYTHONPATH=$TOOLS/lib ANSIBLE_COLLECTIONS_PATH=$TOOLS ANSIBLE_HOME=$PWD/ansible ANSIBLE_REMOTE_TMP=$PWD/ansible/remote
export ANSIBLE_PIPELINING=true ANSIBLE_NOCOLOR=true
# Compiled files in $TOOLS make each task quicker.
unset PYTHONDONTWRITEBYTECODE

play() {
    timeout $((3 * PATIENCE)) python3 -m ansible playbook --inventory localhost, --connection local --diff \
        --extra-vars "lab=$PWD node=$NODE ansible_python_interpreter={{ansible_playbook_python}}" "$HERE/ansible.yml" 2>&1
}

load_image
prints '* ok=9 * changed=9 *' play
prints '* ok=9 * changed=0 *' play
eventually prints 'from a config' page 8080
eventually prints 'from an image' page 8081
