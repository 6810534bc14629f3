package bench

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"path/filepath"
	"strings"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/ps"
)

// psFixture is one parameter server with a job that has one table, and the workers that use it. There is no stream and no
// trainer: each worker has its own partition and pushes arbitrary gradients.
type psFixture struct {
	asg     tidemill.Assignment
	model   *model.Model
	bucket  *blob.Bucket
	server  *ps.Server
	ps      wire.PS // the server itself, or a gRPC client for it
	applied []int64 // next offset of each partition
	down    []func()
}

const psJob = "bench"

// psSpec returns a job whose table has rows of dim floats, plus Adagrad's state. The model is linear if dim is 1, and
// otherwise a factorisation machine with dim-1 factors.
func psSpec(dim int) string {
	architecture := "{kind: logistic}"
	if dim > 1 {
		architecture = fmt.Sprintf("{kind: fm, dim: %d}", dim-1)
	}
	return fmt.Sprintf(`model: %s
stream: {topic: %[1]s, from: earliest}
label: {column: y, positive: 1}
features:
  - {name: c, column: c, hash: {}}
architecture: %s
optimizer: {sparse: {adagrad: {lr: 0.01}}, dense: {adagrad: {lr: 0.01}}}
train: {batch: 512, staleness: -1}
`, psJob, architecture)
}

// newPSFixture starts a parameter server for a table with rows of dim floats, and stores its snapshots under dir. If
// remote is true, the workers reach the server by gRPC over loopback. The caller must close the result.
func newPSFixture(ctx context.Context, dir string, dim, workers int, remote bool) (*psFixture, error) {
	doc, err := spec.Parse([]byte(psSpec(dim)), "job")
	if err != nil {
		return nil, err
	}
	schema := arrow.NewSchema([]arrow.Field{{Name: "y", Type: arrow.PrimitiveTypes.Int8}, {Name: "c", Type: arrow.PrimitiveTypes.Int64}}, nil)
	t := &psFixture{applied: make([]int64, workers)}
	if t.model, err = model.Compile(doc.Spec, schema); err != nil {
		return nil, err
	}
	coded, err := model.EncodeSchema(schema)
	if err != nil {
		return nil, err
	}
	if t.bucket, err = fileblob.Open(filepath.Join(dir, "store"), fileblob.Options{}); err != nil {
		return nil, err
	}
	t.down = append(t.down, func() { _ = t.bucket.Close() })
	t.server = ps.New(ps.Config{Member: "ps", Bucket: t.bucket, Logger: slog.New(slog.DiscardHandler)})
	t.asg = tidemill.Assignment{
		Job: psJob, Spec: *doc.Spec, Schema: coded, Seq: 1, Generation: 1, State: tidemill.JobRunning, Cut: make(tidemill.Cut, workers),
		Partitions: make([]tidemill.Owner, workers), Shards: make([]tidemill.Owner, tidemill.DefaultShards), Members: map[string]tidemill.Member{"ps": {ID: "ps"}},
	}
	for p := range t.asg.Partitions {
		t.asg.Partitions[p] = tidemill.Owner{Member: "worker", Epoch: 1}
	}
	for s := range t.asg.Shards {
		t.asg.Shards[s] = tidemill.Owner{Member: "ps", Epoch: 1}
	}
	t.run(ctx)
	t.ps = t.server
	if remote {
		if err := t.connect(ctx); err != nil {
			t.close()
			return nil, err
		}
	}
	if err := t.awaitReady(ctx); err != nil {
		t.close()
		return nil, err
	}
	return t, nil
}

// run runs the server in the background until close is called.
func (t *psFixture) run(ctx context.Context) {
	ctx, stop := context.WithCancel(ctx)
	assignments := make(chan tidemill.Assignment, 1)
	assignments <- t.asg
	var running sync.WaitGroup
	running.Go(func() { _ = t.server.Run(ctx, assignments) })
	t.down = append(t.down, func() {
		stop()
		running.Wait()
	})
}

// connect exposes the server by gRPC on a loopback port, and makes the workers use that connection.
func (t *psFixture) connect(ctx context.Context) error {
	lis, err := (&net.ListenConfig{}).Listen(ctx, "tcp4", "127.0.0.1:0")
	if err != nil {
		return fmt.Errorf("no port on loopback: %w: %w", tidemill.ErrUnavailable, err)
	}
	srv := rpc.NewServer(rpc.ServerConfig{Authorize: func(context.Context, string) error { return nil }})
	ps.Register(srv, t.server)
	var serving sync.WaitGroup
	serving.Go(func() { _ = srv.Serve(lis) })
	t.down = append(t.down, func() {
		srv.Stop()
		serving.Wait()
	})
	conn, err := rpc.Dial(lis.Addr().String(), rpc.ClientConfig{})
	if err != nil {
		return err
	}
	t.down = append(t.down, func() { _ = conn.Close() })
	t.ps = ps.NewClient(conn)
	return nil
}

// awaitReady waits until the server has loaded all shards of the job.
func (t *psFixture) awaitReady(ctx context.Context) error {
	for {
		st, err := t.ps.Status(ctx, psJob)
		if err == nil && st.Ready && st.Shards == len(t.asg.Shards) {
			return nil
		}
		if !retry.Sleep(ctx, sampleInterval) {
			return wrapContextError(ctx, "the parameter server did not become ready")
		}
	}
}

func (t *psFixture) close() {
	for i := len(t.down) - 1; i >= 0; i-- {
		t.down[i]()
	}
	t.down = nil
}

// psWorker pulls and pushes like the worker of one partition. It is not safe for concurrent use.
type psWorker struct {
	t         *psFixture
	partition int
	ids       [][]uint64
	grads     [][]float32
	reply     wire.PullReply
}

func (t *psFixture) newWorker(partition, batch int, r *rand.Rand) *psWorker {
	w := &psWorker{t: t, partition: partition, ids: [][]uint64{make([]uint64, batch)}}
	g := make([]float32, batch*t.model.Layout.Tables[0].Dim)
	for i := range g {
		g[i] = float32(r.NormFloat64()) * 0.01
	}
	w.grads = [][]float32{g}
	return w
}

func (w *psWorker) requestHeader() wire.Header {
	return wire.Header{Job: psJob, Generation: 1, Partition: w.partition, Epoch: 1, Routes: w.t.asg.Routes()}
}

// pull pulls the parameter rows for w.ids.
func (w *psWorker) pull(ctx context.Context) error {
	return w.t.ps.Pull(ctx, &wire.PullRequest{Header: w.requestHeader(), IDs: w.ids}, &w.reply)
}

// push pushes a gradient for the parameter rows of w.ids.
func (w *psWorker) push(ctx context.Context) error {
	first := w.t.applied[w.partition]
	next := first + 1
	err := w.t.ps.Push(ctx, &wire.PushRequest{
		Header: w.requestHeader(), Range: tidemill.Range{First: first, Next: next}, Floor: first, Members: []int{w.partition}, Examples: 1,
		IDs: w.ids, Grads: [][]float32{w.grads[0][:len(w.ids[0])*w.t.model.Layout.Tables[0].Dim]}, Tag: &wire.Tag{},
	})
	if err == nil {
		w.t.applied[w.partition] = next
	}
	return err
}

// fill creates the parameter rows for the n most frequent ids.
func (t *psFixture) fill(ctx context.Context, n uint64) error {
	const batch = 8192
	g, ctx := errgroup.WithContext(ctx)
	workers := uint64(len(t.applied))
	for p := range workers {
		g.Go(func() error {
			w := t.newWorker(int(p), batch, rand.New(rand.NewPCG(p, 1)))
			whole := w.ids[0]
			for first := p * batch; first < n; first += workers * batch {
				w.ids[0] = whole[:min(batch, n-first)]
				for i := range w.ids[0] {
					w.ids[0][i] = hashRankToID(first + uint64(i))
				}
				if err := w.push(ctx); err != nil {
					return fmt.Errorf("filling the table: %w", err)
				}
			}
			return nil
		})
	}
	return g.Wait()
}

// workerOffsets returns the workers' current offsets.
func (t *psFixture) workerOffsets() tidemill.Cut { return append(tidemill.Cut{}, t.applied...) }

// snapshot writes the snapshot with the given number. It holds the changes since snapshot base, or all rows if base is
// 0.
func (t *psFixture) snapshot(ctx context.Context, number, base int64, marked func()) (wire.Written, error) {
	return t.ps.Snapshot(ctx, &wire.SnapshotRequest{
		Job: psJob, Generation: 1, Number: number, Cut: t.workerOffsets(), Base: base, Routes: t.asg.Routes(),
	}, marked)
}

// transports lists the ways to connect to a parameter server.
var transports = []string{"inproc", "grpc"}

func validateTransportNames(given []string) error {
	for _, s := range given {
		if s != transports[0] && s != transports[1] {
			return tidemill.Invalid("unknown transport %q", "use "+strings.Join(transports, " or "), s)
		}
	}
	return nil
}
