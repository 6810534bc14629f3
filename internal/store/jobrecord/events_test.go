package jobrecord

import (
	"strconv"
	"testing"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// A writer may end after it has appended an event, and before it has deleted the oldest one. The next writer deletes both.
func TestEventsAfterAnInterruptedDeletion(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	chain, err := eventChain(b, "job")
	if err != nil {
		t.Fatal(err)
	}
	for n := 1; n <= keptEvents+1; n++ {
		record, err := snapshot.EncodeChecksummed(&Event{What: strconv.Itoa(n)})
		if err == nil {
			err = chain.Append(t.Context(), int64(n), record)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, what := range []string{"next", "last"} {
		if err := AppendEvent(t.Context(), b, "job", "running", what); err != nil {
			t.Fatal(err)
		}
	}
	events, err := Events(t.Context(), b, "job")
	if err != nil || len(events) != keptEvents {
		t.Fatalf("%d events, want %d: %v", len(events), keptEvents, err)
	}
	if first, last := events[0].What, events[keptEvents-1].What; first != "4" || last != "last" {
		t.Errorf("the events run from %q to %q", first, last)
	}
}
