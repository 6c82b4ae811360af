# Writes a label of this pod's node to a file. Arguments: LABEL FILE
set -u
trap 'exit 143' TERM
account=/run/account host=$KUBERNETES_SERVICE_HOST

fail() {
    echo "$1" | tee /dev/termination-log
    exit 1
}

# The image has no HTTP client. The arguments say which name the server's certificate must have.
get_node() {
    printf 'GET /api/v1/nodes/%s?pretty=true HTTP/1.0\r\nAuthorization: Bearer %s\r\n\r\n' "$CHART_NODE_NAME" "$(<$account/token)" |
        timeout 20 openssl s_client -quiet -verify_quiet -verify_return_error -CAfile $account/ca.crt -no-CApath -no-CAstore \
            -connect "$address:$KUBERNETES_SERVICE_PORT" "$@"
}

address=$host
[[ $host != *:* ]] || address=[$host]
response=$(get_node -verify_ip "$host")
[ -n "$response" ] || response=$(get_node -servername kubernetes -verify_hostname kubernetes)
status=$(head -n 1 <<<"$response" | tr -d '\r')
[[ $status == HTTP/*' 200 '* ]] || fail "cannot read node $CHART_NODE_NAME from the API server: ${status:-no response}"

rack=$(sed -n '/^    "labels": {$/,/^    }/p' <<<"$response" | awk -F '"' -v label="$1" '$2 == label { print $4 }')
[ -n "$rack" ] || fail "node $CHART_NODE_NAME has no label $1; add it, or change rack.topologyKey"
echo "$rack" | tee "$2"
