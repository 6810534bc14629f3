package worker

import (
	"context"
	"fmt"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// homeOnly is a fake parameter server that has learned state but no rows.
type homeOnly struct {
	wire.PS
	learned *feature.State
	old     bool // imitate an older release, which always sends the whole state
}

func (h *homeOnly) Pull(_ context.Context, req *wire.PullRequest, into *wire.PullReply) (err error) {
	if h.old {
		into.Home, err = h.learned.AppendPublic(nil)
	} else {
		into.Home, err = h.learned.AppendPublicSince(nil, req.Known)
	}
	return err
}

// A frozen vocabulary is sent with the first pull only.
func TestVocabularyIsPulledOnce(t *testing.T) {
	const values = 400
	schema := arrow.NewSchema([]arrow.Field{{Name: "word", Type: arrow.BinaryTypes.String}, {Name: "y", Type: arrow.PrimitiveTypes.Int64}}, nil)
	doc, err := spec.Parse([]byte(`
model: m
stream: {topic: m}
label: {column: y, positive: 1}
features: [{name: word, column: word, vocabulary: {learn_rows: 400}}]
architecture: {kind: logistic}
`), "test.yaml")
	if err != nil {
		t.Fatal(err)
	}
	m, err := model.Compile(doc.Spec, schema)
	if err != nil {
		t.Fatal(err)
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	for i := range values {
		b.Field(0).(*array.StringBuilder).Append(fmt.Sprint("word ", i))
		b.Field(1).(*array.Int64Builder).Append(int64(i % 2))
	}
	rows := b.NewRecordBatch()
	defer rows.Release()
	home := m.Plan.NewState()
	delta, err := m.Plan.AppendDelta(nil, m.Plan.NewWorkspace(), rows)
	if err == nil {
		err = home.Merge(delta)
	}
	if err != nil || !m.Plan.SparseFrozen(home) {
		t.Fatalf("nothing was learned: %v", err)
	}
	a := &tidemill.Assignment{Job: "m", Spec: *doc.Spec, Shards: []tidemill.Owner{{Member: "p"}}, Members: map[string]tidemill.Member{"p": {ID: "p"}}}
	for _, old := range []bool{false, true} {
		w := newBatchProcessor(&trainingLoop{w: New(Config{}), m: m, ps: []wire.PS{&homeOnly{learned: home, old: old}}}, a)
		var sent []int
		for range 3 {
			if err := w.pull(t.Context(), 0); err != nil {
				t.Fatal(err)
			}
			sent = append(sent, len(w.peers[0].reply.Home))
			if err := w.loadLearnedState(); err != nil {
				t.Fatal(err)
			}
			if !w.idsNeedNoLearnedState() {
				t.Fatal("the worker does not have the vocabulary")
			}
		}
		if sent[0] < 8*values || !old && max(sent[1], sent[2]) > 100 || old && sent[1] != sent[0] {
			t.Errorf("old server: %v; pulls brought %d bytes", old, sent)
		}
	}
}
