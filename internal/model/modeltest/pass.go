// Package modeltest trains a model in one goroutine, without a stream, a parameter server or a trainer. It lets tests
// check learning behaviour in milliseconds.
package modeltest

import (
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/ps/optim"
)

// Pass trains a model in memory.
type Pass struct {
	Model *model.Model
	State engine.Learned // learned state other than parameters

	tables []map[uint64][]float32 // rows by table and id; a row holds the weights, then the optimizer's state
	dense  [][]float32
	states [][][]float32 // optimizer state, indexed by tensor and block
	// served holds the dense parameters that predictions use. They are the averaged weights if the job averages
	// weights, and otherwise the trained weights.
	served [][]float32
	rows   int64

	ws      *feature.Workspace
	in      engine.Inputs
	derived *engine.Inputs // inputs passed to the engine
	deriver engine.Deriver // the engine's stepper, if it derives ids from learned state; otherwise nil
	public  []byte
	look    []engine.Lookup
	scratch engine.Scratch
	params  engine.Params
	step    engine.Stepper
}

// New compiles the job in yaml for rows of a schema.
func New(tb testing.TB, yaml string, schema *arrow.Schema) *Pass {
	tb.Helper()
	p, err := Make(yaml, schema)
	if err != nil {
		tb.Fatal(err)
	}
	return p
}

// Make compiles the job in yaml for rows of a schema. Unlike New, it returns an error instead of failing a test.
func Make(yaml string, schema *arrow.Schema) (*Pass, error) {
	doc, err := spec.Parse([]byte(yaml), "job.yaml")
	if err != nil {
		return nil, err
	}
	return Of(doc, schema)
}

// Of returns a Pass that trains a job on rows of a schema. The job must already be parsed and completed.
func Of(doc *spec.Document, schema *arrow.Schema) (*Pass, error) {
	if err := doc.Check(schema); err != nil {
		return nil, err
	}
	m, err := model.Compile(doc.Spec, schema)
	if err != nil {
		return nil, err
	}
	p := &Pass{Model: m, State: m.NewLearned(), ws: m.Plan.NewWorkspace(), step: m.Engine.NewStepper()}
	p.deriver, _ = p.step.(engine.Deriver)
	for range m.Layout.Tables {
		p.tables = append(p.tables, map[uint64][]float32{})
	}
	p.params.Rows = make([][]float32, len(p.tables))
	for k, t := range m.Layout.Tensors {
		v := make([]float32, t.Len())
		m.Begin(k, 0, v)
		p.dense = append(p.dense, v)
		var blocks [][]float32
		for part := range slices.Chunk(v, tidemill.BlockSize) {
			s := make([]float32, m.TensorRule(k).StateLen(len(part)))
			m.TensorRule(k).Init(s, part)
			blocks = append(blocks, s)
		}
		p.states = append(p.states, blocks)
		if m.Layout.Tensors[k].Average {
			v = slices.Clone(v)
		}
		p.served = append(p.served, v)
	}
	p.params.Dense = p.dense
	return p, nil
}

// prepare fills in inputs and parameters for rows.
func (p *Pass) prepare(rows arrow.RecordBatch, labels bool) error {
	plan := p.Model.Plan
	state, _ := p.State.(*feature.State)
	if err := plan.Sparse(p.ws, &p.in, rows, state); err != nil {
		return err
	}
	if err := plan.Numeric(p.ws, &p.in, rows, state); err != nil {
		return err
	}
	if labels {
		if err := plan.Labels(&p.in, rows); err != nil {
			return err
		}
	}
	if p.derived = &p.in; p.deriver != nil {
		var err error
		if p.public, err = p.State.AppendPublic(p.public[:0]); err == nil {
			err = p.deriver.Use(p.public)
		}
		if err != nil {
			return err
		}
		p.derived = p.deriver.Derive(&p.in)
	}
	p.look = engine.Lookups(p.look, &p.scratch, p.derived, p.Model.Engine)
	for t, l := range p.look {
		p.params.Rows[t] = p.params.Rows[t][:0]
		for _, id := range l.Unique {
			p.params.Rows[t] = append(p.params.Rows[t], p.row(t, id)[:p.Model.Layout.Tables[t].Dim]...)
		}
	}
	return nil
}

// row returns a row of a table. A row that was never trained gets its initial values.
func (p *Pass) row(t int, id uint64) []float32 {
	if r, ok := p.tables[t][id]; ok {
		return r
	}
	l, rule := &p.Model.Layout.Tables[t], p.Model.Sparse[t]
	r := make([]float32, l.Dim+rule.StateLen(l.Dim))
	l.Init.Fill(r[:l.Dim], p.Model.Spec.Seed, tidemill.Hash(l.Name), id, 0)
	rule.Init(r[l.Dim:], r[:l.Dim])
	return r
}

// Learn trains once on rows, with the job's batch sizes. It returns the progressive predictions [rows × outputs], each
// made before the row's label was used, and the losses.
func (p *Pass) Learn(rows arrow.RecordBatch) (predictions, losses []float32, err error) {
	s := p.Model.Spec
	for at := int64(0); at < rows.NumRows(); {
		size, _ := s.Train.BatchesAt(p.rows)
		n := min(size, rows.NumRows()-at)
		part := rows.NewSlice(at, at+n)
		if err := p.learn(part, &predictions, &losses); err != nil {
			part.Release()
			return nil, nil, err
		}
		part.Release()
		at += n
	}
	return predictions, losses, nil
}

func (p *Pass) learn(rows arrow.RecordBatch, predictions, losses *[]float32) error {
	m := p.Model
	if err := p.prepare(rows, true); err != nil {
		return err
	}
	r := p.step.Step(p.derived, p.look, &p.params)
	*predictions, *losses = append(*predictions, r.Predictions...), append(*losses, r.Losses...)
	if p.deriver == nil {
		if m.Spec.Train.Reduction == tidemill.ReduceSum {
			engine.Scale(r, float32(p.in.N))
		}
		engine.ClipNorm(r, m.Spec.Optimizer.ClipNorm)
	}
	for t, l := range p.look {
		dim := m.Layout.Tables[t].Dim
		scale := optim.Scale(m.Sparse[t].Schedule, p.rows)
		for k, id := range l.Unique {
			row := p.row(t, id)
			m.Sparse[t].Apply(row[:dim], row[dim:], r.RowGrads[t][k*dim:(k+1)*dim], scale)
			p.tables[t][id] = row
		}
	}
	scale := optim.Scale(m.Dense.Schedule, p.rows)
	for k, v := range p.dense {
		for b, state := range p.states[k] {
			from, to := b*tidemill.BlockSize, min((b+1)*tidemill.BlockSize, len(v))
			m.TensorRule(k).Apply(v[from:to], state, r.DenseGrads[k][from:to], scale)
		}
	}
	for k, l := range m.Layout.Tensors {
		if l.Average {
			snapshot.CatchUp(p.served[k], p.dense[k], p.served[k], m.DecayAt(p.rows), uint64(p.in.N))
		}
	}
	p.rows += int64(p.in.N)
	if p.deriver != nil {
		return p.State.Merge(r.Delta)
	}
	delta, err := m.Plan.AppendDeltaOf(nil, p.ws, rows, &p.in)
	if err != nil {
		return err
	}
	return p.State.Merge(delta)
}

// Predict returns the predictions [rows × outputs] that a version of the model would make. It does not average the
// weights of tables.
func (p *Pass) Predict(rows arrow.RecordBatch) ([]float32, error) {
	if err := p.prepare(rows, false); err != nil {
		return nil, err
	}
	dst := make([]float32, p.in.N*p.Model.Engine.Outputs())
	p.step.Predict(dst, p.derived, p.look, &engine.Params{Rows: p.params.Rows, Dense: p.served})
	return dst, nil
}

// Inputs returns the labels of rows in the model's encoding.
func (p *Pass) Inputs(rows arrow.RecordBatch) []float32 {
	var in engine.Inputs
	if err := p.Model.Plan.Labels(&in, rows); err != nil {
		panic("modeltest: " + err.Error())
	}
	return in.Labels
}
