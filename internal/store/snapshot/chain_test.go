package snapshot

import (
	"errors"
	"testing"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
)

// List reports a real gap, which shows up in every listing, unlike a record that is removed during one listing.
func TestListFindsGaps(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	ctx := t.Context()
	c := NewChain(b, "jobs/j/snapshot/", "/manifest.json")
	for n := int64(1); n <= 5; n++ {
		must(t, c.Append(ctx, n, []byte("x")))
	}
	must(t, b.Delete(ctx, c.Name(3)))
	if all, err := c.List(ctx, 1); !errors.Is(err, tidemill.ErrCorrupt) || len(all) != 2 {
		t.Errorf("%v, %v", all, err)
	}
	if all, err := c.List(ctx, 4); err != nil || len(all) != 2 {
		t.Errorf("behind the gap: %v, %v", all, err)
	}
}

// Append reports a record that the store has lost as corruption, not as a wrong record number.
func TestAppendBehindALostRecord(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	ctx := t.Context()
	c := NewChain(b, "jobs/j/snapshot/", "/manifest.json")
	for n := int64(1); n <= 3; n++ {
		must(t, c.Append(ctx, n, []byte("x")))
	}
	if err := c.Append(ctx, 5, []byte("x")); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("a number too high: %v", err)
	}
	must(t, b.Delete(ctx, c.Name(3)))
	if err := c.Append(ctx, 4, []byte("x")); !errors.Is(err, tidemill.ErrCorrupt) {
		t.Errorf("behind a record that was there: %v", err)
	}
}

// A writer that last saw an empty chain cannot append record 1 after other writers have extended the chain and removed
// its oldest records.
func TestAppendInFrontOfAChain(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	ctx := t.Context()
	for n := int64(1); n <= 3; n++ {
		must(t, NewChain(b, "jobs/j/collected/", ".json").Append(ctx, n, []byte("x")))
	}
	c := NewChain(b, "jobs/j/collected/", ".json")
	must(t, b.Delete(ctx, c.Name(1)))
	if err := c.Append(ctx, 1, []byte("x")); !errors.Is(err, tidemill.ErrExists) {
		t.Errorf("record 1 again: %v", err)
	}
}

// A collection record that a delayed collector writes under an old number does not hide newer records.
func TestStrayCollection(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	for n, below := range map[int64]int64{3: 2, 20: 9} {
		record, err := EncodeChecksummed(&gcRecord{Format: collectionFormat, Job: "j", GarbageCollectedSet: GarbageCollectedSet{Below: below}})
		must(t, err)
		c, err := gcChain(b, "j")
		must(t, err)
		must(t, b.WriteAll(t.Context(), c.Name(n), record, nil))
	}
	if taken, err := ReadGarbageCollectedSet(t.Context(), b, "j"); err != nil || taken.Below != 9 {
		t.Errorf("collected below %d: %v", taken.Below, err)
	}
}
