package judge

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// If memory is short, fewer versions are tested at a time, but each still gets its decision.
func TestMemoryForFewVersions(t *testing.T) {
	for free, most := range map[int64]int{0: 2, 1 << 40: 5} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 1, mem.Config{})
			w.trains(tidemill.JobRunning)
			truth := opinion(t, 1)
			w.append(0, labelled(t, predicttest.Rows(600, 1), truth))
			for n := int64(1); n <= 5; n++ {
				truth.Version.Number, truth.Version.Cut = n, tidemill.Cut{100 * n}
				must(t, snapshot.WriteVersion(t.Context(), w.b, truth))
			}
			j := New(Config{
				Member: tidemill.Member{ID: "a"}, Records: w.records, Sessions: w.sessions, Bucket: w.b, Source: w.stream, Logger: testLog(t),
				free: func() (int64, bool) { return free, true },
			})
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() { done <- j.Run(ctx) }()
			defer func() { cancel(); must(t, <-done) }()
			retry.Sleep(t.Context(), time.Minute)
			synctest.Wait()
			j.mu.Lock()
			r := j.runs["m"]
			j.mu.Unlock()
			if r == nil {
				t.Fatal("nobody judges")
			}
			if r.models.Len() != most {
				t.Errorf("with %d bytes free %d versions are in memory, want %d", free, r.models.Len(), most)
			}
			for seed := range uint64(8) {
				w.append(0, labelled(t, predicttest.Rows(1500, seed+2), truth))
				retry.Sleep(t.Context(), time.Minute)
			}
			for n := int64(1); n < 5; n++ { // skip the last version, which is as good as the champion
				if _, err := registry.ReadDecision(t.Context(), w.b, "m", n); free == 0 && err != nil {
					t.Errorf("version %d: %v", n, err)
				}
			}
			if rec := w.serves(); rec == nil || rec.Provisional {
				t.Errorf("%+v serves", rec)
			}
		})
	}
}
