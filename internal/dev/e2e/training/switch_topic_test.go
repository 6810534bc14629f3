package training

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
)

const visitsJob = `
model: %s
stream: %s
label: {column: bought}
time: {column: ts}
dedup: {column: id, within: 1d}
columns:
  - {name: visits, count: "*", by: [user], within: 30d}
  - {name: spent, sum: cents, by: [user], within: 7d}
  - {name: before, lag: cents, by: [user], within: 30d}
  - {name: buys, mean: bought, by: [user], within: 30d}
features: [{column: visits, log1p: true}, {column: spent, log1p: true}, {column: before, log1p: true}, {column: buys}]
architecture: {kind: logistic}
gate: {mode: "off", every: 1h}
`

// The visits come in pairs of equal time, every two hours. The history has the first historyVisits.
const allVisits, historyVisits = 500, 400

func visitTime(i int) string {
	return time.Date(2026, 1, 1, i/2*2, 0, 0, 0, time.UTC).Format(time.RFC3339)
}

// visits returns a range of the visits as CSV.
func visits(from, to int) []byte {
	r, text := rand.New(rand.NewPCG(7, 0)), []byte("id,ts,user,cents,bought\n")
	for i := range to {
		row := fmt.Sprintf("%d,%s,u%d,%d,%d\n", i, visitTime(i), r.IntN(3), r.IntN(1000), r.IntN(2))
		if i >= from {
			text = append(text, row...)
		}
	}
	return text
}

// switchTest is a node with the model "whole", which has read all visits from one topic.
type switchTest struct{ *e2e.System }

func startSwitchTest(t *testing.T, dir string, change func(*tidemill.Spec)) switchTest {
	s := switchTest{e2e.Start(t, dir, node.Config{HTTP: "127.0.0.1:0"})}
	s.Produce("whole", 1, visits(0, allVisits))
	s.Submit(s.job("whole", "{topic: whole}", change))
	s.Finish("whole")
	return s
}

func (s switchTest) job(model, stream string, change func(*tidemill.Spec)) *spec.Document {
	return e2e.Parse(s.T, fmt.Appendf(nil, visitsJob, model, stream), change)
}

func (s switchTest) lastVersion(model string) (last int64) {
	for _, v := range s.Versions(model) {
		last = max(last, v.Number)
	}
	return last
}

// servedWindows returns the windows that a model gives the next visit of each user, or nil if it does not answer.
func (s switchTest) servedWindows(model string, outputs ...string) map[string][]any {
	at := visitTime(allVisits)
	request := e2e.OutputRequest{
		Addr: s.Info().HTTP, Model: model, Outputs: append(outputs, "visits", "spent", "before", "buys"),
		Columns: map[string][]any{"user": {"u0", "u1", "u2"}, "cents": {"5", "5", "5"}, "ts": {at, at, at}},
	}
	values, _ := request.Send(s.Ctx)
	return values
}

// awaitWindowsOfWhole waits until a model serves the same windows as the model "whole".
func (s switchTest) awaitWindowsOfWhole(model string, outputs ...string) {
	s.T.Helper()
	s.Until(model+" serves the windows of all visits", func() bool {
		want := s.servedWindows("whole", outputs...)
		return want != nil && reflect.DeepEqual(s.servedWindows(model, outputs...), want)
	})
}

// A job that switches from the history to the live topic trains each row once, and has the windows of a job that read one topic.
func TestWindowsCrossSwitchOfTopics(t *testing.T) {
	const earliest = "from: earliest"
	for _, c := range []struct {
		name           string
		history, live  int // end of the history, and beginning of the live topic
		partitions     int
		start          string
		untrained      int64
		isInEveryTier  bool
		isFilledLater  bool
		deletesHistory bool
	}{
		{name: "overlap", history: historyVisits, live: 300, partitions: 3, start: earliest, isInEveryTier: true},
		{name: "overlap and a start time", history: historyVisits, live: 300, partitions: 1, start: "from_event_time: " + visitTime(historyVisits)},
		{name: "later start time", history: historyVisits, live: 300, partitions: 2, start: "from_event_time: " + visitTime(historyVisits+20), untrained: 20},
		{name: "no overlap", history: historyVisits, live: historyVisits, partitions: 1, start: earliest},
		{name: "no overlap, between equal times", history: historyVisits + 1, live: historyVisits + 1, partitions: 1, start: earliest},
		{name: "overlap, between equal times", history: historyVisits + 1, live: 300, partitions: 1, start: earliest},
		{name: "copies arrive later", history: historyVisits, live: 300, partitions: 2, start: earliest, isFilledLater: true},
		{name: "history is deleted", history: historyVisits, live: 300, partitions: 1, start: "from_event_time: " + visitTime(historyVisits), deletesHistory: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if !c.isInEveryTier {
				testrun.SkipUnlessSlow(t, "a further variant")
			}
			s := startSwitchTest(t, t.TempDir(), nil)
			s.Produce("history", c.partitions, visits(0, c.history))
			trainToSavepoint(s.System, s.job("shop", "{topic: history}", nil), "warm")
			if c.deletesHistory {
				if err := s.Stream().Delete(s.Ctx, "history"); err != nil {
					t.Fatal(err)
				}
			}
			if c.isFilledLater {
				topic, err := s.Stream().Open(s.Ctx, "history")
				if err != nil {
					t.Fatal(err)
				}
				defer topic.Close()
				info, err := topic.Info(s.Ctx)
				if err != nil {
					t.Fatal(err)
				}
				live, err := s.Stream().Create(s.Ctx, "live", c.partitions, info.Schema)
				if err != nil {
					t.Fatal(err)
				}
				live.Close()
			} else {
				s.Produce("live", c.partitions, visits(c.live, allVisits))
			}
			if _, err := s.SubmitWarmStart(s.job("next", "{topic: live, "+c.start+"}", e2e.MakeJobUnbounded), "shop/warm", false); err != nil {
				t.Fatal(err)
			}
			s.Produce("live", c.partitions, visits(c.live, allVisits))
			s.Until("all rows are trained", func() bool { return s.Status("next").Examples >= allVisits-c.untrained })
			s.End("next")
			if got, want := s.Finish("next").Examples, allVisits-c.untrained; got != want {
				t.Errorf("%d rows were trained, want %d", got, want)
			}
			s.awaitWindowsOfWhole("next")
		})
	}
}

// A version from the history reads the live topic once its job does, also after a restart.
func TestVersionOfHistoryFollowsLiveTopic(t *testing.T) {
	dir := t.TempDir()
	s := startSwitchTest(t, dir, nil)
	s.Produce("history", 1, visits(0, historyVisits))
	s.Produce("live", 2, visits(300, allVisits))
	trainToSavepoint(s.System, s.job("shop", "{topic: history}", nil), "warm")
	s.Until("the version of the history serves", func() bool { return s.servedWindows("shop") != nil })
	// Without one of the windows, the new job's snapshots are of no use to the version.
	live := s.job("shop", "{topic: live, from: earliest}", func(sp *tidemill.Spec) {
		sp.Columns, sp.Features = sp.Columns[1:], sp.Features[1:]
	})
	last := s.lastVersion("shop")
	if _, err := s.SubmitWarmStart(live, "shop/warm", true); err != nil {
		t.Fatal(err)
	}
	s.Finish("shop")
	s.Promote("shop", last, "rollback")
	s.awaitWindowsOfWhole("shop")
	s.Stop()
	s = switchTest{e2e.Start(t, dir, node.Config{HTTP: "127.0.0.1:0"})}
	s.awaitWindowsOfWhole("shop")
}

// The live topic may be in Kafka, with several partitions.
func TestSwitchToKafka(t *testing.T) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(2, "live"))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	producer, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	var records []*kgo.Record
	for _, line := range strings.Fields(string(visits(300, allVisits)))[1:] {
		v := strings.Split(line, ",")
		value := fmt.Appendf(nil, `{"id": %s, "ts": %q, "user": %q, "cents": %s, "bought": %s}`, v[0], v[1], v[2], v[3], v[4])
		records = append(records, &kgo.Record{Topic: "live", Key: []byte(v[0]), Value: value})
	}
	if err := producer.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	s := startSwitchTest(t, t.TempDir(), nil)
	defer s.Stop()
	s.Produce("history", 1, visits(0, historyVisits))
	trainToSavepoint(s.System, s.job("shop", "{topic: history}", nil), "warm")
	ofHistory := s.lastVersion("shop")
	stream := fmt.Sprintf("{topic: live, from: earliest, kafka: {brokers: [%q], format: json}}", cluster.ListenAddrs()[0])
	if _, err := s.SubmitWarmStart(s.job("shop", stream, nil), "shop/warm", false); err != nil {
		t.Fatal(err)
	}
	if got := s.Finish("shop").Examples; got != allVisits {
		t.Errorf("%d rows were trained, want %d", got, allVisits)
	}
	s.awaitWindowsOfWhole("shop")
	s.Promote("shop", ofHistory, "rollback")
	s.awaitWindowsOfWhole("shop")
}

// The replicas of a job with a label join count the events of both topics.
func TestSwitchWithLabelJoin(t *testing.T) {
	const statement = `CREATE MODEL %s WITH (gate.mode = 'off') AS SELECT
		COUNT(*) OVER (PARTITION BY user ORDER BY ts RANGE INTERVAL '30' DAY PRECEDING) AS visits,
		EXISTS (SELECT 1 FROM orders o WHERE o.id = v.id AND o.ts BETWEEN v.ts AND v.ts + INTERVAL '1' HOUR) AS label FROM %s v`
	s := startSwitchTest(t, t.TempDir(), nil)
	s.Produce("history", 1, visits(0, historyVisits))
	s.Produce("live", 1, visits(300, allVisits))
	orders := "id,ts\n"
	for i := 0; i < allVisits+10; i += 3 {
		orders += fmt.Sprintf("%d,%s\n", i, visitTime(i))
	}
	s.Add("orders", orders)
	if _, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: fmt.Appendf(nil, statement, "past", "history"), File: "past.sql", UntilEnd: true}); err != nil {
		t.Fatal(err)
	}
	s.Finish("past")
	s.Savepoint("past", "warm")
	if _, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: fmt.Appendf(nil, statement, "next", "live"), File: "next.sql", From: jobs.From{Name: "past/warm"}}); err != nil {
		t.Fatal(err)
	}
	s.Until("the live rows are trained", func() bool { return s.Status("next").Examples > historyVisits })
	s.End("next")
	s.Finish("next")
	at := visitTime(allVisits)
	request := e2e.OutputRequest{Addr: s.Info().HTTP, Model: "next", Outputs: []string{"visits"}, Columns: map[string][]any{"user": {"u0", "u1", "u2"}, "ts": {at, at, at}}}
	s.Until("next counts the visits of both topics", func() bool {
		got, err := request.Send(s.Ctx)
		return err == nil && reflect.DeepEqual(got["visits"], s.servedWindows("whole")["visits"])
	})
}

// A window that the snapshot lacks is computed from both topics.
func TestNewWindowReadsHistory(t *testing.T) {
	addWindow := func(sp *tidemill.Spec) {
		sp.Columns = append(sp.Columns, tidemill.MemorySpec{Name: "most", Max: "cents", By: []string{"user"}, Within: 14 * 24 * time.Hour})
		sp.Features = append(sp.Features, tidemill.FeatureSpec{Name: "most", Column: "most", Log1p: true})
	}
	s := startSwitchTest(t, t.TempDir(), addWindow)
	s.Produce("history", 1, visits(0, allVisits-10))
	s.Produce("live", 1, visits(allVisits-20, allVisits))
	trainToSavepoint(s.System, s.job("shop", "{topic: history}", nil), "warm")
	if _, err := s.SubmitWarmStart(s.job("next", "{topic: live, from: earliest}", addWindow), "shop/warm", false); err != nil {
		t.Fatal(err)
	}
	s.Finish("next")
	s.awaitWindowsOfWhole("next", "most")
}

// A job without windows also trains the rows of an overlap once.
func TestSwitchWithoutWindowsSkipsOverlap(t *testing.T) {
	plain := func(sp *tidemill.Spec) {
		sp.Dedup, sp.Columns, sp.Features = tidemill.DedupSpec{}, nil, []tidemill.FeatureSpec{{Name: "cents", Column: "cents", Log1p: true}}
	}
	s := switchTest{e2e.Start(t, t.TempDir(), node.Config{})}
	s.Produce("history", 1, visits(0, historyVisits))
	s.Produce("live", 2, visits(300, allVisits))
	trainToSavepoint(s.System, s.job("shop", "{topic: history}", plain), "warm")
	if _, err := s.SubmitWarmStart(s.job("next", "{topic: live, from: earliest}", plain), "shop/warm", false); err != nil {
		t.Fatal(err)
	}
	if got := s.Finish("next").Examples; got != allVisits {
		t.Errorf("%d rows were trained, want %d", got, allVisits)
	}
}

// A version whose job has gone to another topic without a warm start cannot follow it, and reports that.
func TestVersionLeftOnHistoryIsStale(t *testing.T) {
	s := switchTest{e2e.Start(t, t.TempDir(), node.Config{HTTP: "127.0.0.1:0"})}
	s.Produce("history", 1, visits(0, historyVisits))
	s.Produce("live", 1, visits(historyVisits, allVisits))
	s.Submit(s.job("shop", "{topic: history}", nil))
	s.Finish("shop")
	s.Submit(s.job("shop", "{topic: live, from: latest}", e2e.MakeJobUnbounded))
	s.Until("the version is stale", func() bool {
		return slices.ContainsFunc(s.Status("shop").Problems, func(p jobs.Problem) bool { return p.Kind == jobs.ProblemMissingRows })
	})
}

// Windows that lose rows at a switch need the user's consent.
func TestSwitchListsLostWindows(t *testing.T) {
	s := switchTest{e2e.Start(t, t.TempDir(), node.Config{})}
	s.Produce("history", 1, visits(0, historyVisits))
	trainToSavepoint(s.System, s.job("shop", "{topic: history}", nil), "warm")
	for topic, c := range map[string]struct{ rows, want string }{
		"gap":     {string(visits(historyVisits+24, allVisits)), "ends at " + visitTime(historyVisits-1) + ", and topic gap goes on at " + visitTime(historyVisits+24)},
		"others":  {strings.ReplaceAll(string(visits(300, allVisits)), "Z,u", "Z,other"), "set stream.from_event_time"},
		"numbers": {strings.ReplaceAll(string(visits(historyVisits, allVisits)), "Z,u", "Z,"), "with another type: user"},
	} {
		s.Produce(topic, 1, []byte(c.rows))
		_, err := s.SubmitWarmStart(s.job("next", "{topic: "+topic+", from: earliest}", nil), "shop/warm", false)
		if err == nil || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), "--yes") {
			t.Errorf("%s: got %v, want a request for --yes with %q", topic, err, c.want)
		}
	}
}
