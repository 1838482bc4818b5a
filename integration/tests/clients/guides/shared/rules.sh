# docs/start/rules.md: a refusal names its remedy and its code, and stays when the command is repeated.
source "$(dirname "$0")/../prelude.sh"
stand_in notes:1

follow start/rules.md
failing 'service scale'
[[ $OUTPUT == *'[forked-data]'* ]] || fail "the refusal has no code: $OUTPUT"
refuses forked-data netctl service scale notes=2
finish

owner=$(running notes '{{.Node}}')
netctl service rm notes >/dev/null
eventually netctl volume rm --node "$owner" notes
