tidemill start &
tidemill produce clicks examples/clicks/clicks.csv
tidemill submit examples/clicks/job.yaml --until-end
tidemill job clicks wait
head -n 4 examples/clicks/clicks.csv | cut -d, -f1-6 > new.csv
# The fraud job on few rows, which span less than its label delay.
go run examples/fraud/gen.go 5000 > payments.csv
tidemill produce payments payments.csv
sed 's/, delay: 7d//' examples/fraud/job.yaml > fraud.yaml
tidemill submit fraud.yaml --until-end
tidemill job fraud wait
