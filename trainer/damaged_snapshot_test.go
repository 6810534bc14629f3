package trainer

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// An outdated report of damage does not hide a later one, whether or not the recovery advice is ready.
func TestDamageIsReportedAgain(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			b := memblob.OpenBucket(nil)
			defer b.Close()
			stream := mem.New(mem.Config{})
			defer stream.Close()
			_, err := stream.Create(t.Context(), "m", 1, predicttest.Schema())
			must(t, err)
			a := tidemill.Assignment{Job: "m", Lineage: "1", State: tidemill.JobSubmitted, Spec: predicttest.Spec("m"), Cut: tidemill.Cut{0}}
			a.Spec.Train.Batch, a.Spec.Train.Snapshot.Rows = 8, 100
			a.Schema, err = model.EncodeSchema(predicttest.Schema())
			must(t, err)
			away := func(context.Context, tidemill.Member) (wire.PS, error) { return nil, tidemill.ErrUnavailable }
			tr, stop := leads(t, Config{Bucket: b, Source: stream, PS: away}, a)
			defer stop()
			value, err := json.Marshal(wire.Session{Member: tidemill.Member{ID: "w"}, Roles: []string{"worker", "ps"}})
			must(t, err)
			_, err = tr.cfg.Sessions.Create(t.Context(), wire.MemberPrefix+"w", value)
			must(t, err)
			retry.Sleep(t.Context(), time.Second)
			a, err = jobrecord.Read(t.Context(), tr.cfg.Records, "m")
			must(t, err)
			if a.State != tidemill.JobRunning || a.Partitions[0].Member != "w" {
				t.Fatalf("the job is %s, its partition is of %q", a.State, a.Partitions[0].Member)
			}
			link, err := tr.Connect(t.Context(), "w")
			must(t, err)
			report := wire.Report{Generation: a.Generation, Epoch: a.Partitions[0].Epoch, Routes: a.Routes(), Fault: "a blob is " + tidemill.ErrCorrupt.Error()}
			late := report
			late.Epoch--
			must(t, link.Send("m", &late))
			retry.Sleep(t.Context(), pause)
			must(t, link.Send("m", &report))
			retry.Sleep(t.Context(), time.Second)
			a, err = jobrecord.Read(t.Context(), tr.cfg.Records, "m")
			must(t, err)
			if a.State != tidemill.JobFailed || !strings.HasPrefix(a.Reason, report.Fault+"; no snapshot is intact") {
				t.Errorf("after a pause of %v the job is %s: %s", pause, a.State, a.Reason)
			}
		})
	}
}
