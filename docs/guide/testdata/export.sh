tidemill start &
tidemill produce clicks examples/clicks/clicks.csv
tidemill submit examples/clicks/job.yaml --until-end
tidemill job clicks wait
head -n 301 examples/clicks/clicks.csv > labelled.csv
head -n 4 labelled.csv | cut -d, -f1-6 > new.csv
