package versions

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/judge"
)

// countingJob predicts fraud from the number of payments per key within an hour. Bursts are visible by card, but hardly
// by shop.
const countingJob = `
model: fraud
stream: {topic: payments}
label: {column: fraud}
time: {column: ts, max_out_of_order: 1h}
columns: [{name: often, count: "*", by: [%s], within: 1h}]
features: [{column: often, bucketize: {edges: [2, 3, 4, 5, 10]}}]
architecture: {kind: logistic}
train: {batch: 16, linger: 20ms, snapshot: {every: 500 rows}}
`

func contenders(s *e2e.System, model string) []wire.Contender {
	return must(s.Judge().Contenders(s.Ctx, model))
}

// champion returns the serving version. Its number is 0 if no version serves.
func champion(s *e2e.System, model string) judge.VersionStatus {
	s.T.Helper()
	for _, v := range s.Versions(model) {
		if v.Serves {
			return v
		}
	}
	return judge.VersionStatus{}
}

// A competing job (a rival) with other windowed aggregates takes over serving automatically. Its later versions also
// serve under the model's name, even after a restart and after the model's own job has ended.
func TestRival(t *testing.T) { rivalTakesOver(t, 1) }

// TestRivalOnSeveralPartitions repeats TestRival with the rows of each card and shop spread over all partitions.
func TestRivalOnSeveralPartitions(t *testing.T) {
	testrun.SkipUnlessSlow(t, "a second run of TestRival")
	rivalTakesOver(t, 5)
}

func rivalTakesOver(t *testing.T, partitions int) {
	const step, steps = 500, 60
	rows := e2e.RandomPayments(rand.New(rand.NewPCG(41, 2)), 0, step*steps)
	defer rows.Release()
	dir, at := t.TempDir(), int64(0)
	s := e2e.Start(t, dir, node.Config{})
	topic, err := s.Stream().Create(s.Ctx, "payments", partitions, e2e.Payments)
	if err != nil {
		t.Fatal(err)
	}
	topic.Close()
	add := func() {
		t.Helper()
		if at == rows.NumRows() {
			t.Fatalf("all rows are used up: %+v", contenders(s, "fraud"))
		}
		part := rows.NewSlice(at, at+step)
		defer part.Release()
		feed, err := produce.NewIncrementalAppender(s.Stream(), produce.Config{Topic: "payments"}, "", "")
		if err == nil {
			defer feed.Close()
			err = feed.Begin(s.Ctx, e2e.Payments)
		}
		if err == nil {
			err = feed.Put(s.Ctx, part)
		}
		at += step
		if err != nil {
			t.Fatal(err)
		}
	}
	newest := func() judge.VersionStatus {
		all := s.Versions("fraud-rival")
		return all[len(all)-1]
	}
	// The function more adds rows, and waits until the competing job has learned them and its judge has seen the
	// version.
	more := func() {
		t.Helper()
		add()
		s.Until("the rival has a version of all rows", func() bool {
			if s.Status("fraud-rival").SnapshotExamples < at {
				return false
			}
			v := newest()
			return v.Examples == at && (v.By != "" || v.Waits != "")
		})
	}
	for range 4 {
		add()
	}
	s.Submit(e2e.Parse(t, fmt.Appendf(nil, countingJob, "shop"), e2e.MakeJobUnbounded))
	rival := func(yaml, of string) (jobs.SubmitStatus, error) {
		return s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte(yaml), File: "rival.yaml", RivalOf: of})
	}
	byCard := fmt.Sprintf(countingJob, "card")
	if _, err := rival(byCard, "nothing"); !errors.Is(err, tidemill.ErrNotFound) {
		t.Errorf("a rival of no model: %v", err)
	}
	if _, err := rival(byCard+"where: cents > 5\n", "fraud"); err == nil || !strings.Contains(err.Error(), "the same rows") {
		t.Errorf("a rival on other rows: %v", err)
	}
	st, err := rival(byCard, "fraud")
	if err != nil || st.Job != "fraud-rival" || !strings.Contains(strings.Join(st.Notes, "\n"), "columns that fraud does not: card") {
		t.Fatalf("%+v: %v", st, err)
	}
	if _, err := rival(strings.Replace(byCard, "model: fraud", "model: third", 1), "fraud-rival"); err == nil || !strings.Contains(err.Error(), "--rival-of fraud") {
		t.Errorf("a rival of a rival: %v", err)
	}
	s.Until("the rival serves under its own name", func() bool { return s.Status("fraud-rival").Champion > 0 })
	s.Until("the rival is scored", func() bool { all := contenders(s, "fraud"); return len(all) == 2 && all[1].Version > 0 })
	for champion(s, "fraud").CopyOf == 0 {
		more()
	}
	t.Logf("after %d rows: %s", at, champion(s, "fraud").Reason)
	follows := func() {
		t.Helper()
		more()
		s.Until("the rival's newest version answers requests for the model", func() bool {
			if newest().Waits != "" { // the rival's gate needs further rows to decide
				more()
			}
			v := champion(s, "fraud")
			return v.Job == "fraud-rival" && v.Examples == at && s.Serving().Live("fraud") == v.Number
		})
		s.Until("the table has the rival ahead", func() bool {
			all := contenders(s, "fraud")
			return len(all) == 2 && !all[0].Serves && all[1].Serves && all[0].Recent != nil && all[1].Recent != nil && all[1].Recent.Loss < all[0].Recent.Loss
		})
	}
	follows()
	conn, err := grpc.NewClient(s.Info().GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	next := rows.NewSlice(at, at+100)
	defer next.Release()
	s.Until("requests get the rival's predictions, made with its windows", func() bool {
		c, columns := oipclient.New(conn), []string{"card", "ts"}
		got, err := c.Predict(s.Ctx, "fraud", "", columns, next)
		want, werr := c.Predict(s.Ctx, "fraud-rival", "", columns, next)
		return err == nil && werr == nil && slices.Equal(got.Predictions, want.Predictions) && slices.Min(got.Predictions) < slices.Max(got.Predictions)
	})
	s.End("fraud")
	s.Finish("fraud")
	follows()
	s.Stop()
	s = e2e.Start(t, dir, node.Config{})
	s.Until("the rival is scored again", func() bool { all := contenders(s, "fraud"); return len(all) == 2 && all[1].Version > 0 })
	more()
	follows()

	s.Cancel("fraud-rival")
	s.Until("a cancelled rival has left", func() bool { return len(contenders(s, "fraud")) == 0 })
	if v := champion(s, "fraud"); v.CopyOf == 0 {
		t.Errorf("its last version does not serve on: %+v", v)
	}
}
