package judge

import (
	"errors"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

// Any version that can serve may get a label, whatever the gate has decided on it. The champion does not change.
func TestLabel(t *testing.T) {
	w := newWorld(t, 1, mem.Config{})
	for n := int64(1); n <= 3; n++ {
		files := predicttest.RandomVersionFiles(t, "m", n)
		if n == 3 {
			files.Probes.Expected[0]++ // the version's predictions now differ from the trainer's
		}
		must(t, snapshot.WriteVersion(t.Context(), w.b, files))
	}
	w.crown(tidemill.Champion{Version: 1, Kind: "gate", By: "gate"})
	var told []string
	j := New(Config{Member: tidemill.Member{ID: "j"}, Records: w.records, Sessions: w.sessions, Bucket: w.b, Source: w.stream, Logger: testLog(t),
		Events: Events{Labelled: func(model string) { told = append(told, model) }}})
	all, err := j.Label(t.Context(), Label{Model: "m", Name: "canary", Version: 2, By: "me"})
	if err != nil || all["canary"] != 2 || len(told) != 1 {
		t.Errorf("%v, %v, told %v", all, err, told)
	}
	versions, err := j.Versions(t.Context(), "m", false)
	must(t, err)
	if !versions[0].Serves || versions[1].Serves || !slices.Equal(versions[1].Labels, []string{"canary"}) || versions[0].Labels != nil {
		t.Errorf("%+v", versions)
	}
	if got, err := j.Label(t.Context(), Label{Model: "m", Name: "canary", By: "me"}); err != nil || len(got) != 0 {
		t.Errorf("taking it away: %v, %v", got, err)
	}
	for _, c := range []struct {
		version int64
		name    string
		want    error
	}{{3, "canary", tidemill.ErrInvalid}, {9, "canary", tidemill.ErrNotFound}, {2, "previous", tidemill.ErrInvalid}} {
		if _, err := j.Label(t.Context(), Label{Model: "m", Name: c.name, Version: c.version}); !errors.Is(err, c.want) {
			t.Errorf("version %d as %s: %v, want %v", c.version, c.name, err, c.want)
		}
	}
}
