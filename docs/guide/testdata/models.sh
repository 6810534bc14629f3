tidemill start &
go run examples/fraud/gen.go 16000 > all.csv
head -n 10001 all.csv > payments.csv
sed 2,10001d all.csv > later.csv
tidemill produce payments payments.csv
sed 's/, delay: 7d//' examples/fraud/job.yaml > fraud.yaml
sed 's/kind: auto/kind: mlp/' fraud.yaml > deeper.yaml
tidemill submit fraud.yaml
tidemill job fraud wait --champion 1 --examples 10000
sed 1s/clicked/churned/ examples/clicks/clicks.csv > users.csv
tidemill produce users users.csv
