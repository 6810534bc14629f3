package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	"github.com/tidemill/tidemill/internal/stream/source"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// These constants describe an endless topic for the counting job. Its ids repeat, so that the model stays small. Most
// of each row is text that no feature uses, so that few rows fill a disk.
const (
	endlessParts = 2
	endlessBlock = 16 // rows per append and per batch
	endlessSlots = 1 << 14
	endlessText  = 32_000 // bytes of text per row
)

var endlessJobs = countingJobSettings{batch: endlessBlock, every: "1s", keep: 3}

var endlessSchema = arrow.NewSchema([]arrow.Field{
	{Name: "id", Type: arrow.PrimitiveTypes.Int64}, {Name: "key", Type: arrow.PrimitiveTypes.Int64},
	{Name: "big", Type: arrow.PrimitiveTypes.Int64}, {Name: "big2", Type: arrow.PrimitiveTypes.Int64},
	{Name: "liked", Type: arrow.PrimitiveTypes.Int64}, {Name: "text", Type: arrow.BinaryTypes.String},
}, nil)

// endlessProducer appends rows until it is stopped, and counts how often each id was acknowledged.
type endlessProducer struct {
	topic      source.Topic
	disconnect func()
	rate       int64 // bytes per second for each partition; 0 means no limit
	timeout    time.Duration
	text       string
	quit       chan struct{}
	writers    sync.WaitGroup

	mu      sync.Mutex
	ids     [endlessSlots]int64 // number of acknowledged rows, indexed by id; guarded by mu
	rows    int64               // number of acknowledged rows; guarded by mu
	refused int64               // number of appends refused for lack of space; guarded by mu
}

// newEndlessProducer creates the topic and its producer. The caller must close the result.
func newEndlessProducer(ctx context.Context, url string, cfg SmallDiskConfig) (*endlessProducer, error) {
	nc, err := broker.Dial(ctx, url, broker.DialConfig{Name: "rows"})
	if err != nil {
		return nil, err
	}
	stream, err := natsource.New(nc, natsource.Config{FullWait: 30 * time.Second})
	if err != nil {
		nc.Close()
		return nil, err
	}
	e := &endlessProducer{disconnect: func() { _ = stream.Close(); nc.Close() }, rate: cfg.Rate / endlessParts, timeout: cfg.Patient, quit: make(chan struct{})}
	text := make([]byte, endlessText)
	r := rand.New(rand.NewPCG(1, 2))
	for i := range text {
		text[i] = byte('a' + r.IntN(26))
	}
	e.text = string(text)
	if e.topic, err = stream.Create(ctx, countsTopic, endlessParts, endlessSchema); err != nil {
		e.disconnect()
		return nil, err
	}
	return e, nil
}

func (e *endlessProducer) close() {
	_ = e.topic.Close()
	e.disconnect()
}

// start appends rows in the background until stop is called. If ctx ends, pending appends are abandoned, so that the
// writers do not wait for a dead node.
func (e *endlessProducer) start(ctx context.Context) {
	for p := range endlessParts {
		e.writers.Go(func() { e.appendBlocksUntilStopped(ctx, p) })
	}
}

// stop stops the writers and waits until their pending appends are acknowledged.
func (e *endlessProducer) stop() {
	close(e.quit)
	e.writers.Wait()
}

// appendTotals returns the acknowledged rows and bytes, and the number of refused appends.
func (e *endlessProducer) appendTotals() (rows, bytes, refused int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.rows, e.rows * endlessText, e.refused
}

// appendBlocksUntilStopped appends blocks of rows to partition p. If an append is refused or its outcome is unknown, write repeats it with
// the same idempotency key.
func (e *endlessProducer) appendBlocksUntilStopped(ctx context.Context, p int) {
	began := time.Now()
	for n := 0; ; n++ {
		first := (n*endlessParts + p) * endlessBlock
		block := e.buildRowBlock(first)
		for !e.append(ctx, p, n, block) {
			if !retry.Sleep(ctx, smallWait) {
				block.Release()
				return
			}
		}
		block.Release()
		e.mu.Lock()
		for i := range endlessBlock {
			e.ids[(first+i)%endlessSlots]++
		}
		e.rows += endlessBlock
		most := e.rows > countsMaxRows-endlessParts*endlessBlock
		e.mu.Unlock()
		wait := time.Duration(0)
		if e.rate > 0 {
			wait = time.Until(began.Add(time.Duration(float64(n+1) * endlessBlock * endlessText / float64(e.rate) * float64(time.Second))))
		}
		select {
		case <-e.quit:
			return
		case <-time.After(wait):
		}
		if most { // further rows could not be counted exactly
			return
		}
	}
}

func (e *endlessProducer) append(ctx context.Context, p, n int, block arrow.RecordBatch) bool {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	_, err := e.topic.Append(ctx, p, block, fmt.Sprintf("rows/%d", n+1))
	if errors.Is(err, tidemill.ErrFull) {
		e.mu.Lock()
		e.refused++
		e.mu.Unlock()
	}
	return err == nil
}

// buildRowBlock builds the rows [first, first+endlessBlock).
func (e *endlessProducer) buildRowBlock(first int) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, endlessSchema)
	defer b.Release()
	for i := first; i < first+endlessBlock; i++ {
		id := i % endlessSlots
		key := id % countsKeys
		for c, v := range []int64{int64(id), int64(key), countsBig, countsBig, likedLabel(key, i%11 == 0)} {
			b.Field(c).(*array.Int64Builder).Append(v)
		}
		b.Field(5).(*array.StringBuilder).Append(e.text)
	}
	return b.NewRecordBatch()
}

// verifyLastSnapshot compares the last snapshot with the acknowledged rows.
func (s *smallDiskRun) verifyLastSnapshot(ctx context.Context, rows *endlessProducer) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Patient)
	defer cancel()
	bucket, err := fileblob.Open(filepath.Join(s.dataDir(), "store"), fileblob.Options{})
	if err != nil {
		return err
	}
	defer bucket.Close()
	chain, err := snapshot.ManifestChain(bucket, countsJob)
	if err != nil {
		return err
	}
	last, m, err := snapshot.LatestRecordNumber(ctx, chain)
	if err != nil {
		return err
	}
	if m == nil {
		return fmt.Errorf("no snapshot was committed: %w", tidemill.ErrCorrupt)
	}
	s.res.Snapshots = last
	if err := rows.verifyCounts(ctx, m, func(state *countingJobWeights) error {
		err := snapshot.ReadParts(ctx, bucket, m.Parts, m.Layout, nil, state)
		state.weightsToRowCounts()
		return err
	}); err != nil {
		s.recordProblem("%v", err)
		return nil
	}
	s.res.LedgerExact = true
	return nil
}

// verifyCounts compares the counts in a snapshot with the number of times that each id was acknowledged. It calls read to
// load the snapshot.
func (e *endlessProducer) verifyCounts(ctx context.Context, m *snapshot.Manifest, read func(*countingJobWeights) error) error {
	schema, err := model.DecodeSchema(m.Schema)
	if err != nil {
		return err
	}
	compiled, err := model.Compile(&m.Spec, schema)
	if err != nil {
		return err
	}
	got := &countingJobWeights{width: m.Layout.Tables[0].Width(), counts: map[uint64]float32{}}
	if err := read(got); err != nil {
		return fmt.Errorf("snapshot %d: %w", m.Number, err)
	}
	want, w := map[uint64]float32{}, compiled.Plan.NewWorkspace()
	for first := 0; first < endlessSlots; first += endlessBlock {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		var in engine.Inputs
		block := e.buildRowBlock(first)
		err := compiled.Plan.Sparse(w, &in, block, nil)
		block.Release()
		if err != nil {
			return err
		}
		for i := range in.N {
			if n := float32(e.ids[first+i]); n > 0 {
				want[in.IDs[2*i]] += n
				want[in.IDs[2*i+1]] += n
			}
		}
	}
	wrong := func(format string, args ...any) error {
		return fmt.Errorf("snapshot %d: %s: %w", m.Number, fmt.Sprintf(format, args...), tidemill.ErrCorrupt)
	}
	if m.Examples != e.rows || got.bias != float32(e.rows) || m.Cut.Rows() != e.rows {
		return wrong("it has %d examples up to cut %v, and its bias counts %v rows, but %d rows were acknowledged", m.Examples, m.Cut, got.bias, e.rows)
	}
	for id, n := range want {
		if got.counts[id] != n {
			return wrong("id %x counts %v times, not %v", id, got.counts[id], n)
		}
	}
	if len(got.counts) != len(want) || got.twice > 0 {
		return wrong("it holds %d ids, %d of them more than once, and its rows have %d", len(got.counts), got.twice, len(want))
	}
	return nil
}
