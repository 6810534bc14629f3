package streams

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/source/kafka/brokertest"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// labelledPayments selects each payment with whether it was charged back within an hour. Its argument names the label topic.
const labelledPayments = `SELECT id, EXISTS (SELECT 1 FROM %s c
  WHERE c.payment = payments.id AND c.ts BETWEEN payments.ts AND payments.ts + INTERVAL '1' HOUR) AS label FROM payments`

// minuteOfPayment returns the time of a payment. There is one in each minute.
func minuteOfPayment(id int) string {
	return march(1).Add(time.Duration(id) * time.Minute).Format(time.RFC3339)
}

func chargebackJSON(id int) string {
	return fmt.Sprintf(`{"payment": %d, "ts": %q}`, id, minuteOfPayment(id+1))
}

func paymentsJSON(first, end int) (records []string) {
	for id := first; id < end; id++ {
		records = append(records, fmt.Sprintf(`{"id": %d, "ts": %q}`, id, minuteOfPayment(id)))
	}
	return records
}

func paymentsCSV(first, end int) string {
	text := "id,ts\n"
	for id := first; id < end; id++ {
		text += fmt.Sprintf("%d,%s\n", id, minuteOfPayment(id))
	}
	return text
}

func kafkaOption(c *brokertest.FaultyCluster, more string) string {
	return fmt.Sprintf("WITH (stream.kafka = '{brokers: [%q], format: json%s}') ", c.Addr, more)
}

func submitPipe(s *e2e.System, statement string) (jobs.SubmitStatus, error) {
	return s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte(statement), File: "pipe.sql"})
}

func mustSubmitPipe(t *testing.T, s *e2e.System, statement string) {
	t.Helper()
	if _, err := submitPipe(s, statement); err != nil {
		t.Fatal(err)
	}
}

// checkChargedBack waits until a topic has the first n payments, and checks which are labelled true.
func checkChargedBack(t *testing.T, s *e2e.System, topic string, n int, want ...string) {
	t.Helper()
	s.Until("the labelled rows", func() bool { return len(s.Rows(topic, "id")) >= n })
	var got []string
	ids := s.Rows(topic, "id")
	for i, label := range s.Rows(topic, "label")[:len(ids)] {
		if label == "true" {
			got = append(got, ids[i])
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("topic %s has chargebacks for %v, want %v", topic, got, want)
	}
}

func hasProblem(s *e2e.System, job, kind string) bool {
	return slices.ContainsFunc(s.Status(job).Problems, func(p jobs.Problem) bool { return p.Kind == kind })
}

func TestLabelsInKafka(t *testing.T) {
	t.Parallel()
	c := brokertest.StartFaultyCluster(t, "payments", "chargebacks", "empty", "both")
	s := e2e.Start(t, t.TempDir(), node.Config{})
	c.Put("payments", paymentsJSON(0, 200)...)
	c.Put("chargebacks", chargebackJSON(3), "not JSON", chargebackJSON(50))
	c.Put("both", chargebackJSON(4))
	s.Add("both", "payment,ts\n5,"+minuteOfPayment(6)+"\n")
	options := kafkaOption(c, ", schema: [{name: id, type: int64}, {name: ts, type: timestamp}]") // the schema is not that of the labels
	join := func(into, labels string) string {
		return "INSERT INTO " + into + " " + options + fmt.Sprintf(labelledPayments, labels)
	}
	mustSubmitPipe(t, s, join("labelled", "chargebacks"))
	mustSubmitPipe(t, s, join("own", "both"))
	checkChargedBack(t, s, "labelled", 100, "3", "50")
	checkChargedBack(t, s, "own", 100, "5")
	s.Until("the problem of the unreadable label", func() bool { return hasProblem(s, "labelled", jobs.ProblemBadRows) })

	for labels, want := range map[string]string{"absent": "neither the cluster nor Kafka", "empty": "INSERT INTO empty WITH"} {
		if _, err := submitPipe(s, join("refused", labels)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("labels in topic %s: %v", labels, err)
		}
	}
	// Follow the advice.
	mustSubmitPipe(t, s, "INSERT INTO empty "+kafkaOption(c, ", schema: [{name: payment, type: int64}, {name: ts, type: timestamp}]")+"SELECT * FROM empty")
	c.Put("empty", chargebackJSON(7))
	mustSubmitPipe(t, s, join("refused", "empty"))
	checkChargedBack(t, s, "refused", 100, "7")
}

// Payments go on while the labels' broker is away. Their producer delivers a label only some seconds after the broker has returned.
// The labels are so rare that the gap between them shows no outage.
func TestNoNegativeLabelsWhileKafkaIsAway(t *testing.T) {
	testrun.SkipUnlessSlow(t, "an outage lasts for seconds")
	t.Parallel()
	c := brokertest.StartFaultyCluster(t, "payments", "chargebacks")
	s := e2e.Start(t, t.TempDir(), node.Config{})
	c.Put("chargebacks", chargebackJSON(3))
	c.Put("payments", paymentsJSON(0, 200)...)
	s.Add("payments", paymentsCSV(0, 200))
	mustSubmitPipe(t, s, "INSERT INTO direct "+kafkaOption(c, "")+fmt.Sprintf(labelledPayments, "chargebacks"))
	mustSubmitPipe(t, s, "INSERT INTO copied "+kafkaOption(c, "")+"SELECT * FROM chargebacks")
	mustSubmitPipe(t, s, "INSERT INTO filtered SELECT * FROM copied WHERE payment > 0")
	mustSubmitPipe(t, s, "INSERT INTO labelled "+fmt.Sprintf(labelledPayments, "filtered"))
	checkChargedBack(t, s, "labelled", 100, "3")
	checkChargedBack(t, s, "direct", 100, "3")

	c.Set(brokertest.Killed)
	retry.Sleep(s.Ctx, time.Second)
	s.Add("payments", paymentsCSV(200, 400))
	s.Until("the problems", func() bool {
		return hasProblem(s, "direct", jobs.ProblemTopic) && hasProblem(s, "labelled", jobs.ProblemPipe)
	})
	retry.Sleep(s.Ctx, 6*time.Second) // until requests have failed
	c.Set(brokertest.Healthy)
	c.Put("payments", paymentsJSON(200, 400)...)
	retry.Sleep(s.Ctx, 4*time.Second)
	c.Put("chargebacks", chargebackJSON(210))
	for _, pipe := range []string{"labelled", "direct"} {
		checkChargedBack(t, s, pipe, 300, "3", "210")
		s.Until("the end of the problems", func() bool { return len(s.Status(pipe).Problems) == 0 })
	}
}

// A pipe that starts during an outage has no problem afterwards, although no new row arrives.
func TestOutageEndsOnQuietTopic(t *testing.T) {
	testrun.SkipUnlessSlow(t, "an outage lasts for seconds")
	t.Parallel()
	c := brokertest.StartFaultyCluster(t, "payments")
	s := e2e.Start(t, t.TempDir(), node.Config{})
	c.Put("payments", paymentsJSON(0, 10)...)
	mustSubmitPipe(t, s, "INSERT INTO payments "+kafkaOption(c, "")+"SELECT * FROM payments")
	s.Until("the rows", func() bool { return s.Status("payments").Examples == 10 })
	s.Pause("payments")
	c.Set(brokertest.Frozen)
	s.Resume("payments")
	s.Until("the problem", func() bool { return hasProblem(s, "payments", jobs.ProblemTopic) })
	c.Set(brokertest.Healthy)
	s.Until("the end of the problem", func() bool { return len(s.Status("payments").Problems) == 0 })
}

// A series whose row is still in Kafka gets no row of 0.
func TestNoZerosWhileRowsAreInKafka(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it waits until the source counts as idle")
	t.Parallel()
	c := brokertest.StartFaultyCluster(t, "sales")
	s := e2e.Start(t, t.TempDir(), node.Config{})
	put := func(day int, shop string) {
		c.Put("sales", fmt.Sprintf(`{"ts": %q, "shop": %q, "sold": 5}`, march(day).Format(time.RFC3339), shop))
	}
	for day := 1; day <= 20; day++ {
		put(day, "a")
		put(day, "b")
	}
	mustSubmitPipe(t, s, "INSERT INTO sales "+kafkaOption(c, "")+"SELECT ts, shop, sold FROM sales")
	s.Until("the copy", func() bool { return s.Status("sales").Examples == 40 })
	mustSubmitPipe(t, s, `CREATE MODEL m WITH (label.delay = '1d', time.column = 'ts', series.by = '[shop]', series.step = '1d', series.missing = 'zero')
		AS SELECT shop, sold AS label FROM sales`)
	filled := s.Status("m").Topic
	s.Until("the history", func() bool { return len(s.Rows(filled, "sold")) == 40 })

	s.Pause("sales")
	retry.Sleep(s.Ctx, time.Second)
	put(21, "b")
	s.Add("sales", "ts,shop,sold\n"+march(21).Format(time.RFC3339)+",a,5\n")
	retry.Sleep(s.Ctx, 8*time.Second)
	s.Resume("sales")
	s.Until("the last day", func() bool { return len(s.Rows(filled, "sold")) >= 42 })
	if sold := s.Rows(filled, "sold"); slices.Contains(sold, "0") {
		t.Errorf("got %v", sold)
	}
}
