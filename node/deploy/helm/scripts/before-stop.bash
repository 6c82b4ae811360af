# The preStop hook. Waits while a stop would cost the quorum its majority, or a partition its in-sync replicas.
# Arguments: LIMIT_SECONDS CLUSTER_DOMAIN
set -u
limit=$1 cluster_domain=$2
pod=${HOST%%.*} domain=${HOST#*.}
IFS=. read -r _ namespace _ <<<"$domain"

# Kubernetes discards a hook's output, so this goes to the node's log.
say() { echo "$(date -u +%FT%T.%3NZ) preStop: $*" >>/proc/1/fd/2; }

stop() {
    say "stopping: $1"
    exit 0
}

# Sets status, reason and brokers. Fails if the node has no HTTP listener yet.
ask() {
    local response
    nc -z -w 2 127.0.0.1 9644 || return
    response=$(printf 'GET /may-stop?without=%s HTTP/1.0\r\n\r\n' "$1" | nc -w 15 127.0.0.1 9644 | tr -d '\r')
    read -r _ status _ <<<"$response"
    reason=$(sed -n '/^$/{n;p;q}' <<<"$response")
    brokers=$(sed -n '/^brokers: /{s///;s/,/ /g;p}' <<<"$response")
}

resolves() { getent -s hosts:dns ahosts "$1." >/dev/null; }

# Pods that are deleted together see each other by this port, which stays open until the container ends.
nc -lk 9645 </dev/null >/dev/null 2>&1 &
nc -6 -lk 9645 </dev/null >/dev/null 2>&1 &
is_deleted() { nc -z -w 1 "${pod%-*}-$1.$domain" 9645 2>/dev/null; }

ask "" || stop "the node has not started"
[ "$status" != 404 ] || stop "this image is too old to tell whether that is safe"
# By now, a pod that looked for this one's port too early has begun its shutdown.
sleep 2

nameless=0 last_informed=$SECONDS reported= next_report=0
while ((SECONDS < limit)); do
    # Of several deleted pods, the highest goes first.
    ahead= others=0 staying=0
    for id in $brokers; do
        [ "$id" != "$NODE_ID" ] || continue
        others=$((others + 1))
        if ! is_deleted "$id"; then
            staying=$((staying + 1))
        elif ((id > NODE_ID)); then
            ahead+=$id,
        fi
    done
    if ((others > 0 && staying == 0)); then
        # The others must see the same before this pod is gone.
        sleep 5
        stop "all pods were deleted together"
    fi

    ask "$ahead" || stop "the node has stopped listening"
    [ "$status" != 200 ] || stop "no other pod has to come back first"

    # Without a quorum there is nothing to protect, and the new values may be the repair.
    [[ -z $brokers || $reason == 'no quorum leader'* ]] || last_informed=$SECONDS
    ((SECONDS < last_informed + 30)) || stop "for 30 s, ${reason:-the node has not responded}"

    if ! resolves "$HOST" && resolves "kubernetes.default.svc.$cluster_domain"; then nameless=$((nameless + 1)); else nameless=0; fi
    ((nameless < 3)) || stop "$HOST no longer exists, as after an uninstall"

    if [[ $reason != "$reported" ]] || ((SECONDS >= next_report)); then
        say "waiting for up to $((limit - SECONDS)) s: ${reason:-the node does not respond}." \
            "A broken pod gets the current values when you delete it; a removed one needs \`seedlog cluster decommission\`." \
            "To stop anyway: kubectl -n $namespace exec $pod -- sh -c 'kill 1'"
        reported=$reason next_report=$((SECONDS + 60))
    fi
    sleep 1
done
stop "terminationGracePeriodSeconds is nearly over"
