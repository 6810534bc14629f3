package snapshot_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/inspect"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
)

// rotStore calls snapshot.RotStore and adds the registry's files: a held version with decisions, a retired version,
// champion records, and the marker of a deleted graph file.
func rotStore(t *testing.T, dir string) {
	t.Helper()
	snapshot.RotStore(t, dir)
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	b, err := fileblob.Open(dir, fileblob.Options{})
	must(err)
	must(registry.RetireVersion(ctx, b, "model", 6, "t", time.Unix(1, 0)))
	must(registry.ProtectFromRetirement(ctx, b, "model", 7, "me", time.Unix(1, 0)))
	for _, d := range []string{tidemill.Held, tidemill.Published} {
		_, err = registry.WriteDecision(ctx, b, tidemill.Decision{Model: "model", Version: 7, Decision: d, Reason: "rows are missing"})
		must(err)
	}
	champions, err := registry.ChampionChain(b, "model")
	must(err)
	for n := int64(1); n <= 2; n++ {
		must(registry.AppendChampion(ctx, champions, tidemill.Champion{Model: "model", Seq: n, Version: n + 5, Kind: "gate"}))
	}
	none := func(context.Context) (map[string]bool, error) { return nil, nil }
	versions := func(ctx context.Context) (map[string]bool, error) { return registry.GraphFilesInUse(ctx, b) }
	if removed, err := snapshot.DeleteUnusedGraphs(ctx, b, none, versions, "t", time.Unix(1, 0)); err != nil || removed != 1 {
		t.Fatalf("%d graph files were removed: %v", removed, err)
	}
	must(b.Close())
}

// verify checks a store as "tidemill inspect --verify" does. newest is the number of the job's snapshot that is
// suggested for recovery, or 0 if there is none.
func verify(t *testing.T, dir string) (r *inspect.Report, newest int64, err error) {
	t.Helper()
	b, err := fileblob.Open(dir, fileblob.Options{ReadOnly: true})
	if err != nil {
		return nil, 0, err
	}
	defer b.Close()
	if r, err = inspect.ScanStore(t.Context(), b, inspect.Options{Verify: true}); err != nil {
		t.Fatal(err)
	}
	m, _, err := snapshot.NewestIntactSnapshot(t.Context(), b, "job")
	if err == nil {
		newest = m.Number
	} else if !errors.Is(err, tidemill.ErrNotFound) {
		t.Fatal(err)
	}
	if r.Jobs[0].Intact != newest {
		t.Errorf("the report offers snapshot %d, and a trainer %d", r.Jobs[0].Intact, newest)
	}
	return r, newest, nil
}

// TestBitRot flips random bits in the files of a store and truncates them: 60 times, or 10,000 times with
// TIDEMILL_TEST_LONG=1. Verification must name the damaged file each time, and must suggest the newest undamaged
// snapshot.
func TestBitRot(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	rotStore(t, dir)
	undamaged, newest, err := verify(t, dir)
	if err != nil || len(undamaged.Damage) > 0 || newest != 4 {
		t.Fatalf("undamaged, newest %d: %+v, %v", newest, undamaged, err)
	}
	// Files that no manifest refers to cannot be verified, and are never read.
	if n := len(undamaged.LeftOver); n != 3 || slices.ContainsFunc(undamaged.LeftOver, func(name string) bool { return !strings.Contains(name, "snapshot/000000003/") }) {
		t.Fatalf("left over are %v", undamaged.LeftOver)
	}
	var names []string
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		name, _ := filepath.Rel(dir, path)
		if name = filepath.ToSlash(name); err == nil && e.Type().IsRegular() && name != "LOCK" && !slices.Contains(undamaged.LeftOver, name) {
			names = append(names, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	n := testrun.Size(60, 10_000)
	seed := testrun.Seed(t)
	t.Logf("seed %d, %d files", seed, len(names))
	rng := rand.New(rand.NewPCG(seed, 1))
	for i := range n {
		name := names[i%len(names)]
		path := filepath.Join(dir, filepath.FromSlash(name))
		good, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		bad, what := damageBytes(rng, good)
		if err := os.WriteFile(path, bad, 0o644); err != nil {
			t.Fatal(err)
		}
		r, newest, err := verify(t, dir)
		switch {
		case name == "FORMAT":
			if !errors.Is(err, tidemill.ErrCorrupt) && !errors.Is(err, tidemill.ErrInvalid) {
				t.Errorf("%s, %s: %v", name, what, err)
			}
		case err != nil:
			t.Errorf("%s, %s: %v", name, what, err)
		case !slices.ContainsFunc(r.Damage, func(d string) bool { return strings.Contains(d, name) }):
			t.Errorf("%s, %s: nobody noticed; damaged are %q", name, what, r.Damage)
		case strings.Contains(name, "snapshot/000000004/") && newest != 2, !strings.Contains(name, "/snapshot/") && newest != 4,
			strings.Contains(name, "snapshot/000000002/manifest.json") && newest != 4:
			t.Errorf("%s, %s: snapshot %d is offered", name, what, newest)
		}
		if err := os.WriteFile(path, good, 0o644); err != nil {
			t.Fatal(err)
		}
		if t.Failed() {
			break
		}
	}
	checkMissing(t, dir, names)
}

// damageBytes returns data with one bit flipped or with its end cut off, and a description of the damage.
func damageBytes(rng *rand.Rand, data []byte) (bad []byte, what string) {
	if rng.IntN(10) == 0 {
		n := rng.IntN(len(data))
		return data[:n], fmt.Sprintf("cut to %d of %d bytes", n, len(data))
	}
	bad = bytes.Clone(data)
	bit := rng.IntN(8 * len(bad))
	bad[bit/8] ^= 1 << (bit % 8)
	return bad, fmt.Sprintf("bit %d flipped", bit)
}

// checkMissing removes each needed blob and graph file in turn, and checks that verification reports it.
func checkMissing(t *testing.T, dir string, names []string) {
	for _, name := range names {
		if strings.HasSuffix(name, ".json") || strings.HasSuffix(name, ".taken") || name == "FORMAT" || strings.Contains(name, "snapshot/000000001/") {
			continue
		}
		path := filepath.Join(dir, filepath.FromSlash(name))
		if err := os.Rename(path, dir+".away"); err != nil {
			t.Fatal(err)
		}
		base := strings.TrimSuffix(filepath.Base(name), ".graph") // a missing graph is reported by its hash, without the suffix
		r, _, err := verify(t, dir)
		if err != nil || !slices.ContainsFunc(r.Damage, func(d string) bool { return strings.Contains(d, base) }) {
			t.Errorf("%s removed: nobody noticed: %v", name, err)
		}
		if err := os.Rename(dir+".away", path); err != nil {
			t.Fatal(err)
		}
	}
}
