seedlog test --input in --expect exactly-once \
    --setup 'sqlite3 "$SEEDLOG_TEST_DIR/shop.db" "create table orders (id text)"' \
    --check 'sqlite3 "$SEEDLOG_TEST_DIR/shop.db" "select id from orders order by id" | diff "$SEEDLOG_INPUT_IDS" -' \
    -- python shapes.py sink
