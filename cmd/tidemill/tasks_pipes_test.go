package main

import (
	"fmt"
	"math"
	"strings"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill/internal/rules/task"
)

// scoreTopic runs a pipe that asks a model for all outputs of the task, and returns the answers for the topic's rows. with
// is the pipe's WITH clause, and may be empty.
func (c *taskCell) scoreTopic(model, topic, with string) []rowAnswer {
	c.Helper()
	target := topic + "_scored"
	statement := func(columns string) string {
		return fmt.Sprintf("INSERT INTO %s %s SELECT id, PREDICT(%s) AS prediction%s FROM %s", target, with, model, columns, topic)
	}
	text := statement(fmt.Sprintf(", PREDICT(%s, 0.1) AS low, PREDICT(%[1]s, 0.9) AS high", model))
	if c.refuses(task.Quantiles, "submit", tempTextFile(c.T, "pipe.sql", text)) {
		text = statement("")
	}
	c.cluster.submit(c.T, "pipe.sql", text)
	c.cluster.awaitJob(c.T, target)
	var scored []rowAnswer
	for _, row := range c.cluster.results(c.T, "topic", target, "--head", fmt.Sprint(2*historyRows)) {
		a := rowAnswer{lowQuantile: row["low"], highQuantile: row["high"]}
		for name, value := range row {
			a[strings.TrimPrefix(name, "prediction_")] = value
		}
		scored = append(scored, a)
	}
	c.wantNumber("the number of scored rows", float64(len(scored)), historyRows+shopCount)
	return scored
}

func checkPipe(c *taskCell) {
	topic := c.name + "_replay"
	c.cluster.mustRun(c.T, "produce", topic, c.replayFile)
	c.wantServed(c.scoreTopic(c.name, topic, ""))
}

// fillKafka starts a fake of Kafka, appends the rows to its topics as JSON, and returns its address. Each record has the
// row's time as its timestamp, and also in its value if timeInValue is set.
func (c *taskCell) fillKafka(topics map[string][]shopRow, timeInValue bool) string {
	c.Helper()
	options := []kfake.Opt{kfake.NumBrokers(1)}
	var records []*kgo.Record
	for topic, rows := range topics {
		options = append(options, kfake.SeedTopics(1, topic))
		for _, r := range rows {
			in := r.inputs()
			value := fmt.Sprintf(`{"id": %d, "shop": %q, "price": %s`, r.id, in["shop"], in["price"])
			if timeInValue {
				value += fmt.Sprintf(`, "ts": %q`, in["ts"])
			}
			if !math.IsNaN(r.label) {
				value += fmt.Sprintf(`, "y": %v`, r.label)
			}
			records = append(records, &kgo.Record{Topic: topic, Value: []byte(value + "}"), Timestamp: r.time})
		}
	}
	broker, err := kfake.NewCluster(options...)
	if err != nil {
		c.Fatal(err)
	}
	c.Cleanup(broker.Close)
	client, err := kgo.NewClient(kgo.SeedBrokers(broker.ListenAddrs()...))
	if err != nil {
		c.Fatal(err)
	}
	defer client.Close()
	if err := client.ProduceSync(c.Context(), records...).FirstErr(); err != nil {
		c.Fatal(err)
	}
	return broker.ListenAddrs()[0]
}

func kafkaWithClause(broker string) string {
	return fmt.Sprintf("WITH (stream.kafka.brokers = '[%q]', stream.kafka.format = 'json')", broker)
}

func checkKafkaPipe(c *taskCell) {
	topic := c.name + "_records"
	broker := c.fillKafka(map[string][]shopRow{topic: c.replayRows()}, true)
	c.wantServed(c.scoreTopic(c.name, topic, kafkaWithClause(broker)))
}

// A model is trained from Kafka with the records' timestamps as its time. A pipe gives it that column without being told.
func checkKafkaTimestamps(c *taskCell) {
	model, topic := c.name+"_stamped", c.name+"_stamped_replay"
	broker := c.fillKafka(map[string][]shopRow{model: c.rows(0, historyRows), topic: c.replayRows()}, false)
	job := c.job(model, fmt.Sprintf("%s, kafka: {brokers: [%q], format: json}", model, broker))
	if c.shopsFile != "" {
		c.awaitJoinPipe(c.T, model, kafkaWithClause(broker), "_timestamp", historyRows)
		job = c.job(model, model)
	}
	c.cluster.submit(c.T, "job.yaml", strings.NewReplacer(",ts]", "]", "time: {column: ts}", "").Replace(job)+"time: {column: _timestamp}\n")
	requests := strings.Replace(shopCSV(c.requests()), ",ts,", ",_timestamp,", 1)
	served := c.trainedAnswers(model, tempTextFile(c.T, "requests.csv", requests))
	c.wantRight(served)
	c.wantSame(lastAnswers(c.scoreTopic(model, topic, kafkaWithClause(broker))), served)
}
