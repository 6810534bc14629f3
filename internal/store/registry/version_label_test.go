package registry

import (
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

func TestLabels(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	for n := int64(1); n <= 3; n++ {
		must(t, snapshot.WriteVersion(ctx, b, version(n)))
	}
	set := func(name string, version int64) (Labels, error) {
		return SetVersionLabel(ctx, b, Labels{Model: "model", Name: name, Version: version, By: "me", Why: "a test", At: time.Unix(5, 0)})
	}
	check := func(want map[string]int64) {
		t.Helper()
		c, err := VersionLabelChain(b, "model")
		must(t, err)
		now, err := ReadVersionLabels(ctx, c)
		if err != nil || !maps.Equal(now.Labels, want) {
			t.Errorf("labels %v, %v; want %v", now.Labels, err, want)
		}
	}
	check(nil)
	if _, err := set("canary", 0); !errors.Is(err, tidemill.ErrNotFound) {
		t.Errorf("a label that nothing has is taken away: %v", err)
	}
	_, err := set("canary", 1)
	must(t, err)
	_, err = set("steady", 1)
	must(t, err)
	_, err = set("canary", 2)
	must(t, err)
	check(map[string]int64{"canary": 2, "steady": 1})

	// A labelled version keeps its files, and a retired version cannot be labelled.
	must(t, RetireVersion(ctx, b, "model", 1, "me", time.Now()))
	must(t, RetireVersion(ctx, b, "model", 3, "me", time.Now()))
	if _, err := snapshot.ReadVersion(ctx, b, "model", 3); !errors.Is(err, tidemill.ErrNotFound) {
		t.Errorf("version 3 is retired: %v", err)
	}
	folders, err := ListRetentionStates(ctx, b, "model")
	must(t, err)
	if folders[0].Gone || !folders[2].Gone {
		t.Errorf("a label keeps files: %+v", folders)
	}
	if _, err := set("canary", 3); !errors.Is(err, tidemill.ErrNotFound) {
		t.Errorf("a retired version gets a label: %v", err)
	}
	check(map[string]int64{"canary": 2, "steady": 1})
	keep, err := RetirableVersions(ctx, b, "model", 1, 0)
	must(t, err)
	if len(keep) != 0 {
		t.Errorf("versions %v may go", keep)
	}
	_, err = set("steady", 0)
	must(t, err)
	must(t, RetireVersion(ctx, b, "model", 1, "me", time.Now()))
	if folders, err = ListRetentionStates(ctx, b, "model"); err != nil || !folders[0].Gone {
		t.Errorf("without its label version 1 keeps its files: %+v, %v", folders, err)
	}

	// After a damaged record, the labels of the previous record apply, and new records can still be appended.
	c, err := VersionLabelChain(b, "model")
	must(t, err)
	now, err := ReadVersionLabels(ctx, c)
	must(t, err)
	_, err = set("fresh", 2)
	must(t, err)
	flipBit(t, b, c.Name(now.Seq+1))
	check(map[string]int64{"canary": 2})
	_, err = set("other", 2)
	must(t, err)
	check(map[string]int64{"canary": 2, "other": 2})
}

// Concurrent calls of SetVersionLabel all succeed, up to the limit on labels per model.
func TestLabelsAtTheSameTime(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	must(t, snapshot.WriteVersion(ctx, b, version(1)))
	var all sync.WaitGroup
	for i := range maxLabels {
		all.Go(func() {
			if _, err := SetVersionLabel(ctx, b, Labels{Model: "model", Name: fmt.Sprintf("n%d", i), Version: 1}); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	c, err := VersionLabelChain(b, "model")
	must(t, err)
	if now, err := ReadVersionLabels(ctx, c); err != nil || len(now.Labels) != maxLabels {
		t.Errorf("%d labels, %v", len(now.Labels), err)
	}
	if _, err := SetVersionLabel(ctx, b, Labels{Model: "model", Name: "more", Version: 1}); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("one more: %v", err)
	}
}

func TestNamesOfLabels(t *testing.T) {
	for _, bad := range []string{"", "champion", "previous", "latest", "7", "v7", "v", "-x", "a b", "a/b", "ä", string(make([]byte, 65))} {
		if err := CheckVersionLabel(bad); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%q: %v", bad, err)
		}
	}
	for _, good := range []string{"canary", "A", "release-1.2", "v7b"} {
		if err := CheckVersionLabel(good); err != nil {
			t.Errorf("%q: %v", good, err)
		}
	}
}
