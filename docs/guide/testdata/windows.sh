go run examples/fraud/gen.go 2000 > payments.csv
