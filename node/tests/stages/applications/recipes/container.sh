seedlog test --input in --output out --expect at-least-once \
    --signal 'docker kill --signal "$SEEDLOG_SIGNAL" "shop-$SEEDLOG_INSTANCE"' \
    -- sh -c 'exec docker run --name "shop-$SEEDLOG_INSTANCE" --rm --network host -e KAFKA_BOOTSTRAP_SERVERS -e SEEDLOG_INSTANCE shop'
