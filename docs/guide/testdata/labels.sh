tidemill start &
go run examples/customers/gen.go
awk -F, '{ print $1 "," (NR == 1 ? "user,plan,minutes" : $2 ",plan" $2 % 3 "," $3) }' orders.csv | head -n 12000 | tidemill produce visits - --format csv --id visits
