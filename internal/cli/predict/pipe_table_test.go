package predict

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/clitest"
	"github.com/tidemill/tidemill/internal/cli/features"
	"github.com/tidemill/tidemill/internal/cli/ingest"
	"github.com/tidemill/tidemill/internal/cli/jobctl"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/jobs"
)

const untidyPipe = `INSERT INTO o WITH (dedup.column = 'id', dedup.within = '1d', time.max_out_of_order = '1h', time.zone = 'Asia/Tokyo')
SELECT id, k.tier AS tier, EXTRACT(HOUR FROM ts) AS h,
  SUM(amount) OVER (PARTITION BY payments.card ORDER BY ts RANGE BETWEEN INTERVAL '1' DAY PRECEDING AND CURRENT ROW) AS spent,
  EXISTS (SELECT 1 FROM chargebacks c WHERE c.payment = payments.id AND c.ts BETWEEN payments.ts AND payments.ts + INTERVAL '2' HOUR) AS label
FROM payments LEFT JOIN cards k ON k.card = payments.card WHERE k.tier > 0 QUALIFY spent > 100`

// For a statement with INSERT INTO, features writes the rows of the submitted pipe, from topics and from files.
func TestFeaturesWritesTheRowsOfAPipe(t *testing.T) {
	ctx, target, dir := t.Context(), clitest.StartNode(t), t.TempDir()
	load := func(topic, header string, lines ...string) string {
		path := clitest.WriteFile(t, dir, topic+".csv", header+"\n"+strings.Join(lines, "\n")+"\n")
		_, err := ingest.Produce(ctx, ingest.Options{Target: target, Config: produce.Config{Topic: topic, Files: []string{path}}})
		check(t, err)
		return path
	}
	payments, chargebacks := untidyTables()
	ofFiles := features.Options{
		Input: load("payments", "id,ts,card,amount", payments...), Labels: load("chargebacks", "ts,payment", chargebacks...),
		Join: []string{load("cards", "card,tier", "c0,0", "c1,1", "c2,2", "c3,3")},
	}
	statement, out := clitest.WriteFile(t, dir, "o.sql", untidyPipe), filepath.Join(dir, "out.csv")
	c, err := target.Connect()
	check(t, err)
	defer c.Close()
	s, err := jobctl.PrepareSubmission(jobctl.SubmitOptions{File: statement, UntilEnd: true})
	check(t, err)
	_, err = s.Send(ctx, c)
	check(t, err)
	status, err := jobctl.Wait(ctx, c, "o", jobctl.WaitCondition{State: tidemill.JobFinished}, func(jobs.Status) {})
	check(t, err)
	leftOut := status.Pipe.LeftOut
	maps.Copy(leftOut, status.Bad.Counts)
	written := features.Options{Job: clitest.WriteFile(t, dir, "read.yaml", "model: m\nstream: {topic: o}\nlabel: {column: label}\nfeatures: [{column: h}]\n"), Output: out, Target: target}
	_, err = features.Run(ctx, written)
	check(t, err)
	want := readByID(t, out)

	for name, o := range map[string]features.Options{"topics": {Target: target}, "files": ofFiles} {
		o.Job, o.Output = statement, out
		table, err := features.Run(ctx, o)
		check(t, err)
		if got := readByID(t, out); len(want) < 500 || !maps.EqualFunc(got, want, maps.Equal) {
			t.Errorf("the %d rows from %s differ from the %d of the pipe", len(got), name, len(want))
		}
		if !maps.Equal(table.LeftOut, leftOut) || leftOut["outage"] == 0 || leftOut[tidemill.Repeated] == 0 {
			t.Errorf("the table from %s leaves out %v, and the pipe %v", name, table.LeftOut, leftOut)
		}
	}
	if after, err := features.Run(ctx, written); err != nil || after.Rows != int64(len(want)) {
		t.Errorf("the pipe's topic has changed: %v, %v", after, err)
	}
}
