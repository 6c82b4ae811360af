seedlog test --input in --output out --expect at-least-once \
    --schema order.avsc --template '{"id":"{id}","quantity":2}' \
    -- python invoices.py
