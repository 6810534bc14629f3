package streams

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// A node stays within its disk limit. It keeps rows that no job has read or that a paused job needs. It refuses new
// rows with an error that names the topic, and accepts them again once the operator allows deletion.
func TestAPartOfTheDisk(t *testing.T) {
	testrun.SkipUnlessSlow(t, "a disk has to fill")
	const most, rows = 32 << 20, 150_000
	const beyond = most / 16 // allowance for snapshots and versions, which are written even at the limit
	dir := t.TempDir()
	s := e2e.Start(t, dir, node.Config{MaxDisk: most})
	var csv bytes.Buffer
	csv.WriteString("user,clicked\n")
	for i := range rows {
		fmt.Fprintf(&csv, "u%d,%d\n", i*7919%1000, i%2)
	}
	day := 0
	produceDay := func() error {
		t.Helper()
		day++
		_, err := produce.Run(s.Ctx, s.Stream(), produce.Config{
			Topic: "clicks", Stdin: bytes.NewReader(csv.Bytes()), ID: fmt.Sprintf("day%d", day), Read: file.Options{Format: file.CSV},
		})
		if err != nil && !errors.Is(err, tidemill.ErrFull) {
			t.Fatalf("day %d: %v", day, err)
		}
		if used := diskspace.UsedBytes(dir); used > most+beyond {
			t.Errorf("day %d: %d bytes are in use", day, used)
		}
		return err
	}
	refused := func(why, remedy string) {
		t.Helper()
		var err error
		for range 100 {
			if err = produceDay(); err != nil {
				break
			}
		}
		if err == nil || !strings.Contains(err.Error(), why) || !strings.Contains(err.Error(), remedy) {
			t.Fatalf("%v; want %q and %q", err, why, remedy)
		}
	}
	goesOn := func() {
		t.Helper()
		for range 10 { // produce more than the disk limit
			s.Until("there is room for new rows", func() bool { return produceDay() == nil })
		}
	}
	refused("no job has read them", "tidemill topic clicks --keep room")
	if err := s.Stream().(source.StreamWithRetention).SetKeep(t.Context(), "clicks", source.Keep{Room: true}); err != nil {
		t.Fatal(err)
	}
	goesOn()

	s.Submit(e2e.Parse(t, []byte(`
model: m
stream: {topic: clicks, from: earliest}
label: {column: clicked, positive: 1}
features: [{name: user, column: user, hash: {}}]
architecture: {kind: logistic}
train: {batch: 4096, snapshot: {every: 500ms, keep: 2}}
gate: {mode: off}
`), func(sp *tidemill.Spec) { sp.Train.UntilEnd = false }))
	s.Until("some rows are in a snapshot", func() bool { return s.Status("m").SnapshotExamples > 0 })
	s.Pause("m")
	s.AwaitState("m", tidemill.JobPaused)
	refused("job m has yet to train", "tidemill job m cancel")
	s.Until("the job's events say so", func() bool {
		all, err := s.Jobs().Events(t.Context(), "m")
		if err != nil {
			t.Fatal(err)
		}
		return slices.ContainsFunc(all, func(h jobrecord.Event) bool { return h.Kind == "room" && strings.Contains(h.What, "topic clicks") })
	})
	s.Resume("m")
	goesOn()
}
