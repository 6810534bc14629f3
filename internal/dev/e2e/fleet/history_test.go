package fleet

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/proctest"
)

const historyJob = `
model: %s
stream: {topic: views}
label: {column: clicked, positive: 1}
time: {column: ts}
columns:
  - {name: seen, recent: item, n: 5, by: [user], within: 30d}
  - {name: liked, recent: CASE WHEN clicked = 1 THEN id END, n: 3, by: [user], within: 30d}
features: [{column: item, hash: {}}, {column: seen, multi_hot: {}}, {column: liked, multi_hot: {}}]
architecture: {kind: fm}
train: {batch: 32, snapshot: {every: 500 rows}}
gate: {mode: "off"}
`

// viewed is the output of `tidemill explain` for one row.
type viewed struct {
	Columns struct {
		Seen  []string
		Liked []int64
	}
}

// testHistories trains on each user's recently viewed items, with the user's rows spread over 16 partitions. A job that
// is killed must learn the same as one that is not. Serving must know the recent items from the whole topic, both
// before and after the kill.
func testHistories(t *testing.T) {
	const rows, users = 8000, 20
	r, want := rand.New(rand.NewPCG(63, 0)), make([]viewed, users)
	var log, requests strings.Builder
	log.WriteString("ts,user,item,id,clicked\n")
	for i := range rows {
		user, item, clicked := r.IntN(users-1), r.Int64N(50), r.IntN(2) // the last user gets no rows, to test an unknown user
		fmt.Fprintf(&log, "%d,u%d,i%d,%d,%d\n", 1777000000+60*i, user, item, 1<<53+item, clicked)
		h := &want[user].Columns
		h.Seen = slices.Insert(h.Seen[:min(4, len(h.Seen))], 0, fmt.Sprint("i", item))
		if clicked == 1 {
			h.Liked = slices.Insert(h.Liked[:min(2, len(h.Liked))], 0, 1<<53+item)
		}
	}
	requests.WriteString("ts,user,item\n")
	for user := range users {
		fmt.Fprintf(&requests, "%d,u%d,i1\n", 1777000000+60*rows, user)
	}
	f := newFleet(t)
	write := func(name, text string) string {
		if err := os.WriteFile(filepath.Join(f.dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(f.dir, name)
	}
	serves := func(model string) {
		t.Helper()
		var out []byte
		proctest.Until(t, waitTimeout, model+" serves", func() bool {
			var err error
			out, err = f.bin.Run(t.Context(), "explain", model, "--json", "--file", write("requests.csv", requests.String()), "--data-dir", f.dataDir("stream"))
			return err == nil
		})
		var got []viewed
		for line := range bytes.Lines(out) {
			var v viewed
			if err := json.Unmarshal(line, &v); err != nil {
				t.Fatal(err)
			}
			got = append(got, v)
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s serves the histories\n%v, want\n%v", model, got, want)
		}
	}
	f.start("stream")
	f.produce("views", write("views.csv", log.String()), 16)
	f.submitYAML(fmt.Sprintf(historyJob, "whole"), true)
	whole := f.finished("whole")
	serves("whole")

	f.submitYAML(fmt.Sprintf(historyJob, "killed"), true)
	disk, committed := storeDir(filepath.Join(f.dataDir("stream"), "store")), int64(0)
	proctest.Until(t, waitTimeout, "a snapshot", func() bool {
		committed = disk.committed(t, filepath.Join("jobs", "killed", "snapshot"))
		return committed > 0
	})
	f.nodes["stream"].Kill()
	t.Logf("killed after a snapshot of %d rows", committed)
	f.start("stream")
	if killed := f.finished("killed"); killed.Examples != rows || killed.Digest != whole.Digest {
		t.Errorf("after the kill: %d examples and digest %s, want %d and %s", killed.Examples, killed.Digest, rows, whole.Digest)
	}
	serves("whole")
	serves("killed")
	f.stop()
}
