cat > check-counts.sh <<'END'
counted=$(seedlog consume counts -b "$KAFKA_BOOTSTRAP_SERVERS" --from-beginning --exit-at-end --isolation-level read_committed --print-key |
    awk '{ last[$1] = $2 } END { for (key in last) sum += last[key]; print sum }')
fed=$(wc -l < "$SEEDLOG_INPUT_IDS")
echo "counted $counted of $fed records"
[ "$counted" -eq "$fed" ]
END
seedlog test --input in --topic counts --expect exactly-once --check 'sh check-counts.sh' -- java StreamsPipeline "$GUARANTEE" counts
