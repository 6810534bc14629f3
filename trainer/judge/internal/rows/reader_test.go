package rows

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

// A version is judged on the window that it computes, even after its topic has gained a column of that name.
func TestTopicGainsTheNameOfAWindow(t *testing.T) {
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	spec := predicttest.Spec("m")
	spec.Columns = []tidemill.MemorySpec{{Name: "before", Lag: spec.Label.Column, Rows: 1}}
	gained := arrow.NewSchema(append(predicttest.Schema().Fields(), arrow.Field{Name: "before", Type: arrow.PrimitiveTypes.Float64, Nullable: true}), nil)
	for trained, computes := range map[*arrow.Schema]bool{predicttest.Schema(): true, gained: false} {
		stream, bucket := mem.New(mem.Config{}), memblob.OpenBucket(nil)
		check(stream.Create(t.Context(), spec.Stream.Topic, 1, gained))
		files := predicttest.RandomVersionFiles(t, "m", 1)
		var err error
		files.Spec = spec
		files.SchemaIPC, err = model.EncodeSchema(trained)
		check(nil, err)
		check(nil, snapshot.WriteVersion(t.Context(), bucket, files))
		v, err := snapshot.ReadVersionManifest(t.Context(), bucket, "m", 1)
		check(nil, err)
		r := New(Config{Bucket: bucket, Source: stream, Logger: slog.New(slog.DiscardHandler)})
		check(nil, r.Open(t.Context(), v))
		if got := r.windows != nil && slices.Contains(r.windows.Made(), "before"); got != computes || !r.IsTopicUsable() {
			t.Errorf("the window is computed: %v, want %v; %v", got, computes, r.Unreadable)
		}
	}
}
