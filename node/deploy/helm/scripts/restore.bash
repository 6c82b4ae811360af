# Runs a restore in pod 0 if no pod belongs to a cluster. Arguments: LOG_DIR "OTHER PODS" COMMAND...
# The other pods start meanwhile. They cannot bootstrap a cluster, because that needs every voter.
set -eu
# As PID 1, this script would ignore the signal until the end of the grace period.
trap 'exit 143' TERM
log_dir=$1 peers=$2
shift 2

skip() {
    echo "not restoring: $1"
    exit 0
}

# Prints nothing until the pod has read its volume. The image has no HTTP client.
quorum_epoch() {
    timeout 10 bash -ec 'exec 3<>"/dev/tcp/$0/9644"; printf "GET /metrics HTTP/1.0\r\n\r\n" >&3; cat <&3' "$1" 2>/dev/null |
        sed -n 's/^seedlog_quorum_epoch //p'
}

[ "$NODE_ID" = 0 ] || skip "only pod 0 restores"
[ ! -e "$log_dir/meta.properties" ] || skip "this volume is already in use"

# A silent pod may hold a live cluster's data, so each must show that it has never seen an election.
while true; do
    silent=
    for peer in $peers; do
        case $(quorum_epoch "$peer") in
        0) ;;
        "") silent="$silent $peer" ;;
        *) skip "$peer belongs to a cluster; remove restore.enabled" ;;
        esac
    done
    [ -n "$silent" ] || break
    echo "waiting for port 9644 of$silent"
    sleep 2
done

# Status 3: the cluster is restored, and the report names what is missing.
"$@" &
wait $! || [ $? = 3 ]
