package predict

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/clitest"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/features"
	"github.com/tidemill/tidemill/internal/cli/ingest"
	"github.com/tidemill/tidemill/internal/cli/jobctl"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// A rival's window counts the rows of a later outage, although the model has no window. It is refused if the topic lacks many rows already.
func TestRivalWithAWindowOverUnknownLabels(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it waits for two running pipes")
	ctx, target, dir := t.Context(), clitest.StartNode(t), t.TempDir()
	c, err := target.Connect()
	check(t, err)
	defer c.Close()
	put := func(from, to, firstLabel int) {
		tables := map[string]string{"payments": "id,ts,card,amount\n", "chargebacks": "ts,payment\n"}
		for id := from; id < to; id++ {
			ts := time.Date(2025, 1, 1, 0, 10*id, 0, 0, time.UTC).Format(time.RFC3339)
			tables["payments"] += fmt.Sprintf("%d,%s,c,%d\n", id, ts, id%7)
			if id%3 == 0 && id >= firstLabel {
				tables["chargebacks"] += fmt.Sprintf("%s,%d\n", ts, id)
			}
		}
		for _, topic := range []string{"chargebacks", "payments"} {
			files := []string{clitest.WriteFile(t, dir, fmt.Sprint(topic, from, ".csv"), tables[topic])}
			_, err := ingest.Produce(ctx, ingest.Options{Target: target, Config: produce.Config{Topic: topic, Files: files}})
			check(t, err)
		}
	}
	const window = "COUNT(*) OVER (PARTITION BY card ORDER BY ts RANGE INTERVAL '30' DAY PRECEDING) AS n, "
	statement := func(model, items string) string {
		return clitest.WriteFile(t, dir, model+".sql", "CREATE MODEL "+model+" AS SELECT amount, "+items+`
  EXISTS (SELECT 1 FROM chargebacks c WHERE c.payment = p.id AND c.ts BETWEEN p.ts AND p.ts + INTERVAL '2' HOUR) AS label FROM payments p`)
	}
	submit := func(path, rivalOf string) error {
		s, err := jobctl.PrepareSubmission(jobctl.SubmitOptions{File: path, RivalOf: rivalOf})
		check(t, err)
		_, err = s.Send(ctx, c)
		return err
	}
	awaitPipe := func(name string, read int64) {
		for more := true; more; more = retry.Sleep(ctx, 20*time.Millisecond) {
			status, err := connect.CallJobService(ctx, c, name, c.Jobs.Get)
			check(t, err)
			if status.Examples >= read {
				return
			}
		}
	}

	put(0, 300, 0)
	check(t, submit(statement("m", ""), ""))
	awaitPipe("m.rows", 250)
	check(t, submit(statement("counting", window), "m"))
	put(300, 900, 600)
	check(t, submit(statement("late", ""), ""))
	awaitPipe("m.rows", 850)
	out := clitest.WriteFile(t, dir, "out.csv", "")
	_, err = features.Run(ctx, features.Options{Job: statement("counting", window), Input: "m.rows", Output: out, Target: target})
	check(t, err)
	if got := readByID(t, out); got["450"] == nil || got["450"]["label"] != "" || got["799"]["n"] != "800" {
		t.Errorf("payment 450 is %v, and 799 is %v", got["450"], got["799"])
	}

	awaitPipe("late.rows", 850)
	if err := submit(statement("refused", window), "late"); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "whose label is unknown") {
		t.Errorf("a window on a topic with a gap: %v", err)
	}
	check(t, submit(statement("refused", window), ""))
}
