package trainer

import (
	"log/slog"
	"slices"
	"testing"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

// A leader has committed all snapshots of a job with few versions, and died before it made a version. The next leader gets
// only the last snapshot, and makes the versions of the cuts for the gate.
func TestMissedVersionsForTheGateAreMade(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	stream := mem.New(mem.Config{})
	defer stream.Close()
	topic, err := stream.Create(t.Context(), "m", 1, predicttest.Schema())
	must(t, err)
	batch := predicttest.Rows(60, 1)
	defer batch.Release()
	_, err = topic.Append(t.Context(), 0, batch, "")
	must(t, err)

	a := ended(t, b, tidemill.JobRunning)
	a.Proofs, a.FewVersions = []int64{18, 35, 60}, true
	r := newJobRunner(New(Config{Bucket: b, Source: stream, Logger: slog.New(slog.DiscardHandler)}), a, 0)
	if !r.compileAndCheckRunnable(t.Context()) {
		t.Fatal("the job cannot run")
	}
	_, last, err := snapshot.LatestRecordNumber(t.Context(), r.chain)
	must(t, err)
	for n := int64(2); n <= 6; n++ {
		next := *last
		next.Number, next.Parent, next.Cut = n, n-1, tidemill.Cut{10 * n}
		must(t, snapshot.CommitManifest(t.Context(), r.chain, &next))
		last = &next
	}
	must(t, r.offer.restoreProgressFromStore(t.Context()))
	must(t, r.offer.makeVersion(t.Context(), last))

	numbers, err := registry.ListVersions(t.Context(), b, "m")
	must(t, err)
	var cuts []int64
	for _, n := range numbers {
		v, err := registry.ReadVersionMetadata(t.Context(), b, "m", n)
		must(t, err)
		cuts = append(cuts, v.Cut.Rows())
	}
	if want := []int64{20, 40, 60}; !slices.Equal(cuts, want) {
		t.Errorf("versions at %v, want %v", cuts, want)
	}
}
