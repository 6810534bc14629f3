package snapshot

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/blob/driver"
	"gocloud.dev/blob/memblob"
	"gocloud.dev/gcerrors"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// yieldingBucket is one caller's handle on an in-memory store. It yields before each access, so that the test can
// interleave callers.
type yieldingBucket struct {
	driver.Bucket // the embedded interface is nil; only the methods defined below are called
	blobs         map[string][]byte
	yield         func(string) bool
}

func (t *yieldingBucket) turn(what string) {
	if t.yield != nil {
		t.yield(what)
	}
}

var errNone = errors.New("no such blob")

func (t *yieldingBucket) ErrorCode(err error) gcerrors.ErrorCode {
	switch {
	case errors.Is(err, errNone):
		return gcerrors.NotFound
	case errors.Is(err, tidemill.ErrExists):
		return gcerrors.FailedPrecondition
	}
	return gcerrors.Unknown
}

func (t *yieldingBucket) Close() error { return nil }

func (t *yieldingBucket) Attributes(_ context.Context, name string) (*driver.Attributes, error) {
	t.turn("look " + name)
	if _, ok := t.blobs[name]; !ok {
		return nil, errNone
	}
	return &driver.Attributes{Size: int64(len(t.blobs[name]))}, nil
}

func (t *yieldingBucket) ListPaged(_ context.Context, o *driver.ListOptions) (*driver.ListPage, error) {
	t.turn("list " + o.Prefix)
	page := &driver.ListPage{}
	for name := range t.blobs {
		if strings.HasPrefix(name, o.Prefix) {
			page.Objects = append(page.Objects, &driver.ListObject{Key: name})
		}
	}
	slices.SortFunc(page.Objects, func(a, b *driver.ListObject) int { return strings.Compare(a.Key, b.Key) })
	return page, nil
}

type content struct{ *bytes.Reader }

func (content) Close() error { return nil }
func (c content) Attributes() *driver.ReaderAttributes {
	return &driver.ReaderAttributes{Size: c.Size()}
}
func (content) As(any) bool { return false }

func (t *yieldingBucket) NewRangeReader(_ context.Context, name string, _, _ int64, _ *driver.ReaderOptions) (driver.Reader, error) {
	t.turn("read " + name)
	data, ok := t.blobs[name]
	if !ok {
		return nil, errNone
	}
	return content{bytes.NewReader(data)}, nil
}

type creation struct {
	bytes.Buffer
	t    *yieldingBucket
	name string
}

func (c *creation) Close() error {
	c.t.turn("create " + c.name)
	if _, ok := c.t.blobs[c.name]; ok {
		return tidemill.ErrExists
	}
	c.t.blobs[c.name] = c.Bytes()
	return nil
}

func (t *yieldingBucket) NewTypedWriter(_ context.Context, name, _ string, o *driver.WriterOptions) (driver.Writer, error) {
	if !o.IfNotExist {
		return nil, errors.New("a write that could replace something")
	}
	return &creation{t: t, name: name}, nil
}

func (t *yieldingBucket) Delete(_ context.Context, name string, _ *driver.DeleteOptions) error {
	t.turn("delete " + name)
	if _, ok := t.blobs[name]; !ok {
		return errNone
	}
	delete(t.blobs, name)
	return nil
}

// TestGraphsInUseStay interleaves the store accesses of collectors and of jobs that share two graphs, in random order.
// Jobs are submitted and removed, and some operations never finish. A job's graph must be readable from the end of its
// submission until its record stops referring to it. An uninterrupted collector must delete all unused graphs.
func TestGraphsInUseStay(t *testing.T) {
	testrun.LimitPropertyChecks(t, testrun.SlowSize(t, 25, 100))
	ctx := t.Context()
	files := [][]byte{[]byte("one graph"), []byte("another")}
	sums := make([]string, len(files))
	for i, f := range files {
		raw := sha256.Sum256(f)
		sums[i] = hex.EncodeToString(raw[:])
	}
	rapid.Check(t, func(r *rapid.T) {
		blobs := map[string][]byte{}
		records := map[string]bool{} // graphs that job records refer to
		ready := map[string]bool{}   // graphs of jobs whose submission has finished
		needed := func(context.Context) (map[string]bool, error) {
			out := map[string]bool{}
			for sum := range records {
				out[sum] = true
			}
			return out, nil
		}
		none := func(context.Context) (map[string]bool, error) { return nil, nil }
		collect := func(b *blob.Bucket) error {
			_, err := DeleteUnusedGraphs(ctx, b, needed, none, "test", time.Unix(0, 0))
			return err
		}
		var trace []string
		start := func(name string, f func(b *blob.Bucket) error) func() bool {
			next, stop := iter.Pull(func(yield func(string) bool) {
				h := &yieldingBucket{blobs: blobs, yield: yield}
				if err := f(blob.NewBucket(h)); err != nil {
					trace = append(trace, name+": "+err.Error())
				}
			})
			t.Cleanup(stop)
			return func() bool {
				what, more := next()
				if more {
					trace = append(trace, name+": "+what)
				}
				return more
			}
		}
		var running []func() bool
		for step := range rapid.IntRange(100, 1000).Draw(r, "steps") {
			switch what := rapid.IntRange(0, 9).Draw(r, "what"); {
			case what == 0:
				running = append(running, start(fmt.Sprint("collector ", step), collect))
			case what == 1:
				i := rapid.IntRange(0, len(files)-1).Draw(r, "graph")
				if records[sums[i]] {
					continue
				}
				running = append(running, start(fmt.Sprint("job ", step), func(b *blob.Bucket) error {
					if _, err := WriteGraph(ctx, b, files[i]); err != nil { // simulates the client's upload
						return err
					}
					if records[sums[i]] {
						return nil // another submission of this graph is in progress
					}
					records[sums[i]] = true
					if _, err := WriteGraph(ctx, b, files[i]); err != nil {
						return err
					}
					ready[sums[i]] = true
					return nil
				}))
			case what == 2:
				i := rapid.IntRange(0, len(files)-1).Draw(r, "graph")
				if ready[sums[i]] {
					delete(records, sums[i])
					delete(ready, sums[i])
				}
			case len(running) > 0:
				i := rapid.IntRange(0, len(running)-1).Draw(r, "who")
				if !running[i]() {
					running = slices.Delete(running, i, i+1)
				}
			}
			for sum := range ready {
				if _, err := ReadGraphFile(ctx, blob.NewBucket(&yieldingBucket{blobs: blobs}), sum); err != nil {
					r.Fatalf("%v\n%s", err, strings.Join(trace, "\n"))
				}
			}
		}
		if err := collect(blob.NewBucket(&yieldingBucket{blobs: blobs})); err != nil {
			r.Fatal(err)
		}
		for name := range blobs {
			if base, ok := strings.CutSuffix(name, graphSuffix); ok && !records[graphChecksum(base)] {
				r.Fatalf("%s is left\n%s", name, strings.Join(trace, "\n"))
			}
		}
	})
}

// TestGraphsOfWhatIsKept stores a graph for each kind of record, and checks that only the graphs in use survive
// collection.
func TestGraphsOfWhatIsKept(t *testing.T) {
	ctx := t.Context()
	b := memblob.OpenBucket(nil)
	defer b.Close()
	put := func(name string) string {
		sum, err := WriteGraph(ctx, b, []byte(name))
		if err != nil {
			t.Fatal(err)
		}
		return sum
	}
	kept := map[string]string{"job": put("job"), "snapshot": put("snapshot"), "version": put("version")}
	gone := map[string]string{"nothing": put("nothing")}
	of := func(sum string) tidemill.Spec {
		return tidemill.Spec{Architecture: tidemill.Architecture{Kind: tidemill.Graph, Graph: sum}}
	}
	chain, err := ManifestChain(b, "job")
	must(t, err)
	trained := randomState(1, 5)
	m := trained.manifest(1, trained.write(t, b, 1, 1, rand.New(rand.NewPCG(1, 1))))
	m.Spec.Architecture = of(kept["snapshot"]).Architecture
	m.SpecHash = m.Spec.Hash()
	must(t, CommitManifest(ctx, chain, m))
	records := func(context.Context) (map[string]bool, error) { return map[string]bool{kept["job"]: true}, nil }
	versions := func(context.Context) (map[string]bool, error) { return map[string]bool{kept["version"]: true}, nil }
	if n, err := DeleteUnusedGraphs(ctx, b, records, versions, "test", time.Unix(0, 0)); n != len(gone) || err != nil {
		t.Errorf("%d files were collected: %v", n, err)
	}
	for what, sum := range kept {
		if _, err := ReadGraphFile(ctx, b, sum); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	for what, sum := range gone {
		if has, err := HasGraphFile(ctx, b, sum); has || err != nil {
			t.Errorf("%s: its graph is there: %v", what, err)
		}
		if _, err := ReadGraphFile(ctx, b, sum); !errors.Is(err, tidemill.ErrNotFound) {
			t.Errorf("%s: %v", what, err)
		}
		if again, err := WriteGraph(ctx, b, []byte(what)); again != sum || err != nil {
			t.Errorf("%s comes again: %v", what, err)
		}
		if data, err := ReadGraphFile(ctx, b, sum); string(data) != what || err != nil {
			t.Errorf("%s came again as %q: %v", what, data, err)
		}
	}
	// A damaged manifest could refer to any graph, so no graph is deleted.
	must(t, b.WriteAll(ctx, chain.Name(1), []byte("{}"), nil))
	if n, err := DeleteUnusedGraphs(ctx, b, records, versions, "test", time.Unix(0, 0)); n != 0 || !errors.Is(err, tidemill.ErrCorrupt) {
		t.Errorf("%d files were collected beside a damaged snapshot: %v", n, err)
	}
}
