# Runs the commands of a guide in a cluster whose manager is n1, and compares their output with the output in the guide.
#
# In a `console` block, a line that starts with `$ ` is a command for the manager, and `n2# ` starts a command for that node. A
# backslash continues the command, and the lines below it are its output. Another block is a file if its first line is a comment
# with only the file's name, such as `# compose.yaml`. All other blocks are left out.
#
# Each line of the guide's output must be a line of the real output. Spaces, IDs and words with digits may differ, and `…`
# stands for any text. A script checks numbers itself, in `$OUTPUT`.
source "$(dirname "${BASH_SOURCE[0]}")/../prelude.sh"
HERE=$(dirname "${BASH_SOURCE[0]}")/..
DOCS=$HERE/../../../docs

netctl() {
    timeout --foreground "$PATIENCE" "$PROGRAMS/netctl" --socket "${ON:-n1}.sock" "$@"
}

# The reader's curl is a client outside the cluster.
curl() {
    outside curl --silent --show-error --noproxy '*' --max-time "$PATIENCE" "$@"
}

# stand_in IMAGE [INSTRUCTION]...: gives all nodes an image of this name, since a lab has no registry. Without instructions, it is
# busybox with a web server on port 80 that answers with the image's name.
stand_in() {
    local node instruction changes=()
    local serve="trap exit TERM; echo $1 >/index.html; httpd -f -h / & wait"
    for instruction in 'ENV PATH=/bin' "CMD [\"sh\", \"-c\", \"$serve\"]" "${@:2}"; do changes+=(--change "$instruction"); done
    tar -xOf web.tar layer.tar | netctl image import "${changes[@]}" - "$1" >/dev/null
    netctl image save "$1" >stand-in.tar
    for node in n2 n3; do ON=$node netctl image load stand-in.tar >/dev/null; done
}

# follow PAGE [SUBSTITUTION]...: reads a guide. Each substitution of sed replaces a value of the reader with the lab's. The
# addresses 192.0.2.11 to 192.0.2.13 are those of n1 to n3.
follow() {
    local substitution script="s/192\.0\.2\.1\([123]\)\b/${NODE%1}\1/g"
    for substitution in "${@:2}"; do script+=$'\n'$substitution; done
    GUIDE=$1 STEP=0
    rm -rf steps
    mkdir steps
    sed "$script" "$DOCS/$1" | awk -f "$HERE/guides/steps.awk"
    [[ -e steps/1.sh ]] || fail "$GUIDE has no commands"
}

# upto TEXT: runs the next commands, the first that contains the text included.
upto() {
    before "$1"
    next_step
}

# before TEXT: runs the next commands, and stops before the first that contains the text.
before() {
    until grep --quiet --no-messages --fixed-strings -- "$1" "steps/$((STEP + 1)).sh"; do
        [[ -e steps/$((STEP + 1)).sh ]] || fail "$GUIDE has no further command with '$1'"
        next_step
    done
}

# failing TEXT: as `upto`, but the last command must fail.
failing() {
    before "$1"
    STEP=$((STEP + 1))
    attempt
    ((STATUS != 0 && STATUS != 124)) && is_shown || mismatch
}

# awaiting TEXT [PATTERN]: as `upto`, but repeats the last command until its output is the guide's, and matches the pattern.
# Its status does not count.
awaiting() {
    local deadline
    before "$1"
    STEP=$((STEP + 1)) deadline=$((SECONDS + PATIENCE))
    until attempt && is_shown && [[ $OUTPUT == ${2:-*} ]]; do
        ((SECONDS < deadline)) || mismatch
        sleep 0.2
    done
}

# Runs the remaining commands.
finish() {
    while [[ -e steps/$((STEP + 1)).sh ]]; do next_step; done
}

next_step() {
    STEP=$((STEP + 1))
    attempt
    ((STATUS == 0)) && is_shown || mismatch
}

# Runs the present step in this shell, so that its variables stay. Sets STATUS and OUTPUT.
attempt() {
    local ON=n1
    STATUS=0
    source "steps/$STEP.sh" &>steps/output </dev/null || STATUS=$?
    OUTPUT=$(<steps/output)
    [[ -z ${TRANSCRIPT:-} ]] || printf '$ %s\n%s\n' "$(<"steps/$STEP.sh")" "$OUTPUT" >>"$TRANSCRIPT"
}

# Whether the output has each line that the guide shows. Sets MISSING otherwise.
is_shown() {
    MISSING=
    [[ -e steps/$STEP.shown ]] || return 0
    masked <steps/output >steps/masked
    while read -r MISSING; do
        grep --quiet --line-regexp -- "$(sed 's/[][\.*^$]/\\&/g; s/ *… */.*/g' <<<"$MISSING")" steps/masked || return 1
    done < <(masked <"steps/$STEP.shown" | sed '/^\(…\)\?$/d')
    MISSING=
}

masked() {
    sed -E 's/\b([0-9a-z]{12}|[0-9a-z]{25}|[0-9a-f]{6,}|[[:alpha:]]*[0-9][[:alnum:]]*)\b/#/g; s/#([-.:,]#)+/#/g; s/\s+/ /g; s/^ | $//g'
}

mismatch() {
    fail "$GUIDE: $(<"steps/$STEP.sh"): status $STATUS${MISSING:+, and no line like '$MISSING'}:"$'\n'"$OUTPUT"
}

if [[ ! -e has-cluster ]]; then
    make_cluster
    touch has-cluster
fi
