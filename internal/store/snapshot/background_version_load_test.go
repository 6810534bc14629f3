package snapshot

import (
	"errors"
	"math/rand/v2"
	"testing"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// largeVersion returns a version with one table that spans several files and one that is too small for the memory pool.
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

// A background load gives the same result as a normal one, pauses regularly, and reuses the memory of a freed version.
func TestReadBeside(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	versions := testrun.SlowSize[int64](t, 2, 3)
	var memory Memory
	var before *float32
	for n := int64(1); n <= versions; n++ {
		must(t, WriteVersion(ctx, b, largeVersion(n)))
		want, err := ReadVersion(ctx, b, "model", n)
		must(t, err)
		rests := 0
		how := &Beside{Memory: &memory, Pause: func() { rests++ }}
		m, err := ReadVersionManifest(ctx, b, "model", n)
		must(t, err)
		got, err := ReadVersionInBackground(ctx, b, m, how)
		must(t, err)
		if dumpVersion(got) != dumpVersion(want) {
			t.Fatalf("version %d is read as another one", n)
		}
		if rests < 30 {
			t.Errorf("%d rests while 10 MB were read", rests)
		}
		at := &got.Tables[2].Weights[0]
		if n > 1 && at != before {
			t.Errorf("version %d is not where the one before it was", n)
		}
		before = at
		how.Free()
	}
	memory.Drop()
	if len(memory.free) > 0 {
		t.Error("memory is kept after it was dropped")
	}
}

// Pooled memory belongs to only one version at a time.
func TestMemoryIsNotShared(t *testing.T) {
	var memory Memory
	a, b := &Beside{Memory: &memory}, &Beside{Memory: &memory}
	first := a.Words(minPooledWords)
	a.Free()
	second, third := a.Words(minPooledWords), b.Words(minPooledWords)
	if &first[0] != &second[0] || &second[0] == &third[0] {
		t.Error("two versions have one memory, or what went is not used again")
	}
}

// A background load also detects a damaged file.
func TestDamageBeside(t *testing.T) {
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
			if _, err := ReadVersionInBackground(ctx, b, m, &Beside{Memory: new(Memory)}); !errors.Is(err, tidemill.ErrCorrupt) {
				t.Errorf("%s with %d of %d bytes: %v", info.Name, len(bad), len(good), err)
			}
		}
		must(t, b.WriteAll(ctx, info.Name, good, nil))
	}
}
