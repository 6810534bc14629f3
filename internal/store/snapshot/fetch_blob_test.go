package snapshot

import (
	"errors"
	"math/rand/v2"
	"testing"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
)

// largeVersion returns a version with one table that spans several files and small ones.
func largeVersion(number int64) *VersionFiles {
	v := testVersion(number)
	r := rand.New(rand.NewPCG(uint64(number), 1))
	t := Frozen{TableSpec: tidemill.TableSpec{Name: "large", Dim: 3}}
	for i := range 500_000 {
		t.IDs = append(t.IDs, uint64(i)<<40|r.Uint64N(1<<40))
	}
	t.Weights = values(r, 3*len(t.IDs))
	v.Tables = append(v.Tables, t)
	return v
}

// A background load gives the same result as a normal one, and pauses regularly. A large table that is stored whole
// becomes one layer.
func TestLoadWithPauses(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	must(t, WriteVersion(ctx, b, largeVersion(1)))
	want, err := ReadVersion(ctx, b, "model", 1)
	must(t, err)
	m, err := ReadVersionManifest(ctx, b, "model", 1)
	must(t, err)
	rests := 0
	got, err := new(Cache).ReadFiles(ctx, b, m, func() { rests++ })
	must(t, err)
	flat, err := got.Flat()
	must(t, err)
	if got.Tables[2].Stack == nil || dumpVersion(flat) != dumpVersion(want) {
		t.Error("the version is read as another one")
	}
	if rests < 30 {
		t.Errorf("%d rests while 10 MB were read", rests)
	}
}

// A background load also detects a damaged file.
func TestDamageIsFoundWithPauses(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	must(t, WriteVersion(ctx, b, testVersion(1)))
	blobs, err := VersionBlobs(ctx, b, "model", 1)
	must(t, err)
	m, err := ReadVersionManifest(ctx, b, "model", 1)
	must(t, err)
	for _, info := range blobs {
		good, err := b.ReadAll(ctx, info.Name)
		must(t, err)
		for _, bad := range [][]byte{good[:len(good)-1], append(append([]byte(nil), good[:len(good)-1]...), good[len(good)-1]^1)} {
			must(t, b.WriteAll(ctx, info.Name, bad, nil))
			if _, err := new(Cache).ReadFiles(ctx, b, m, func() {}); !errors.Is(err, tidemill.ErrCorrupt) {
				t.Errorf("%s with %d of %d bytes: %v", info.Name, len(bad), len(good), err)
			}
		}
		must(t, b.WriteAll(ctx, info.Name, good, nil))
	}
}
