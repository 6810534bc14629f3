tidemill start &
# Every fraud and every 30th other payment of nine days, with the columns that the page names.
go run examples/fraud/gen.go 130000 late.csv | awk -F, 'NR == 1 { sub("shop", "merchant") } NR % 30 == 1 || $6 == 1' > payments.csv
awk '{ print $0 (NR == 1 ? ",amount,reason" : "," NR (NR % 10 ? ",stolen" : ",reversed")) }' late.csv > chargebacks.csv
tidemill produce payments payments.csv --key card
tidemill produce chargebacks chargebacks.csv
# The tables of the section on joins.
printf 'id,changed,tier,region\nc0441,2026-04-01T00:00:00Z,gold,north\nc0007,2026-04-01T00:00:00Z,basic,south\n' | tidemill produce cards - --format csv --id cards
printf 'name,risk\nnorth,0.5\nsouth,0.1\n' | tidemill produce regions - --format csv --id regions
tidemill produce logins payments.csv
