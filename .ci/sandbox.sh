# Runs the tests of node/tests/stages/containers inside .ci/local-kubernetes. Sourced by the stages image and kubernetes.
# SEEDLOG_BIN selects the binary, which must run on the image's glibc. SEEDLOG_SANDBOX names a sandbox that is up, and leaves it up.

.ci/python-tools
[ -n "${SEEDLOG_BIN:-}" ] || cargo build --locked --bin seedlog
SEEDLOG_BIN=$(realpath "${SEEDLOG_BIN:-${CARGO_TARGET_DIR:-target}/debug/seedlog}")
export SEEDLOG_BIN

# The end of the calling shell takes the sandbox down.
start_sandbox() { # engine or kubernetes
    if [ -n "${SEEDLOG_SANDBOX:-}" ]; then
        sandbox=$SEEDLOG_SANDBOX
        .ci/local-kubernetes image "$sandbox" "$SEEDLOG_BIN" seedlog:1
    else
        # Not under target/, because a socket's path has at most 107 bytes.
        sandbox=$(mktemp -d)
        trap '.ci/local-kubernetes down "$sandbox"' EXIT
        .ci/local-kubernetes up "$sandbox" "$1"
    fi
}

inside() { .ci/local-kubernetes run "$sandbox" "$@"; }

# The files of each test stay in target/tmp/NAME.
run_tests() { # NAME, then arguments for pytest
    local work=$PWD/target/tmp/$1
    shift
    mkdir -p "$work" "$sandbox/bin"
    ln -sf "$SEEDLOG_BIN" "$sandbox/bin/seedlog"
    inside sh -c 'PATH=$0:$PATH exec env "$@"' "$sandbox/bin" PYTHONDONTWRITEBYTECODE=1 "${variables[@]}" \
        target/packages/python/bin/pytest -p no:cacheprovider -v -rP --tb=short --basetemp "$work" "$@"
}
