package fleet

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/broker/brokertest"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/internal/system/retry"
)

const (
	haFiles      = "../../../../deploy/ha/"
	haPartitions = 3
	haRows       = 8 // rows per append and per batch
)

// haJob counts rows. Its label is constant, and the product of two constant features puts every prediction far to one side of it. With
// Huber loss, SGD then adds exactly ±haStep to the bias and to the weight of the row's id. Every row has its own id.
const haJob = `
model: counts
stream: {topic: counts, from: earliest}
label: {column: y, type: regression}
columns: [{name: big, expr: "id * 0 + 64"}]
features: [{name: id, column: id, hash: {}}, {name: a, column: big, raw: true}, {name: b, column: big, raw: true}]
architecture: {kind: fm, dim: 1, init: uniform, init_scale: 1, loss: huber, huber_delta: 1}
optimizer: {sparse: {sgd: {lr: 1.8189894035458565e-12}}, dense: {sgd: {lr: 1.8189894035458565e-12}}}
train: {batch: 8, first_batch: 8, reduction: sum, staleness: 0, snapshot: {every: 2s, keep: 3}}
gate: {mode: off}
`

// haStep is the learning rate of haJob, and haLabel the label of every row.
const (
	haStep  = 0x1p-39
	haLabel = 64
)

var haSchema = arrow.NewSchema([]arrow.Field{{Name: "id", Type: arrow.PrimitiveTypes.Int64}, {Name: "y", Type: arrow.PrimitiveTypes.Int64}}, nil)

// TestHighAvailability starts three NATS servers and three nodes from the files in deploy/ha, with only addresses, paths and
// passwords replaced. Each server is killed once while rows are produced. Producing and training must go on without it, and
// in the end each acknowledged row has been trained exactly once.
//
// TIDEMILL_TEST_PROGRAM and TIDEMILL_TEST_NATS_SERVER name the two programs. Models are kept in a directory. If program and
// test have the build tag cloud, TIDEMILL_TEST_BUCKET can name an S3 server with a bucket "models" instead.
func TestHighAvailability(t *testing.T) {
	natsServer := os.Getenv("TIDEMILL_TEST_NATS_SERVER")
	if natsServer == "" {
		t.Skip("TIDEMILL_TEST_NATS_SERVER is not set; `bash .ci/run ha` runs this test")
	}
	h := newHA(t, natsServer)
	for i := range h.servers {
		h.startServer(i)
	}
	for i := range h.servers {
		h.healthy(i)
	}
	h.startNodes()

	topic := h.topic()
	var acked atomic.Int64
	var enough atomic.Bool
	produced := make(chan error, 1)
	go func() { produced <- appendUntil(t.Context(), topic, &acked, &enough) }()
	// progress waits until some newly produced rows have been acknowledged and trained.
	progress := func(when string) {
		began, want := time.Now(), acked.Load()+10*haRows
		proctest.Until(t, waitTimeout, "acknowledgements "+when, func() bool { return acked.Load() >= want || len(produced) > 0 })
		if len(produced) > 0 {
			t.Fatalf("producing %s: %v", when, <-produced)
		}
		h.trained("counts", int(want))
		t.Logf("%s: new rows trained after %.1f s", when, time.Since(began).Seconds())
	}
	if err := h.runJSON(nil, "submit", h.write("job.yaml", haJob), "--server", h.nodes[h.commandNode].rpc); err != nil {
		t.Fatal(err)
	}
	progress("with three servers")
	for i := range h.servers {
		h.servers[i].Kill()
		progress(fmt.Sprintf("without server %d", i+1))
		h.startServer(i)
		for j := range h.servers {
			h.healthy(j)
		}
	}
	enough.Store(true)
	if err := <-produced; err != nil {
		t.Fatal(err)
	}
	h.checkCounts(h.store, acked.Load(), "counts")
}

// ha is the deployment that deploy/ha describes, on this machine.
type ha struct {
	*fleet
	natsServer, password, store string
	ports                       []int // four ports per machine: clients, routes, monitoring and gossip
	servers                     [3]*process.Process
}

func newHA(t *testing.T, natsServer string) *ha {
	h := &ha{fleet: newFleet(t), natsServer: natsServer, password: "p" + rand.Text(), ports: brokertest.FreePorts(t, 12)}
	h.store = "file://" + filepath.ToSlash(t.TempDir())
	if at := os.Getenv("TIDEMILL_TEST_BUCKET"); at != "" {
		h.store = "s3://models/" + rand.Text() + "?endpoint=" + at
	}
	h.write("nats.password", h.password)
	h.write("gossip.key", strings.Repeat("5a", 32))
	return h
}

func (h *ha) write(name, text string) string {
	name = filepath.Join(h.dir, name)
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		h.t.Fatal(err)
	}
	return name
}

func (h *ha) addr(machine, port int) string {
	return fmt.Sprintf("127.0.0.1:%d", h.ports[4*machine+port])
}

// env reads a shipped environment file, and edits it for machine i as the file's comments instruct.
func (h *ha) env(name string, i int) map[string]string {
	b, err := os.ReadFile(haFiles + name)
	if err != nil {
		h.t.Fatal(err)
	}
	edits := []string{
		"=10.0.0.1:4222", "=" + h.addr(i, 0), "=10.0.0.1:6222", "=" + h.addr(i, 1), "127.0.0.1:8222", h.addr(i, 2),
		"nats-1", fmt.Sprint("nats-", i+1), "--listen 10.0.0.1", "--listen 127.0.0.1:0 --gossip " + h.addr(i, 3),
		"/var/lib/tidemill-nats", h.dataDir(fmt.Sprint("nats-", i+1)), "/etc/tidemill", h.dir, "CHANGEME", h.password,
		"s3://models?endpoint=http://10.0.0.4:9000", h.store,
	}
	for m := range h.servers {
		for port, n := range map[int]int{4222: 0, 6222: 1, 7946: 3} {
			edits = append(edits, fmt.Sprintf("10.0.0.%d:%d", m+1, port), h.addr(m, n))
		}
	}
	env := map[string]string{}
	for _, m := range regexp.MustCompile(`(?m)^([A-Z_]+)=(.*)$`).FindAllStringSubmatch(strings.NewReplacer(edits...).Replace(string(b)), -1) {
		env[m[1]] = m[2]
		if strings.Contains(m[2], "10.0.0.") {
			h.t.Fatalf("%s has an address that the test does not replace: %s", name, m[0])
		}
	}
	return env
}

func (h *ha) startServer(i int) {
	for name, value := range h.env("nats.env", i) {
		h.t.Setenv(name, value)
	}
	p, err := process.Start("nats-server", nil, h.natsServer, "--config", haFiles+"nats.conf")
	if err != nil {
		h.t.Fatal(err)
	}
	h.servers[i] = p
	h.t.Cleanup(func() {
		p.Kill()
		if h.t.Failed() {
			h.t.Logf("last output of server %d:\n%s", i+1, p.Tail(20))
		}
	})
}

// healthy waits until a server's replicas have caught up, as the chart's startup probe does.
func (h *ha) healthy(i int) {
	proctest.Until(h.t, waitTimeout, fmt.Sprintf("server %d to be healthy", i+1), func() bool {
		req, err := http.NewRequestWithContext(h.t.Context(), http.MethodGet, "http://"+h.addr(i, 2)+"/healthz", http.NoBody)
		if err != nil {
			h.t.Fatal(err)
		}
		resp, err := (&http.Client{Timeout: time.Minute}).Do(req)
		if err == nil {
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return true
			}
		}
		retry.Sleep(h.t.Context(), 200*time.Millisecond)
		return false
	})
}

func (h *ha) startNodes() {
	for i := range h.servers {
		name := fmt.Sprint("node-", i+1)
		flags := h.env("tidemill.env", i)["TIDEMILL_FLAGS"]
		if strings.HasPrefix(h.store, "file:") { // if the object store is a directory, the first node hosts it for all nodes
			if i == 0 {
				flags = strings.Replace(flags, "--role ", "--role store,", 1)
			} else {
				flags = strings.Replace(flags, "--store "+h.store, "", 1)
			}
		}
		h.nodes[name], h.commandNode = &member{t: h.t, ChildNode: h.startChild(name, strings.Fields(flags))}, name
	}
	for _, m := range h.nodes {
		h.ready(m)
	}
}

// topic creates the job's topic, over a connection like that of tidemill produce.
func (h *ha) topic() source.Topic {
	ctx, cancel := context.WithTimeout(h.t.Context(), waitTimeout)
	defer cancel()
	nc, err := broker.Dial(ctx, h.nodes[h.commandNode].Info().Stream, broker.DialConfig{Access: broker.Access{User: "tidemill", Password: h.password}})
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(nc.Close)
	stream, err := natsource.New(nc, natsource.Config{})
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { _ = stream.Close() })
	var topic source.Topic
	if err := whileUnavailable(ctx, func() (err error) {
		topic, err = stream.Create(ctx, "counts", haPartitions, haSchema)
		return err
	}); err != nil {
		h.t.Fatal(err)
	}
	return topic
}

// whileUnavailable retries a call while the stream is unavailable, as tidemill produce does.
func whileUnavailable(ctx context.Context, call func() error) error {
	for {
		if err := call(); !errors.Is(err, tidemill.ErrUnavailable) || !retry.Sleep(ctx, 100*time.Millisecond) {
			return err
		}
	}
}

// appendUntil appends rows with the ids 0, 1, 2 and so on, and counts those that were acknowledged.
func appendUntil(ctx context.Context, topic source.Topic, acked *atomic.Int64, enough *atomic.Bool) error {
	b := array.NewRecordBuilder(memory.DefaultAllocator, haSchema)
	defer b.Release()
	for n := 0; !enough.Load() && retry.Sleep(ctx, 50*time.Millisecond); n++ {
		for i := range haRows {
			b.Field(0).(*array.Int64Builder).Append(int64(n*haRows + i))
			b.Field(1).(*array.Int64Builder).Append(haLabel)
		}
		rec := b.NewRecordBatch()
		try, cancel := context.WithTimeout(ctx, waitTimeout)
		err := whileUnavailable(try, func() error {
			_, err := topic.Append(try, n%haPartitions, rec, fmt.Sprint("rows/", n+1))
			return err
		})
		cancel()
		rec.Release()
		if err != nil {
			return err
		}
		acked.Add(haRows)
	}
	return nil
}

// checkCounts waits until each counting job has a snapshot of all acknowledged rows. It then kills the nodes, and checks that each row
// was counted once.
func (f *fleet) checkCounts(store string, acked int64, models ...string) {
	ctx := f.t.Context()
	for _, model := range models {
		proctest.Until(f.t, waitTimeout, fmt.Sprintf("a snapshot of %d rows", acked), func() bool {
			retry.Sleep(ctx, 500*time.Millisecond)
			st, err := f.job(model)
			return err == nil && st.SnapshotExamples >= acked
		})
	}
	for name, m := range f.nodes {
		select {
		case <-m.Done():
			f.t.Errorf("%s has ended by itself: %v", name, m.Err())
		default:
		}
		m.Kill()
	}
	bucket, err := snapshot.OpenBucket(ctx, store)
	if err != nil {
		f.t.Fatal(err)
	}
	defer bucket.Close()
	for _, model := range models {
		chain, err := snapshot.ManifestChain(bucket, model)
		if err != nil {
			f.t.Fatal(err)
		}
		_, m, err := snapshot.LatestRecordNumber(ctx, chain)
		if err != nil || m == nil {
			f.t.Fatal("no snapshot: ", err)
		}
		got := &weights{width: m.Layout.Tables[0].Width(), ids: map[float32]int64{}}
		if err := snapshot.ReadParts(ctx, bucket, m.Parts, m.Layout, nil, got); err != nil {
			f.t.Fatal(err)
		}
		step := float32(math.Copysign(haStep, float64(got.bias)))
		if m.Cut.Rows() != acked || m.Examples != acked || got.ids[step] != acked || len(got.ids) != 1 || got.bias != float32(acked)*step {
			f.t.Errorf("%d rows were acknowledged; the snapshot of %s at %v has %d examples, the bias %v, and ids by their weight: %v", acked, model, m.Cut, m.Examples, got.bias, got.ids)
		}
	}
}

// weights collects the parameters of a snapshot of the counting job.
type weights struct {
	width int
	ids   map[float32]int64 // for each weight value, the number of ids that have it
	bias  float32
}

func (w *weights) Rows(_, _ int, ids []uint64, values []float32) error {
	for i := range ids {
		w.ids[values[i*w.width]]++
	}
	return nil
}

func (w *weights) Block(_ int, b snapshot.Block) error {
	if len(b.Weight) == 1 {
		w.bias += b.Weight[0]
	}
	return nil
}

func (*weights) Aux(int, string, []byte) error { return nil }
