package streams

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/jobs"
)

// shop sends carts, and an order for every third one, to a node with a small store.
type shop struct {
	*e2e.System
	carts     int // number of carts that were acknowledged
	orderNote string
	badEvery  int // every so many carts have an invalid label; 0 means none
	// repeatsOrders makes send wait until the orders are accepted too.
	repeatsOrders bool
}

const smallStore = 24 << 20

func (s *shop) post(topic, body string) bool {
	s.T.Helper()
	cfg := produce.Config{Topic: topic, Read: file.Options{Format: file.JSONL, Encoding: "utf-8"}}
	_, err := produce.Append(s.Ctx, s.Stream(), cfg, produce.Request{Body: []byte(body)})
	if err != nil && !errors.Is(err, tidemill.ErrFull) {
		s.T.Fatal(err)
	}
	return err == nil
}

// send sends n carts with a note of the given size, and reports whether they were accepted. Their orders are sent in any case.
func (s *shop) send(at time.Time, n, noteBytes int) bool {
	var carts, orders strings.Builder
	ts := at.UTC().Format(time.RFC3339Nano)
	for id := s.carts; id < s.carts+n; id++ {
		label := id % 2
		if s.badEvery > 0 && id%s.badEvery == 0 {
			label = 7
		}
		fmt.Fprintf(&carts, `{"ts":%q,"id":%d,"user":"u%d","total":%d.5,"y":%d,"note":%q}`+"\n", ts, id, id%7, id%97, label, strings.Repeat("x", noteBytes))
		if id%3 == 0 {
			fmt.Fprintf(&orders, `{"ts":%q,"cart":%d,"note":%q}`+"\n", ts, id, s.orderNote)
		}
	}
	stored := s.post("carts", carts.String())
	if stored {
		s.carts += n
	} else {
		orders.Reset()
		fmt.Fprintf(&orders, `{"ts":%q,"cart":0,"note":"again"}`, ts)
	}
	s.Until("the orders are stored", func() bool { return s.post("orders", orders.String()) || !s.repeatsOrders })
	return stored
}

func (s *shop) submit(statement string) {
	s.T.Helper()
	if _, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte(statement), File: "job.sql"}); err != nil {
		s.T.Fatal(err)
	}
}

func (s *shop) spaceProblem(job string) jobs.Problem {
	all := s.Status(job).Problems
	if i := slices.IndexFunc(all, func(p jobs.Problem) bool { return p.Kind == jobs.ProblemSpace }); i >= 0 {
		return all[i]
	}
	return jobs.Problem{}
}

func labelJoin(interval string) string {
	return "EXISTS (SELECT 1 FROM orders o WHERE o.cart = carts.id AND o.ts BETWEEN carts.ts AND carts.ts + INTERVAL " + interval + ")"
}

// A burst fills the stream. Once its rows may go, the stream takes a further half of its size, and the job trains on every row.
func TestFullStreamDrains(t *testing.T) {
	testrun.SkipUnlessSlow(t, "a store has to fill and drain")
	const window = "COUNT(*) OVER (PARTITION BY user ORDER BY ts RANGE BETWEEN INTERVAL '4' SECOND PRECEDING AND CURRENT ROW)"
	model := func(topic, label, options string) string {
		return fmt.Sprintf("CREATE MODEL m WITH (architecture.kind = 'logistic', train.snapshot.every = '1s'%s) AS SELECT total, %s AS label FROM %s", options, label, topic)
	}
	for _, c := range []struct {
		name       string
		statements []string
		orderNote  int
		badEvery   int
		holdsLast  bool // whether the newest rows wait, so that the job cannot train on all
	}{
		// The burst's orders all have one time. If filling takes ten seconds, the gap after them would count as an outage.
		{name: "labels", statements: []string{model("carts", labelJoin("'4' SECOND"), ", labels.silence = '1h'")}, orderNote: 1000, holdsLast: true},
		{name: "window", statements: []string{"INSERT INTO counted SELECT total, y, " + window + " AS n FROM carts", model("counted", "y", "")}},
		{name: "dedup", statements: []string{"INSERT INTO once WITH (dedup.column = 'id', dedup.within = '4s', time.column = 'ts') SELECT * FROM carts", model("once", "y", "")}},
		{name: "growing chain", statements: []string{"INSERT INTO a SELECT *, note AS second FROM carts", "INSERT INTO b SELECT *, note AS third FROM a", model("b", "y", "")}},
		{name: "dead letters", statements: []string{model("carts", "y", ", train.max_bad_rows = '50%'")}, badEvery: 50},
		{name: "label delay", statements: []string{model("carts", "y", ", label.delay = '4s', time.column = 'ts'")}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := &shop{System: e2e.Start(t, t.TempDir(), node.Config{MaxStore: smallStore}), orderNote: strings.Repeat("y", c.orderNote)}
			s.send(time.Now(), 300, 1)
			for _, statement := range c.statements {
				s.submit(statement)
			}
			s.Pause("m")
			s.AwaitState("m", tidemill.JobPaused)
			s.badEvery = c.badEvery
			first, burst := s.carts, time.Now()
			s.Until("the stream is full", func() bool { return !s.send(burst, 200, 2000) && s.spaceProblem("m").Title == "Stream full" })
			s.Resume("m")
			want := s.carts + smallStore/2/2000
			s.Until("the stream has taken further rows", func() bool { return s.send(time.Now(), 200, 2000) && s.carts >= want })
			s.Until("the job has trained on all rows", func() bool {
				st := s.Status("m")
				switch {
				case c.holdsLast:
					s.send(time.Now(), 9, 1)
					return st.Examples >= int64(want)
				case c.badEvery > 0:
					return st.Examples == int64(s.carts-(s.carts-first)/c.badEvery)
				}
				return st.Examples == int64(s.carts)
			})
			if c.holdsLast {
				if left := s.Status("m.rows").Pipe.LeftOut; len(left) > 0 {
					t.Errorf("rows were left out: %v", left)
				}
			}
		})
	}
}

// A replay of past events and their labels goes through a store of half the size of the labels.
func TestReplayLargerThanTheStream(t *testing.T) {
	testrun.SkipUnlessSlow(t, "a store has to fill and drain")
	t.Parallel()
	s := &shop{System: e2e.Start(t, t.TempDir(), node.Config{MaxStore: smallStore}), orderNote: strings.Repeat("y", 6000), repeatsOrders: true}
	at := func() time.Time { return time.Date(2020, 1, 1, 0, 0, 10*s.carts, 0, time.UTC) }
	s.send(at(), 300, 1)
	s.submit("CREATE MODEL m WITH (train.snapshot.every = '1s') AS SELECT total, " + labelJoin("'10' SECOND") + " AS label FROM carts")
	s.Until("all carts are sent", func() bool { return s.send(at(), 150, 1) && s.carts*2000 > 2*smallStore })
}

// The job and the metrics say that a week of rows will not fit, while the stream is nearly empty. Following the advice ends the warning.
func TestFillingStreamIsAnnounced(t *testing.T) {
	testrun.SkipUnlessSlow(t, "a rate is measured over 15 seconds")
	t.Parallel()
	dir := t.TempDir()
	s := &shop{System: e2e.Start(t, dir, node.Config{MaxStore: smallStore, HTTP: "127.0.0.1:0"})}
	s.send(time.Now(), 300, 1)
	s.submit("CREATE MODEL m AS SELECT total, " + labelJoin("'7' DAY") + " AS label FROM carts")
	due := time.Now()
	trickle := func() { // the rate does not depend on how often trickle is called
		for ; time.Since(due) > 0; due = due.Add(200 * time.Millisecond) {
			s.send(due, 3, 1)
		}
	}
	s.Until("the job warns", func() bool {
		trickle()
		return s.spaceProblem("m").What != ""
	})
	p := s.spaceProblem("m")
	var mebibytes int64
	_, advice, _ := strings.Cut(p.Remedy, "--max-store ")
	if _, err := fmt.Sscanf(advice, "%dMiB", &mebibytes); err != nil || !strings.Contains(p.What, "topic carts") || !strings.Contains(p.What, "pipe m.rows keeps them for 7 days") {
		t.Fatalf("%+v, %v", p, err)
	}
	resp, err := http.Get("http://" + s.Info().HTTP + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if text, err := io.ReadAll(resp.Body); err != nil || !strings.Contains(string(text), `tidemill_stream_full_in_seconds{topic="carts"}`) {
		t.Errorf("the metrics have no forecast: %v", err)
	}
	http.DefaultClient.CloseIdleConnections()

	s.Stop()
	s.System = e2e.Start(t, dir, node.Config{MaxStore: mebibytes << 20})
	began := time.Now()
	due = began
	s.Until("the rate has been measured again", func() bool {
		trickle()
		return time.Since(began) > 25*time.Second
	})
	if p := s.spaceProblem("m"); p.What != "" {
		t.Errorf("with %d MiB: %+v", mebibytes, p)
	}
}
