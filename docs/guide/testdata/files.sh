tidemill start &
gzip -dc examples/power/elec2.csv.gz > elec2.csv
printf '{"user": "u%d", "page": "home"}\n' 1 2 3 4 5 6 | gzip > events.jsonl.gz
