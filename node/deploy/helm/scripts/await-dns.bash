# Keeps a new pod out of the cluster until its name leads to it. Argument: how many seconds a DNS cache may keep the old address.
# A broker that joined earlier could be given leaderships, and would count as ready, while no client can reach it.
set -u
trap 'exit 143' TERM

# /etc/hosts has the name from the start, so only DNS counts.
addresses() { getent -s hosts:dns ahosts "$HOST." | awk '{ print $1 }' | sort -u; }

# Other pods may use other caches than this one. Only a pod that has run before can be in them.
hold=$1
[ -n "$(find /var/lib/seedlog -name meta.properties -print -quit 2>/dev/null)" ] || hold=0
((hold == 0)) || echo "waiting $hold s for DNS caches to drop the old address of $HOST"

reported=none
until found=$(addresses); grep -qxF "${CHART_POD_IPS//,/$'\n'}" <<<"$found" && ((SECONDS >= hold)); do
    [ "$found" = "$reported" ] || echo "$HOST resolves to ${found:-nothing}; this pod has $CHART_POD_IPS"
    reported=$found
    if ((SECONDS > hold + 300)); then
        echo "giving up; check the cluster's DNS and the value clusterDomain" | tee /dev/termination-log
        exit 1
    fi
    sleep 1
done
