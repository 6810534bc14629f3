package control

import (
	"encoding/json"
	"log/slog"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
)

// A member receives a job's records from the first one that names it until the job ends.
func TestFollow(t *testing.T) {
	owners := []string{"other", "me", "me", "other", "other", "other"}
	for all, want := range map[bool][]uint64{false: {1, 2, 3, 4}, true: {0, 1, 2, 3, 4, 5}} {
		entries, out := make(chan lease.Entry, len(owners)+1), make(chan tidemill.Assignment, len(owners))
		entries <- lease.Entry{}
		for seq, o := range owners {
			state := tidemill.JobRunning
			if seq == 4 {
				state = tidemill.JobFinished
			}
			value, err := json.Marshal(tidemill.Assignment{Job: "a", State: state, Seq: uint64(seq), Partitions: []tidemill.Owner{{Member: o + "-1f"}}})
			if err != nil {
				t.Fatal(err)
			}
			entries <- lease.Entry{Key: "jobs.a", Value: value}
		}
		close(entries)
		jobrecord.Follow(t.Context(), entries, "me-1f", all, slog.New(slog.DiscardHandler), out)
		close(out)
		var got []uint64
		for a := range out {
			got = append(got, a.Seq)
		}
		if !slices.Equal(got, want) {
			t.Errorf("all %v: records %v, want %v", all, got, want)
		}
	}
}
