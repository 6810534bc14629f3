package pipe

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
	"github.com/tidemill/tidemill/internal/stream/source/kafka/brokertest"
)

// storeInFormat1 replaces a pipe's record by rec, in the format of the first release that had pipes.
func (w *world) storeInFormat1(rec *Record) {
	w.Helper()
	_, revision, err := New(w.cfg).readRecord(w.Context(), rec.Name)
	if err != nil {
		w.Fatal(err)
	}
	rec.Format = 1
	for i := range rec.Reads.Columns {
		if m := &rec.Reads.Columns[i]; m.Exact {
			m.Exact, m.Within = false, cmp.Or(m.Within, 30*24*time.Hour)
		}
	}
	value, err := json.Marshal(rec)
	if err == nil {
		_, err = w.cfg.Records.Update(w.Context(), recordKey(rec.Name), value, revision)
	}
	if err != nil {
		w.Fatal(err)
	}
}

// New pipes order LAG by event time. A pipe that began with format 1 keeps the order of the log, also when it is submitted again,
// but not for another target.
func TestLagOfOldAndNewPipes(t *testing.T) {
	w := newWorld(t)
	w.put("events", 1, 0, stamped{1, march + 10*minute, 30}, stamped{1, march + 5*minute, 20}, stamped{1, march, 10}, stamped{1, march + 15*minute, 40})
	submit := func(name, into string) *Record {
		return w.submit(fmt.Sprintf("INSERT INTO %s WITH (name = '%s', train.until_end = true) SELECT LAG(v) OVER (PARTITION BY id ORDER BY ts) AS before FROM events", into, name))
	}
	submit("fresh", "fresh")
	w.storeInFormat1(submit("old", "old"))
	p, _ := w.join("a")
	w.reach(p, "fresh", tidemill.JobFinished)
	w.reach(p, "old", tidemill.JobFinished)
	w.put("events", 1, 0, stamped{1, march + minute, 11})
	const byTime = "(null) (null) (null) 30 10"
	for _, c := range []struct{ name, into, want string }{{"fresh", "fresh", byTime}, {"old", "old", "(null) 30 20 10 40"}, {"old", "other", byTime}} {
		submit(c.name, c.into)
		w.reach(p, c.name, tidemill.JobFinished)
		if got := strings.Join(w.column(c.into, "before"), " "); got != c.want {
			t.Errorf("%s: LAG is %s, want %s", c.into, got, c.want)
		}
	}
}

// Records of format 1 store one day as labels.silence if the statement does not set it. Such a pipe must ignore that
// value and derive the outage threshold from the labels, as a new pipe does.
func TestSilenceOfFormat1(t *testing.T) {
	for with, want := range map[string]time.Duration{"": 0, "WITH (labels.silence = '1d')": 24 * time.Hour} {
		old := Record{Format: 1, Reads: Reads{Labels: &Labels{Silence: 24 * time.Hour}}}
		old.SQL = "INSERT INTO out " + with + " SELECT EXISTS (SELECT 1 FROM labels l WHERE " + inWindow + ") AS label FROM events e"
		value, err := json.Marshal(old)
		if err != nil {
			t.Fatal(err)
		}
		if rec, err := decodeRecord(value); err != nil || rec.Reads.Labels.Silence != want || rec.Format != Format {
			t.Errorf("%q: got %+v, %v; want a silence of %v", with, rec, err, want)
		}
	}
}

// The statement of an old pipe goes on filling its topic, although a new pipe would take the text for a number and copy a table.
func TestOldKafkaPipeKeepsItsColumns(t *testing.T) {
	w := newWorld(t)
	broker := brokertest.StartFaultyCluster(t, "changes")
	broker.Put("changes", `{"zip": "10115", "__deleted": "false"}`)
	router := kafka.NewExternalTopicRouter(w.stream, kafka.Config{})
	defer router.Close()
	w.cfg.Source = router
	const form = "INSERT INTO copy WITH (stream.kafka = '{brokers: [%q], format: json%s}', train.until_end = true) SELECT zip, __deleted FROM changes"
	old := w.submit(fmt.Sprintf(form, broker.Addr, ", deletes: skip, schema: [{name: zip, type: text}, {name: __deleted, type: text}]"))
	old.Reads.Stream.Kafka.Deletes = ""
	w.storeInFormat1(old)
	p, _ := w.join("a")
	w.reach(p, "copy", tidemill.JobFinished)

	broker.Put("changes", `{"zip": "20095", "__deleted": "true"}`)
	if _, _, err := p.Submit(t.Context(), &wire.PipeOrder{SQL: fmt.Appendf(nil, form, broker.Addr, "")}, nameIsFree); err != nil {
		t.Fatal(err)
	}
	w.reach(p, "copy", tidemill.JobFinished)
	if got := fmt.Sprint(w.column("copy", "zip"), w.column("copy", "__deleted")); got != "[10115 20095] [false true]" {
		t.Errorf("got %s", got)
	}
}

func TestKeysAndHeadersKeepTheirEncoding(t *testing.T) {
	header := func(name, as, encoding string, inferred bool) tidemill.ColumnSpec {
		return tidemill.ColumnSpec{Name: "_headers." + name, Type: as, Encoding: encoding, Metadata: true, Inferred: inferred}
	}
	was := &tidemill.KafkaSpec{Schema: []tidemill.ColumnSpec{header("inferred", "text", "", true), header("listed", "text", "", true)}}
	s := submission{earlier: &Record{Reads: Reads{Stream: tidemill.StreamSpec{Kafka: was}}}}
	listed := header("listed", "int64", "integer", false)
	k := &tidemill.KafkaSpec{Schema: []tidemill.ColumnSpec{header("inferred", "int64", "integer", true), listed}}
	s.keepMetadataColumns(k)
	if k.Schema[0] != was.Schema[0] || k.Schema[1] != listed {
		t.Errorf("got %+v", k.Schema)
	}
}
