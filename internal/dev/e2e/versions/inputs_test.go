package versions

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/serving"
)

// shop generates payments. The label follows from the shop with noise, and from the column refunded without.
type shop struct {
	*e2e.System
	r    *rand.Rand
	rows int
}

func newShop(t *testing.T) *shop {
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	return &shop{System: e2e.Start(t, t.TempDir(), node.Config{HTTP: "127.0.0.1:0"}), r: rand.New(rand.NewPCG(81, 1))}
}

func (s *shop) payments(n int) string {
	text := "id,card,shop,refunded,ts,fraud\n"
	for range n {
		s.rows++
		shop, fraud := s.r.IntN(6), 0
		if p := s.r.Float64(); p < 0.08 || shop < 2 && p < 0.75 {
			fraud = 1
		}
		text += fmt.Sprintf("%d,c%d,s%d,%s,%s,%d\n", s.rows, s.r.IntN(20), shop, []string{"kept", "refunded"}[fraud], time.Unix(1_790_000_000+int64(s.rows)*60, 0).UTC().Format(time.RFC3339), fraud)
	}
	return text
}

func (s *shop) accept(text string, change func(*jobs.Submission)) jobs.SubmitStatus {
	s.T.Helper()
	submission := &jobs.Submission{YAML: []byte(text), File: "job"}
	if change != nil {
		change(submission)
	}
	st, err := s.Jobs().Accept(s.Ctx, submission)
	if err != nil {
		s.T.Fatal(err)
	}
	return st
}

// finish ends the job, and keeps its last snapshot as the savepoint "upgrade".
func (s *shop) finish() {
	s.End("fraud")
	s.Finish("fraud")
	s.Savepoint("fraud", "upgrade")
}

func (s *shop) serves(model string) {
	s.Until(model+" serves", func() bool { return s.Serving().Live(model) > 0 })
}

// ask sends n requests of ten rows with the given columns.
func (s *shop) ask(n int, row map[string]any) {
	for range n {
		e2e.Predictions(s.T, s.Info().HTTP, "fraud", map[string]any{"instances": slices.Repeat([]any{row}, 10)})
	}
}

// notice returns the text of the job's notice of a kind on a column, or "".
func (s *shop) notice(job, kind, column string) string {
	for _, n := range s.Status(job).Notices {
		if n.Kind == kind && n.Column == column {
			return n.What
		}
	}
	return ""
}

// shows waits until a path of the node has a text.
func (s *shop) shows(path, text string) {
	s.T.Helper()
	s.Until(path+" shows "+text, func() bool {
		req, err := http.NewRequestWithContext(s.Ctx, http.MethodGet, "http://"+s.Info().HTTP+path, nil)
		if err != nil {
			s.T.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			s.T.Fatal(err)
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		return strings.Contains(string(body), text)
	})
}

const shopJob = `{model: fraud, stream: {topic: payments}, label: {column: fraud}, features: [%s], architecture: {kind: logistic},
  train: {batch: 16, linger: 20ms, snapshot: {every: 300 rows}}}`

// A client that drops a column raises a notice in the status, on the page and in the metrics.
func TestClientDropsAColumn(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.Add("payments", s.payments(1200))
	s.accept(fmt.Sprintf(shopJob, "{column: shop}, {column: card}"), nil)
	s.serves("fraud")
	s.ask(200, map[string]any{"shop": "s1", "card": "c1"})
	if got := s.notice("fraud", jobs.NoticeRequests, "card"); got != "" {
		t.Fatal(got)
	}
	s.ask(200, map[string]any{"shop": "s1"})
	s.Until("a notice names the column", func() bool { return s.notice("fraud", jobs.NoticeRequests, "card") != "" })
	s.shows("/metrics", `tidemill_requests_lacking_ratio{column="card",model="fraud"} 1`)
	s.shows("/metrics", `tidemill_serving_missing_inputs_total{column="card",model="fraud"} 2000`)
	s.shows("/page/state", "Missing inputs")
}

// A client whose keys match no row of a joined table raises the same notice.
func TestClientWritesKeysDifferently(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.Add("shops", "name,kind\ns0,web\ns1,web\ns2,till\ns3,till\ns4,till\ns5,till\n")
	s.Add("payments", s.payments(1200))
	_, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{File: "job.sql", YAML: []byte(`CREATE MODEL fraud WITH (architecture.kind = 'logistic', train.snapshot.every = '300 rows') AS
		SELECT s.kind, p.fraud AS label FROM payments p LEFT JOIN shops s ON s.name = p.shop`)})
	if err != nil {
		t.Fatal(err)
	}
	s.serves("fraud")
	s.ask(200, map[string]any{"shop": "s1"})
	if got := s.notice("fraud", jobs.NoticeRequests, "s.kind"); got != "" {
		t.Fatal(got)
	}
	s.ask(200, map[string]any{"shop": "S1"})
	s.Until("a notice names the table", func() bool {
		return strings.Contains(s.notice("fraud", jobs.NoticeRequests, "s.kind"), "looked up in topic shops")
	})
}

// A rival or a changed job that reads a column which clients do not send waits until they do, or until it is promoted.
func TestTakeoverWaitsForAColumn(t *testing.T) {
	t.Parallel()
	wider := fmt.Sprintf(shopJob, "{column: shop}, {column: refunded}")
	rival := func(s *shop) { s.accept(wider, func(o *jobs.Submission) { o.RivalOf = "fraud" }) }
	changed := func(s *shop) {
		s.finish()
		s.accept(wider, func(o *jobs.Submission) { o.From = jobs.From{Name: "upgrade", Yes: true} })
	}
	send := func(s *shop) { s.ask(150, map[string]any{"shop": "s1", "refunded": "kept"}) }
	promote := func(model string) func(*shop) {
		return func(s *shop) {
			s.Promote(model, 0, "clients follow")
		}
	}
	for i, c := range []struct {
		name        string
		begin, ends func(*shop)
	}{
		{"rival", rival, send}, {"changed job", changed, promote("fraud")}, {"promoted rival", rival, promote("fraud-rival")}, {"changed job and clients", changed, send},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if i > 1 {
				testrun.SkipUnlessSlow(t, "the other cases take the same paths")
			}
			s := newShop(t)
			s.Add("payments", s.payments(1200))
			s.accept(fmt.Sprintf(shopJob, "{column: shop}, {column: card}"), nil)
			s.serves("fraud")
			s.ask(40, map[string]any{"shop": "s1"})
			s.Until("the requests are reported", func() bool { return s.notice("fraud", jobs.NoticeRequests, "card") != "" })
			c.begin(s)
			more := func() {
				s.Add("payments", s.payments(300))
				s.Until("the rows are trained", func() bool { return s.Status("fraud").Cut.Rows() > int64(s.rows-300) })
			}
			tookOver := func() bool {
				d, err := s.Serving().Describe(s.Ctx, "fraud", "")
				return err == nil && slices.ContainsFunc(d.Inputs, func(f serving.Field) bool { return f.Name == "refunded" })
			}
			s.Until("a notice names the column", func() bool { more(); return s.notice("fraud", jobs.NoticeRequests, "refunded") != "" || tookOver() })
			for range 6 {
				more()
			}
			if tookOver() {
				t.Fatal("it has taken over although requests lack its column")
			}
			c.ends(s)
			s.Until("it takes over", func() bool { more(); return tookOver() })
		})
	}
}

const countedJob = `{model: %s, stream: {topic: %s}, label: {column: fraud}, time: {column: ts}, gate: {mode: off}, architecture: {kind: logistic},
  columns: [{name: n, count: "*", by: [card], within: 1h}], features: [{column: n}], train: {snapshot: {every: 1000 rows}}}`

// A wrong stream.follow is reported at submit, in the status, on the page and in the metrics. The right one is not.
func TestWrongTopicToFollow(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.Add("payments", s.payments(1500))
	s.Add("others", s.payments(1500))
	s.Add("chargebacks", "payment,ts\n7,2026-09-21T15:00:00Z\n-1,2026-12-01T00:00:00Z\n")
	s.accept(`INSERT INTO settled WITH (labels.silence = '100d') SELECT id, card, ts, fraud,
		EXISTS (SELECT 1 FROM chargebacks c WHERE c.payment = payments.id AND c.ts BETWEEN payments.ts AND payments.ts + INTERVAL '2' HOUR) AS back
		FROM payments WHERE shop <> 's0'`, nil)
	s.Until("the pipe has written its rows", func() bool { return s.Status("settled").Examples > 1300 })
	for model, follow := range map[string]string{"right": "", "itself": ", follow: settled", "unrelated": ", follow: others"} {
		notes := strings.Join(s.accept(fmt.Sprintf(countedJob, model, "settled"+follow), nil).Notes, "\n")
		st := s.Status(model)
		if wrong := follow != ""; st.Windows == nil || (st.Windows.Share > 0) != wrong || strings.Contains(notes, `column "n"`) != wrong || (s.notice(model, jobs.NoticeWindows, "n") != "") != wrong {
			t.Errorf("%s: %v, with the notes %s", model, st.Windows, notes)
		}
	}
	s.shows("/metrics", `tidemill_windows_differing_ratio{column="n",model="itself"} 0.`)
	s.shows("/page/state", "Windows differ")
}
