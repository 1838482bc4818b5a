# Ansible's collection community.docker: every task changes something the first time, and none the second.
source "$(dirname "$0")/prelude.sh"
need python3
unpacked ansible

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
