# docs/applications/ci.md: a bad release fails the pipeline, and is undone.
source "$(dirname "$0")/../prelude.sh"

# Images that a manager has loaded need no lookup in a registry.
stand_in shop:41
stand_in shop:42 'CMD ["sh", "-c", "echo cannot read settings; exit 1"]'
# netctl waits only 3 s for the last output of a task.
follow applications/ci.md 's,registry\.example\.com/,,' '/Last output of/,+1d'
failing 'TAG=42 netctl stack deploy'
prints 'shop:41@*' service shop_web '{{.Spec.TaskTemplate.ContainerSpec.Image}}'
failing --exit-code
((STATUS == 3)) || fail "stack diff --exit-code: status $STATUS"
finish

netctl token rm ci >/dev/null
netctl stack rm shop >/dev/null
