package registry

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/storetest"
)

// blobs returns the number of blobs under prefix.
func blobs(t *testing.T, b *blob.Bucket, prefix string) int {
	t.Helper()
	n := 0
	if err := snapshot.List(t.Context(), b, prefix, func(string) error { n++; return nil }); err != nil {
		t.Fatal(err)
	}
	return n
}

// A model that keeps publishing uses bounded space, even if compaction is interrupted, and the history keeps a summary
// of each version.
func TestCompact(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	champs, err := ChampionChain(b, "model")
	if err != nil {
		t.Fatal(err)
	}
	const made = 450
	for n := int64(1); n <= made; n++ {
		must(t, snapshot.WriteVersion(ctx, b, version(n)))
		_, err := WriteDecision(t.Context(), b, tidemill.Decision{Model: "model", Version: n, Decision: tidemill.Published, Reason: fmt.Sprintf("why %d", n), By: "gate"})
		if err == nil {
			err = AppendChampion(t.Context(), champs, tidemill.Champion{Model: "model", Seq: n, Version: n, Kind: "gate"})
		}
		if err == nil && n > 10 {
			err = RetireVersion(t.Context(), b, "model", n-10, "me", time.Now())
		}
		if err == nil {
			err = Compact(t.Context(), b, "model", "me", time.Now())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	left, err := ListVersions(t.Context(), b, "model")
	if err != nil || len(left) > wholeRecords+perRecord+11 || left[len(left)-1] != made {
		t.Fatalf("%d versions have records of their own: %v", len(left), err)
	}
	past, err := ReadVersionSummaries(t.Context(), b, "model")
	if err != nil || len(past)+len(left) != made || past[0].Reason != "why 1" || past[0].Number != 1 || past[len(past)-1].Number != left[0]-1 {
		t.Fatalf("%d versions have a line each, %d are whole, of %d: %v", len(past), len(left), made, err)
	}
	// Simulate an interruption before the deletion: the summarized version must be deleted, and not summarized again.
	must(t, snapshot.WriteVersion(ctx, b, version(past[len(past)-1].Number)))
	if err := Compact(t.Context(), b, "model", "me", time.Now()); err != nil {
		t.Fatal(err)
	}
	if again, err := ReadVersionSummaries(t.Context(), b, "model"); err != nil || len(again) != len(past) {
		t.Fatalf("%d lines, were %d: %v", len(again), len(past), err)
	}
	if now, err := ListVersions(t.Context(), b, "model"); err != nil || len(now) != len(left) {
		t.Fatalf("%d versions, were %d: %v", len(now), len(left), err)
	}

	if gone, err := IsModelDeleted(t.Context(), champs); err != nil || gone {
		t.Fatalf("deleted: %v %v", gone, err)
	}
	if err := DeleteModel(t.Context(), b, "model", "me", time.Now()); err != nil {
		t.Fatal(err)
	}
	if n := blobs(t, b, "models/model/"); n != 2 {
		t.Errorf("%d blobs are left", n)
	}
	head, err := Head(t.Context(), b, "model")
	if err != nil || head != made {
		t.Errorf("the highest number was %d: %v", head, err)
	}
	if gone, err := IsModelDeleted(t.Context(), champs); err != nil || !gone {
		t.Errorf("deleted: %v %v", gone, err)
	}
	if _, c, err := LastChampionRecord(t.Context(), champs); err != nil || c != nil {
		t.Errorf("serves: %+v %v", c, err)
	}
}

// One call compacts a backlog of any length.
func TestCompactCatchesUp(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	const made = wholeRecords + 3*perRecord
	var all []int64
	for n := int64(1); n <= made; n++ {
		must(t, snapshot.WriteVersion(ctx, b, version(n)))
		all = append(all, n)
	}
	must(t, RetireVersions(ctx, b, "model", all, "me", time.Now()))
	must(t, Compact(ctx, b, "model", "me", time.Now()))
	left, err := ListVersions(ctx, b, "model")
	must(t, err)
	past, err := ReadVersionSummaries(ctx, b, "model")
	must(t, err)
	if len(left) != wholeRecords || len(past) != made-wholeRecords {
		t.Errorf("%d versions have records, and %d a summary", len(left), len(past))
	}
}

// A reader does not take a version for damaged while its records are deleted, or after that was interrupted. The next
// compaction deletes what is left.
func TestCompactLooksLikeNoDamage(t *testing.T) {
	for _, failing := range []string{"manifest.json", snapshot.RetiredName} {
		t.Run(failing, func(t *testing.T) {
			b := memblob.OpenBucket(nil)
			defer b.Close()
			var all []int64
			for n := int64(1); n <= wholeRecords+perRecord; n++ {
				must(t, snapshot.WriteVersion(ctx, b, version(n)))
				all = append(all, n)
			}
			must(t, RetireVersions(ctx, b, "model", all, "me", time.Now()))
			manifest, err := snapshot.ReadVersionManifest(ctx, b, "model", perRecord)
			must(t, err)
			readFiles := func(when string) {
				if _, err := snapshot.ReadFlatVersion(ctx, b, manifest); !errors.Is(err, tidemill.ErrNotFound) || errors.Is(err, tidemill.ErrCorrupt) {
					t.Errorf("%s: %v", when, err)
				}
			}
			dir, err := snapshot.VersionPrefix("model", perRecord)
			must(t, err)
			view, faults := storetest.WithFaults(t, b)
			faults.Delete.Store(new(func(name string) error {
				if name == dir+failing {
					return tidemill.ErrUnavailable
				}
				return nil
			}))
			if err := Compact(ctx, view, "model", "me", time.Now()); err == nil {
				t.Fatal("the compaction was not interrupted")
			}
			readFiles("after the interruption")
			must(t, Compact(ctx, b, "model", "me", time.Now()))
			readFiles("after the compaction")
			if n := blobs(t, b, "models/model/version/"); n != 2*wholeRecords {
				t.Errorf("%d blobs are left, want the manifest and the marker of %d versions", n, wholeRecords)
			}
		})
	}
}

// Old champion records are deleted, also if one of them is damaged.
func TestOldChampionRecordsGo(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	champs, err := ChampionChain(b, "model")
	must(t, err)
	const made = keptChampionRecords + 50
	for n := int64(1); n <= made; n++ {
		must(t, AppendChampion(ctx, champs, tidemill.Champion{Model: "model", Seq: n, Version: n, Kind: "gate"}))
	}
	must(t, b.WriteAll(ctx, champs.Name(3), []byte("damaged"), nil))
	must(t, deleteOldChampionRecords(ctx, b, "model", made-wholeRecords))
	if n := blobs(t, b, "models/model/champion/"); n != keptChampionRecords {
		t.Errorf("%d champion records are left, want %d", n, keptChampionRecords)
	}
}
