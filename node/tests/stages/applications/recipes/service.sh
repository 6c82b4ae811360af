seedlog test --instances 1 --output orders --expect at-least-once --rate 10 \
    --feed 'while read -r id; do curl -sf -m 10 -o /dev/null -d "$id" "http://127.0.0.1:$PORT/orders" && echo "$id"; done' \
    -- python shapes.py service
