package registry

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/blob/memblob"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

var ctx = context.Background()

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// version returns the files of a small version of model.
func version(number int64) *snapshot.VersionFiles {
	return &snapshot.VersionFiles{
		Version: tidemill.Version{Model: "model", Number: number, Job: "job", Snapshot: 1, Created: time.Unix(1, 0).UTC()},
		Tables:  []snapshot.Frozen{{TableSpec: tidemill.TableSpec{Name: "wide", Dim: 1}, IDs: []uint64{3, 5}, Weights: []float32{1, 2}}},
	}
}

// flipBit flips a bit in the middle of a blob.
func flipBit(t *testing.T, b *blob.Bucket, name string) {
	t.Helper()
	data, err := b.ReadAll(ctx, name)
	must(t, err)
	data[len(data)/2] ^= 1
	must(t, b.WriteAll(ctx, name, data, nil))
}

func TestDecisions(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	if _, err := ReadDecision(ctx, b, "m", 1); !errors.Is(err, tidemill.ErrNotFound) {
		t.Errorf("none yet: %v", err)
	}
	held := tidemill.Decision{Model: "m", Version: 1, Decision: tidemill.Held, Reason: "rows are missing", By: "gate", At: time.Unix(5, 0).UTC(),
		Evidence: []tidemill.Check{{Name: "margin", Status: "missing", Values: map[string]float64{"wealth": math.Inf(1), "rows": 3}}}}
	published := held
	published.Decision, published.Reason = tidemill.Published, "better"
	for i, d := range []tidemill.Decision{held, published} {
		n, err := WriteDecision(ctx, b, d)
		must(t, err)
		if n != int64(i+1) {
			t.Errorf("decision %d got number %d", i+1, n)
		}
	}
	if !math.IsInf(held.Evidence[0].Values["wealth"], 1) {
		t.Error("the caller's evidence was changed")
	}
	last, err := ReadDecision(ctx, b, "m", 1)
	must(t, err)
	all, err := ReadDecisions(ctx, b, "m", 1)
	must(t, err)
	held.Evidence = []tidemill.Check{{Name: "margin", Status: "missing", Values: map[string]float64{"rows": 3}}}
	published.Evidence = held.Evidence
	if !reflect.DeepEqual(all, []tidemill.Decision{held, published}) || !reflect.DeepEqual(last, published) {
		t.Errorf("read %+v, last %+v", all, last)
	}
	if all, err := ReadDecisions(ctx, b, "m", 11); err != nil || len(all) != 0 {
		t.Errorf("another version's: %v %v", all, err)
	}
	for _, d := range []tidemill.Decision{{Model: "m", Version: 1, Decision: "liked"}, {Model: "a/b", Version: 1, Decision: tidemill.Held}, {Model: "m", Decision: tidemill.Held}} {
		if _, err := WriteDecision(ctx, b, d); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%+v: %v", d, err)
		}
	}
}

func TestChampions(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	c, err := ChampionChain(b, "m")
	must(t, err)
	if last, serves, err := LastChampionRecord(ctx, c); last != 0 || serves != nil || err != nil {
		t.Errorf("none yet: %d %v %v", last, serves, err)
	}
	must(t, AppendChampion(ctx, c, tidemill.Champion{Model: "m", Seq: 1, Kind: ChampionFence, Fence: 4}))
	if last, serves, err := LastChampionRecord(ctx, c); last != 1 || serves != nil || err != nil {
		t.Errorf("a fence only: %d %v %v", last, serves, err)
	}
	must(t, AppendChampion(ctx, c, tidemill.Champion{Model: "m", Seq: 2, Version: 7, Kind: "gate"}))
	must(t, AppendChampion(ctx, c, tidemill.Champion{Model: "m", Seq: 3, Kind: ChampionFence, Fence: 5}))
	if last, serves, err := LastChampionRecord(ctx, c); last != 3 || err != nil || serves == nil || serves.Version != 7 {
		t.Errorf("after a fence: %d %+v %v", last, serves, err)
	}
	if err := AppendChampion(ctx, c, tidemill.Champion{Model: "m", Seq: 3, Version: 8, Kind: "gate"}); !errors.Is(err, tidemill.ErrExists) {
		t.Errorf("a taken number: %v", err)
	}
	for _, rec := range []tidemill.Champion{{Model: "m", Seq: 4, Kind: "gate"}, {Model: "m", Seq: 4, Kind: ChampionFence, Version: 1}, {Model: "", Seq: 4, Version: 1, Kind: "gate"}, {Model: "m", Seq: 0, Version: 1, Kind: "gate"}, {Model: "m", Seq: 6, Version: 1, Kind: "gate"}} {
		if err := AppendChampion(ctx, c, rec); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%+v: %v", rec, err)
		}
	}
}

// Imported versions keep their files while the judge still scores or tests them. So does the newest version of the
// model's own job, while versions copied from a rival job serve.
func TestRetirableKeepsWhatIsScored(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	for n := int64(1); n <= 11; n++ { // six imports, two versions of the model's job, and three copies of a rival's versions
		v := version(0)
		v.Version.Job = ""
		if n > 6 {
			v.Version.Job, v.Version.CopyOf = "job", max(0, n-8)
		}
		must(t, AddVersion(ctx, b, v))
		if n > 1 {
			_, err := WriteDecision(ctx, b, tidemill.Decision{Model: "model", Version: n, Decision: tidemill.Rejected})
			must(t, err)
		}
	}
	champions, err := ChampionChain(b, "model")
	must(t, err)
	must(t, AppendChampion(ctx, champions, tidemill.Champion{Model: "model", Seq: 1, Version: 11, Anchor: 11, Kind: "takeover"}))
	if got, err := RetirableVersions(ctx, b, "model", 1, 0); err != nil || !slices.Equal(got, []int64{2, 7, 9, 10}) {
		t.Errorf("%v may go: %v", got, err)
	}
}

// A version with a damaged decision keeps its files. A damaged champion record blocks all retirement while it is among
// the retained champions.
func TestRetirableWhenDamaged(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	champions, err := ChampionChain(b, "model")
	must(t, err)
	for n := int64(1); n <= 9; n++ {
		must(t, snapshot.WriteVersion(ctx, b, version(n)))
		if n <= 4 {
			must(t, AppendChampion(ctx, champions, tidemill.Champion{Model: "model", Seq: n, Version: n, Anchor: 2, Kind: "gate"}))
			continue
		}
		_, err := WriteDecision(ctx, b, tidemill.Decision{Model: "model", Version: n, Decision: tidemill.Rejected})
		must(t, err)
	}
	retirable := func(want ...int64) {
		t.Helper()
		if got, err := RetirableVersions(ctx, b, "model", 1, 1); err != nil || !slices.Equal(got, want) {
			t.Errorf("%v may go, not %v: %v", got, want, err)
		}
	}
	retirable(1, 5, 6, 7, 8)
	flipBit(t, b, "models/model/decision/000000006/000000001.json")
	flipBit(t, b, champions.Name(2))
	retirable(1, 5, 7, 8)
	flipBit(t, b, champions.Name(3))
	if got, err := RetirableVersions(ctx, b, "model", 1, 1); !errors.Is(err, tidemill.ErrCorrupt) {
		t.Errorf("%v may go: %v", got, err)
	}
}

// TestRetireVersions checks that the champion, previous champions, rollback targets and publishable versions are
// retained.
func TestRetireVersions(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(r, "seed"), 9))
		n := rng.IntN(30)
		var versions []VersionRetentionState
		for i := range n {
			versions = append(versions, VersionRetentionState{Number: int64(i + 1), Over: rng.IntN(2) == 0, Held: rng.IntN(9) == 0})
		}
		var champions []int64
		for range rng.IntN(6) {
			if n > 0 {
				champions = append(champions, 1+rng.Int64N(int64(n)))
			}
		}
		anchor := int64(0)
		if len(champions) > 0 {
			anchor = champions[rng.IntN(len(champions))]
		}
		keep, older := rng.IntN(5), rng.IntN(3)
		gone := ChooseVersionsToRetire(versions, champions, anchor, keep, older)
		for _, g := range gone {
			v := versions[g-1]
			if v.Held || g == anchor || len(champions) > 0 && g == champions[len(champions)-1] || int(g) > n-max(1, keep) {
				r.Fatalf("version %d goes", g)
			}
			if serves := append([]int64{0}, champions...)[len(champions)]; g > serves && !v.Over {
				r.Fatalf("version %d can still be published, and goes", g)
			}
		}
		if !slices.IsSorted(gone) {
			r.Fatalf("%v", gone)
		}
	})
}

// Any flipped bit in a decision or a champion record causes an error that names the record.
func TestDamagedRecords(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	_, err := WriteDecision(ctx, b, tidemill.Decision{Model: "model", Version: 7, Decision: tidemill.Held, Reason: "rows are missing"})
	must(t, err)
	champions, err := ChampionChain(b, "model")
	must(t, err)
	must(t, AppendChampion(ctx, champions, tidemill.Champion{Model: "model", Seq: 1, Version: 7, Kind: "gate"}))
	read := map[string]func() error{
		"models/model/decision/000000007/000000001.json": func() error { _, err := ReadDecision(ctx, b, "model", 7); return err },
		champions.Name(1): func() error { _, _, err := LastChampionRecord(ctx, champions); return err },
	}
	for name, read := range read {
		must(t, read())
		good, err := b.ReadAll(ctx, name)
		must(t, err)
		for bit := range 8 * len(good) {
			bad := slices.Clone(good)
			bad[bit/8] ^= 1 << (bit % 8)
			must(t, b.WriteAll(ctx, name, bad, nil))
			if err := read(); !errors.Is(err, tidemill.ErrCorrupt) || !strings.Contains(err.Error(), name) {
				t.Fatalf("bit %d of %s flipped: %v", bit, name, err)
			}
		}
		must(t, b.WriteAll(ctx, name, good[:len(good)-1], nil))
		if err := read(); !errors.Is(err, tidemill.ErrCorrupt) {
			t.Errorf("%s without its end: %v", name, err)
		}
	}
}

// A graph file is in use while any version that refers to it still has its files.
func TestGraphs(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	for n, graph := range []string{"retired", "kept"} {
		v := version(int64(n + 1))
		sum, err := snapshot.WriteGraph(ctx, b, []byte(graph))
		must(t, err)
		v.Spec.Architecture = tidemill.Architecture{Kind: tidemill.Graph, Graph: sum}
		must(t, snapshot.WriteVersion(ctx, b, v))
	}
	must(t, RetireVersion(ctx, b, "model", 1, "test", time.Unix(0, 0)))
	none := func(context.Context) (map[string]bool, error) { return nil, nil }
	versions := func(ctx context.Context) (map[string]bool, error) { return GraphFilesInUse(ctx, b) }
	if n, err := snapshot.DeleteUnusedGraphs(ctx, b, none, versions, "test", time.Unix(0, 0)); n != 1 || err != nil {
		t.Errorf("%d files were collected: %v", n, err)
	}
	if v, err := snapshot.ReadVersion(ctx, b, "model", 2); err != nil || string(v.Graph) != "kept" {
		t.Errorf("version 2: %v", err)
	}
}

// The newest fence points to the last real record before a run of fences, so the fences in between are not read and may
// be damaged. Fences from older programs lack this pointer, and the next fence supplies it.
func TestFencesAreNotWalked(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	champions, err := ChampionChain(b, "m")
	must(t, err)
	fence := func(says bool) {
		t.Helper()
		seq, serves, err := LastChampionRecord(ctx, champions)
		must(t, err)
		rec := tidemill.Champion{Model: "m", Seq: seq + 1, Kind: ChampionFence}
		if says {
			rec.Since = FirstFenceAfterChampion(serves)
		}
		must(t, AppendChampion(ctx, champions, rec))
	}
	damage := func(from, to int64) {
		t.Helper()
		for n := from; n <= to; n++ {
			must(t, b.WriteAll(ctx, champions.Name(n), []byte("x"), nil))
		}
	}
	fence(false)
	fence(false)
	fence(true)
	fence(true)
	damage(1, 3)
	if seq, serves, err := LastChampionRecord(ctx, champions); seq != 4 || serves != nil || err != nil {
		t.Errorf("fences only: %d %v %v", seq, serves, err)
	}
	must(t, AppendChampion(ctx, champions, tidemill.Champion{Model: "m", Seq: 5, Version: 7, Kind: "gate"}))
	fence(false)
	fence(true)
	fence(true)
	damage(6, 7)
	if seq, serves, err := LastChampionRecord(ctx, champions); seq != 8 || serves == nil || serves.Version != 7 || err != nil {
		t.Errorf("behind fences: %d %v %v", seq, serves, err)
	}
}

// A version is listed only once its manifest exists.
func TestListVersions(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	for _, n := range []int64{1, 2, 12} {
		must(t, snapshot.WriteVersion(ctx, b, version(n)))
	}
	must(t, b.Delete(ctx, "models/model/version/000000002/manifest.json"))
	if got, err := ListVersions(ctx, b, "model"); err != nil || !slices.Equal(got, []int64{1, 12}) {
		t.Errorf("list: %v %v", got, err)
	}
	if v, err := ReadVersionMetadata(ctx, b, "model", 12); err != nil || v.Number != 12 || v.Job != "job" {
		t.Errorf("version 12: %+v %v", v, err)
	}
	if got, err := ListVersions(ctx, b, "other"); err != nil || len(got) != 0 {
		t.Errorf("another model's: %v %v", got, err)
	}
}

// The record number passed to CurrentChampionWithHint as a hint affects how the chain is read, but never the result. The hint may
// be outdated, refer to a trimmed record, or come from a deleted chain.
func TestServingFromAnyHint(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	if got, err := CurrentChampionWithHint(ctx, b, "model", 3); got != nil || err != nil {
		t.Errorf("without records: %+v, %v", got, err)
	}
	chain, err := ChampionChain(b, "model")
	must(t, err)
	for n := int64(1); n <= 6; n++ {
		must(t, AppendChampion(ctx, chain, tidemill.Champion{Model: "model", Seq: n, Version: 10 * n, Kind: ChampionGate}))
	}
	for removed := int64(1); removed <= 3; removed++ {
		must(t, b.Delete(ctx, chain.Name(removed)))
		for seen := range int64(10) {
			if got, err := CurrentChampionWithHint(ctx, b, "model", seen); err != nil || got == nil || got.Version != 60 {
				t.Errorf("%d records are removed, and %d was seen: %+v, %v", removed, seen, got, err)
			}
		}
	}
}
