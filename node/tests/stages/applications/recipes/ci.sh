mkdir -p reports
TMPDIR="$PWD/reports" seedlog test --quick --input in --output out --expect at-least-once \
    --junit reports/seedlog.xml --html reports/seedlog.html -- python shapes.py copy
