tidemill start &
# The clicks example, with a vector for each item.
awk -F, 'NR > 1 { n = substr($3, 2); printf "{\"ts\": \"%s\", \"user\": \"%s\", \"item\": \"%s\", \"picture\": [%.2f, %.2f], \"clicked\": %d}\n", $1, $2, $3, n / 31, n % 7 / 7, $7 }' examples/clicks/clicks.csv > views.jsonl
tidemill produce views views.jsonl
