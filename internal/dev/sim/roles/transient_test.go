package roles

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"gocloud.dev/blob/driver"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// injector makes calls fail with the errors that are queued for them. A nil injector fails none.
type injector struct {
	mu     sync.Mutex
	queued map[string][]error // pending errors by operation; a nil entry lets one call succeed
	pulled wire.Header        // header of the last pull
}

func (in *injector) queue(op string, errs ...error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.queued[op] = append(in.queued[op], errs...)
}

func (in *injector) left(op string) int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return len(in.queued[op])
}

func (in *injector) next(op string) error {
	if in == nil {
		return nil
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	q := in.queued[op]
	if len(q) == 0 {
		return nil
	}
	in.queued[op] = q[1:]
	return q[0]
}

// pull returns the error to inject into a pull. It distinguishes a batch's first pull from the later ones, which a
// worker sends while it computes.
func (in *injector) pull(h wire.Header) error {
	if in == nil {
		return nil
	}
	in.mu.Lock()
	op := "pull"
	if in.pulled == h {
		op = "second pull"
	}
	in.mu.Unlock()
	err := in.next(op)
	if err == nil {
		in.mu.Lock()
		in.pulled = h
		in.mu.Unlock()
	}
	return err
}

type faultyStream struct {
	source.Stream
	in *injector
}

func (s faultyStream) Open(ctx context.Context, name string) (source.Topic, error) {
	if err := s.in.next("open"); err != nil {
		return nil, err
	}
	t, err := s.Stream.Open(ctx, name)
	return faultyTopic{t, s.in}, err
}

type faultyTopic struct {
	source.Topic
	in *injector
}

func (t faultyTopic) Reader(ctx context.Context, partition int, offset int64) (source.Reader, error) {
	if err := t.in.next("reader"); err != nil {
		return nil, err
	}
	r, err := t.Topic.Reader(ctx, partition, offset)
	return faultyReader{r, t.in}, err
}

type faultyReader struct {
	source.Reader
	in *injector
}

func (r faultyReader) Next(ctx context.Context, most int) (tidemill.Batch, error) {
	if err := r.in.next("read"); err != nil {
		return tidemill.Batch{}, err
	}
	return r.Reader.Next(ctx, min(most, 40))
}

// psStore wraps the object store for a parameter server, to inject errors into restores. A server reads only to restore
// its shards.
type psStore struct{ *store }

func (s psStore) NewRangeReader(ctx context.Context, name string, offset, length int64, o *driver.ReaderOptions) (driver.Reader, error) {
	if err := s.c.inject.next("restore"); err != nil {
		return nil, err
	}
	return s.store.NewRangeReader(ctx, name, offset, length, o)
}

// source returns the stream for a role, wrapped to inject errors if the cluster has an injector.
func (c *cluster) source() source.Stream {
	if c.inject == nil {
		return c.stream
	}
	return faultyStream{c.stream, c.inject}
}

// stump is a LightGBM model with a single split.
const stump = `tree
version=v4
num_class=1
num_tree_per_iteration=1
label_index=0
max_feature_idx=0
objective=regression
feature_names=id
feature_infos=[0:50]

Tree=0
num_leaves=2
num_cat=0
split_feature=0
split_gain=1
threshold=25
decision_type=2
left_child=-1
right_child=-2
leaf_value=-1 1
leaf_weight=1 1
leaf_count=1 1
internal_value=0
internal_weight=2
internal_count=2
is_linear=0
shrinkage=1


end of trees
`

// jobKind is a kind of job that TestTransientErrors trains.
type jobKind struct {
	name, yaml string
	pull       string // name of the injector operation for a batch's last pull: "pull" or "second pull"
	rivalOf    string
}

const (
	train  = "batch: 16, linger: 1h, snapshot: {every: 400 rows}}\n" // the end of the train section
	linear = "features: [{column: id, hash: {}}]\narchitecture: {kind: linear}\n"
	auto   = "features: [{column: id, raw: true}]\narchitecture: {kind: auto}\n"
)

var jobKinds = []jobKind{
	{name: "lanes", yaml: linear, pull: "pull"},
	{name: "partitions", yaml: linear + "train: {order: 'off', " + train, pull: "pull"},
	{name: "auto", yaml: auto, pull: "second pull"},
	{name: "windows", pull: "second pull", yaml: `columns: [{name: seen, count: "*", by: [id], within: 1h}]
features: [{column: seen, bucketize: {edges: [1, 2, 4]}}]
architecture: {kind: linear}
`},
	{name: "score", pull: "second pull", yaml: "columns: [{name: old, score: old.txt}]\nfeatures: [{column: old}]\narchitecture: {kind: auto}\n"},
	{name: "rival", yaml: auto, pull: "second pull", rivalOf: "host"},
}

// accept submits a job that trains on the whole topic.
func (c *cluster) accept(model, yaml, rivalOf string) {
	c.t.Helper()
	sum, err := snapshot.WriteGraph(context.Background(), c.store.in, []byte(stump))
	if err != nil {
		c.t.Fatal(err)
	}
	yaml += "model: " + model + "\nstream: {topic: counts}\nlabel: {column: part, type: regression}\ntime: {column: ts}\n"
	if !strings.Contains(yaml, train) {
		yaml += "train: {" + train
	}
	c.await("a leader", func() bool { return c.leader() != nil })
	s := &jobs.Submission{YAML: []byte(yaml), File: "job.yaml", UntilEnd: true, RivalOf: rivalOf, Files: map[string]string{"old.txt": sum}}
	if _, err := c.leader().Accept(context.Background(), s); err != nil {
		c.t.Fatal(err)
	}
}

// await waits for a condition, for at most five minutes of fake time.
func (c *cluster) await(what string, f func() bool) {
	c.t.Helper()
	for began := time.Now(); !f(); retry.Sleep(context.Background(), 20*time.Millisecond) {
		if time.Since(began) > 5*time.Minute {
			c.t.Fatalf("%s: waited in vain for %s", c.schedule, what)
		}
	}
}

// train runs a job of this kind while disturb injects faults, and returns the digest of its last snapshot.
func (k jobKind) train(t *testing.T, disturb func(c *cluster, ps, worker *process)) string {
	t.Helper()
	c := newCluster(t, 1)
	c.schedule, c.inject = k.name, &injector{queued: map[string][]error{}}
	defer c.close()
	defer c.stop()
	for _, rec := range c.fill() {
		rec.Release()
	}
	ps, worker := c.add("ps", "ps"), c.add("worker", "worker")
	c.add("trainer", "trainer").start()
	if k.rivalOf != "" {
		c.accept(k.rivalOf, linear, "")
		if _, err := c.leader().Pause(context.Background(), k.rivalOf, "test"); err != nil {
			t.Fatal(err)
		}
	}
	c.accept(jobName, k.yaml, k.rivalOf)
	ps.start()
	disturb(c, ps, worker)
	if !c.finished() {
		t.FailNow()
	}
	st, err := c.leader().Status(context.Background(), jobName)
	if err != nil || st.Examples != partitions*rows {
		t.Fatalf("%s: %d examples: %v", k.name, st.Examples, err)
	}
	for op := range c.inject.queued {
		if n := c.inject.left(op); n > 0 {
			t.Errorf("%s: %d errors of %q were not injected", k.name, n, op)
		}
	}
	return st.Digest
}

// A transient error never fails a job of any kind, and a job that failed for another error can be resumed. In both
// cases the job ends with a result that is bit-identical to that of an undisturbed job.
func TestTransientErrors(t *testing.T) {
	repeatable := []error{tidemill.ErrNotReady, tidemill.ErrUnavailable, tidemill.ErrFull, context.Canceled, context.DeadlineExceeded, os.ErrDeadlineExceeded}
	kinds := jobKinds[:testrun.SlowSize(t, 3, len(jobKinds))]
	inBubble(t, func(t *testing.T) {
		for _, k := range kinds {
			want := k.train(t, func(_ *cluster, _, worker *process) { worker.start() })
			got := k.train(t, func(c *cluster, ps, worker *process) {
				injected := func(op string) {
					c.await("the errors of "+op, func() bool {
						if a, _ := c.record(); a.State == tidemill.JobFailed {
							t.Fatalf("%s failed: %s", k.name, a.Reason)
						}
						return c.inject.left(op) == 0
					})
				}
				for _, op := range []string{"open", "reader", "read", "push", k.pull} {
					c.inject.queue(op, repeatable...)
				}
				c.inject.queue("read", nil, nil, nil, tidemill.ErrFenced, tidemill.ErrConflict)
				c.inject.queue(k.pull, tidemill.ErrConflict)
				worker.start()
				injected(k.pull)

				c.await("a snapshot", func() bool { st, _ := c.leader().Status(context.Background(), jobName); return st.Snapshot > 0 })
				c.inject.queue(k.pull, fmt.Errorf("the lease is lost: %w", tidemill.ErrFenced))
				injected(k.pull)
				retry.Sleep(context.Background(), time.Second) // give the worker time to report
				c.inject.queue("restore", repeatable...)
				ps.end() // restart the server, as happens when it loses its lease
				ps.start()
				injected("restore")

				c.inject.queue(k.pull, tidemill.ErrDenied)
				c.await("the failure", func() bool { a, _ := c.record(); return a.State == tidemill.JobFailed })
				if a, _ := c.record(); !strings.HasSuffix(a.Reason, tidemill.ErrDenied.Error()) {
					t.Fatalf("%s failed: %s", k.name, a.Reason)
				}
				if st, err := c.leader().Resume(context.Background(), jobName, ""); err != nil || st.State != tidemill.JobRunning || st.Reason != "" || st.SnapshotExamples == 0 {
					t.Fatalf("%s is %s (%s) with %d examples after resume: %v", k.name, st.State, st.Reason, st.SnapshotExamples, err)
				}
			})
			if got != want {
				t.Errorf("%s: digest %s, and undisturbed %s", k.name, got, want)
			}
		}
	})
}

// Resume refuses a failed job whose topic was deleted and recreated. The job stays failed.
func TestResumeWithoutRows(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := context.Background()
		c := newCluster(t, 1)
		c.schedule, c.inject = "resume", &injector{queued: map[string][]error{}}
		defer c.close()
		defer c.stop()
		fill := func() {
			for _, rec := range c.fill() {
				rec.Release()
			}
		}
		fill()
		c.inject.queue("pull", tidemill.ErrDenied)
		for _, role := range []string{"ps", "worker", "trainer"} {
			c.add(role, role).start()
		}
		c.accept(jobName, linear, "")
		c.await("the failure", func() bool {
			st, err := c.leader().Status(ctx, jobName)
			return err == nil && st.State == tidemill.JobFailed && !st.Judging
		})
		if err := c.stream.Delete(ctx, "counts"); err != nil {
			t.Fatal(err)
		}
		fill()
		if _, err := c.leader().Resume(ctx, jobName, ""); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "deleted and made again") {
			t.Errorf("resume: %v", err)
		}
		if a, _ := c.record(); a.State != tidemill.JobFailed {
			t.Errorf("the job is %s after a refused resume", a.State)
		}
	})
}
