tidemill start &
go run examples/sales/gen.go > sales.csv
tidemill produce sales sales.csv
