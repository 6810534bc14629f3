package bench

import (
	"errors"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// A snapshot passes the check if it counts each acknowledged row once. It fails if a row is missing or counted twice.
func TestEndlessIsCounted(t *testing.T) {
	doc, err := spec.Parse([]byte(endlessJobs.yaml()), "job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	m, err := model.Compile(doc.Spec, endlessSchema)
	if err != nil {
		t.Fatal(err)
	}
	schema, err := model.EncodeSchema(endlessSchema)
	if err != nil {
		t.Fatal(err)
	}
	e := &endlessProducer{text: "x"}
	var blocks []engine.Inputs
	for n := range 1100 { // enough blocks for some ids to repeat
		first := n * endlessBlock
		for i := range endlessBlock {
			e.ids[(first+i)%endlessSlots]++
			e.rows++
		}
		var in engine.Inputs
		block := e.buildRowBlock(first)
		err := m.Plan.Sparse(m.Plan.NewWorkspace(), &in, block, nil)
		block.Release()
		if err != nil {
			t.Fatal(err)
		}
		blocks = append(blocks, in)
	}
	layout := snapshot.Layout{Tables: make([]snapshot.TableLayout, 1)}
	man := &snapshot.Manifest{Number: 1, Spec: *doc.Spec, Schema: schema, Examples: e.rows, Cut: tidemill.Cut{e.rows}, Layout: layout}
	read := func(change func(*countingJobWeights)) func(*countingJobWeights) error {
		return func(s *countingJobWeights) error {
			s.bias = float32(e.rows)
			for _, in := range blocks {
				for _, id := range in.IDs[:2*in.N] {
					s.counts[id]++
				}
			}
			change(s)
			return nil
		}
	}
	if err := e.verifyCounts(t.Context(), man, read(func(*countingJobWeights) {})); err != nil {
		t.Fatal(err)
	}
	id := blocks[0].IDs[0]
	for what, change := range map[string]func(*countingJobWeights){
		"a row less": func(s *countingJobWeights) { s.counts[id]--; s.bias-- }, "a row twice": func(s *countingJobWeights) { s.counts[id]++ },
		"an id too many": func(s *countingJobWeights) { s.counts[1]++ }, "one in the place of another": func(s *countingJobWeights) { s.counts[id]++; s.counts[blocks[1].IDs[0]]-- },
	} {
		if err := e.verifyCounts(t.Context(), man, read(change)); !errors.Is(err, tidemill.ErrCorrupt) {
			t.Errorf("%s: %v", what, err)
		}
	}
}
