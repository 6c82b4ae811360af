# Runs and times stages. Sourced by .ci/run and .ci/long.

summary=""
trap 'printf "\n== Summary (%ss)\n%s" "$SECONDS" "$summary"' EXIT

stage() { # name, command...
    local name=$1 start=$SECONDS result=passed
    shift
    printf '\n== %s\n' "$name"
    "$@" || result=FAILED
    summary+=$(printf '%6ss  %s  %s' "$((SECONDS - start))" "$result" "$name")$'\n'
    [ "$result" = passed ]
}
