// Package model compiles a spec and a schema into the parts of a model that every role needs: the feature transforms,
// the computation and the parameter layout. All roles compile the same spec to the same layout.
package model

import (
	"bytes"
	"fmt"
	"io"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/graphfile"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/ps/optim"
)

// Model is a compiled spec: immutable, safe for concurrent use.
type Model struct {
	Spec   *tidemill.Spec
	Schema *arrow.Schema // schema of the topic
	// Memory computes the windowed aggregates, which are added to rows before Plan transforms them. It is nil if the
	// spec has none.
	Memory *windowed.Plan
	Plan   *feature.Plan
	Engine engine.Model
	Layout snapshot.Layout
	// Sparse holds the optimizer of each table. Dense is the optimizer that all tensors share.
	Sparse []Optimizer
	Dense  Optimizer

	spare func() (engine.Model, error)
}

// Spare returns a CPU model with the same parameters, as a fallback if the device of Engine fails. It returns nil if
// the job requires its device, or is pinned to a numeric profile.
func (m *Model) Spare() (engine.Model, error) {
	if m.spare == nil {
		return nil, nil
	}
	return m.spare()
}

// Learns reports whether the model has learned state besides its parameters, such as feature statistics. If so, one
// shard of the job (the home shard) keeps that state as an engine.Learned, and the transformation of rows depends on
// it.
func (m *Model) Learns() bool { return m.statefulEngine() != nil || m.Plan.Learns() }

// Solves reports whether the model's learned state belongs to its engine, rather than to its feature transforms.
func (m *Model) Solves() bool { return m.statefulEngine() != nil }

// statefulEngine returns the engine as an engine.StatefulModel, or nil if it is not one.
func (m *Model) statefulEngine() engine.StatefulModel {
	l, _ := m.Engine.(engine.StatefulModel)
	return l
}

// NewLearned returns the initial learned state. The state is empty if the model learns only parameters.
func (m *Model) NewLearned() engine.Learned {
	if l := m.statefulEngine(); l != nil {
		return l.NewLearned()
	}
	return m.Plan.NewState()
}

// LoadLearned decodes the output of Learned.AppendBinary, or returns an error that wraps tidemill.ErrCorrupt.
func (m *Model) LoadLearned(data []byte) (engine.Learned, error) {
	if l := m.statefulEngine(); l != nil {
		return l.LoadLearned(data)
	}
	return m.Plan.LoadState(data)
}

// Compile compiles spec for rows of schema. It returns an ErrInvalid error if the spec does not fit the schema, or uses
// settings that its engine does not support.
func Compile(spec *tidemill.Spec, schema *arrow.Schema) (*Model, error) {
	return CompileWithOptions(spec, schema, engine.Options{})
}

// CompileWithOptions is like Compile, but takes options such as the numeric profile and the number of threads. It rejects a
// profile that this process does not offer with tidemill.ErrInvalid.
func CompileWithOptions(spec *tidemill.Spec, schema *arrow.Schema, o engine.Options) (*Model, error) {
	isolated := o.Isolator != nil && NeedsChildProcess(spec)
	driver := engine.Driver{}
	plain := o
	gpu, onGPU := gpuDriverFor(spec, &o)
	if !isolated { // an isolated engine's library is not loaded in this process
		var err error
		if driver, err = Driver(spec); err != nil {
			return nil, err
		}
	}
	plan, memory, err := CompileFeaturesAndWindows(spec, schema)
	if err != nil {
		return nil, err
	}
	if plan.NeedsTokenizer() {
		tokenizer, err := graphfile.ReadTokenizer(o.Graph, spec.Architecture.File)
		if err != nil {
			return nil, err
		}
		plan.UseTokenizer(tokenizer)
	}
	compile := driver.Compile
	if isolated {
		compile = o.Isolator.Compile
	}
	start := func(compile func(*tidemill.Spec, engine.Shape, engine.Options) (engine.Model, error), o engine.Options) (engine.Model, error) {
		eng, err := compile(spec, plan.Shape(), o)
		if err == nil && plan.Starts() {
			eng = engine.NewBaselineStartModel(eng, spec)
		}
		return eng, err
	}
	m := &Model{Spec: spec, Schema: schema, Memory: memory, Plan: plan}
	if onGPU {
		m.Engine, err = start(gpu.Compile, o)
		if _, must := engine.GPUs(spec); !must && o.Profile == "" {
			m.spare = func() (engine.Model, error) { return start(compile, plain) }
		}
	} else {
		m.Engine, err = start(compile, o)
	}
	if err != nil {
		return nil, err
	}
	if err := m.chooseUpdateRules(); err != nil {
		m.Close()
		return nil, err
	}
	return m, nil
}

// CompileFeaturesAndWindows compiles the feature transforms of a spec, and the windowed aggregates that are added to rows before those
// transforms. The second plan is nil if the spec uses only the topic's own columns.
func CompileFeaturesAndWindows(spec *tidemill.Spec, schema *arrow.Schema) (*feature.Plan, *windowed.Plan, error) {
	var memory *windowed.Plan
	if windowed.KeepsStatePerKey(spec) && schema != nil {
		m, err := windowed.Compile(spec, schema, nil)
		if err != nil {
			return nil, nil, err
		}
		schema = m.Schema()
		if len(m.Made()) > 0 {
			memory = m
		}
	}
	plan, err := feature.Compile(spec, schema)
	return plan, memory, err
}

// Close releases the resources of an isolated engine.
func (m *Model) Close() {
	if c, ok := m.Engine.(io.Closer); ok {
		_ = c.Close()
	}
}

// chooseUpdateRules sets the update rules of tables and tensors, and the parameter layout that these rules require.
func (m *Model) chooseUpdateRules() (err error) {
	spec, eng := m.Spec, m.Engine
	learner := m.statefulEngine()
	if learner == nil {
		if m.Dense, err = newOptimizer("optimizer.dense", spec.Optimizer.Dense); err != nil {
			return err
		}
	} else {
		m.Dense.Rule = learner.TensorRule(0)
		if m.Plan.Learns() {
			return tidemill.Invalid("architecture %s scales and buckets columns by itself", "remove standardize, quantiles and learn_rows from the features", spec.Architecture.Kind)
		}
	}
	average := spec.Optimizer.Average != nil
	rows := average && !spec.Optimizer.Average.Dense
	named, chosen := 0, 0
	for i, t := range eng.Tables() {
		choice, path := spec.Optimizer.Sparse, "optimizer.sparse"
		if own, ok := spec.Optimizer.Tables[t.Name]; ok {
			choice, path = own, "optimizer.tables."+t.Name
			named++
		}
		var rule Optimizer
		if learner != nil {
			rule.Rule = learner.TableRule(i)
		} else if rule, err = newOptimizer(path, choice); err != nil {
			return err
		}
		t.MaxRows = spec.Train.MaxRows
		if choice, ok := spec.Tables[t.Name]; ok {
			t.TableChoice = choice
			chosen++
		}
		m.Sparse = append(m.Sparse, rule)
		m.Layout.Tables = append(m.Layout.Tables, snapshot.TableLayout{TableSpec: t, State: rule.StateLen(t.Dim), Average: rows, Uses: t.Expire.Every > 0})
	}
	if named < len(spec.Optimizer.Tables) {
		return tidemill.Invalid("optimizer.tables names a table that the model does not have", "correct the table's name, or remove the entry")
	}
	if chosen < len(spec.Tables) {
		return tidemill.Invalid("tables names a table that the model does not have", "correct the table's name, or remove the entry")
	}
	if m.Memory != nil {
		for _, t := range m.Memory.Tables() {
			rule := Optimizer{Rule: optim.Latest{}}
			m.Sparse = append(m.Sparse, rule)
			m.Layout.Tables = append(m.Layout.Tables, snapshot.TableLayout{
				TableSpec: tidemill.TableSpec{Name: t.Name, Dim: t.Dim, MaxRows: spec.Train.MaxRows}, State: rule.StateLen(t.Dim), Lasts: t.Lasts,
			})
		}
	}
	for _, t := range eng.Tensors() {
		l := snapshot.TensorLayout{TensorSpec: t, Average: average}
		if learner == nil && !spec.Former.WholeTensorBlocks { // an engine's own rules may treat a block as a whole
			l.BlockSize = snapshot.SpreadingBlockSize(t.Len())
		}
		m.Layout.Tensors = append(m.Layout.Tensors, l)
	}
	return m.Layout.Validate()
}

// Decay returns the decay of the weight averages, or 0 if weights are not averaged.
func (m *Model) Decay() float64 {
	if m.Spec.Optimizer.Average == nil {
		return 0
	}
	return m.Spec.Optimizer.Average.Decay
}

// DecayAt returns the decay of the weight averages for one update of the dense parameters. The argument is the number
// of examples trained before that update.
func (m *Model) DecayAt(before int64) float64 {
	if m.Spec.Optimizer.Average == nil {
		return 0
	}
	return m.Spec.Optimizer.Average.DecayAt(before)
}

// EncodeSchema returns schema as an Arrow IPC stream without batches.
func EncodeSchema(schema *arrow.Schema) ([]byte, error) {
	var b bytes.Buffer
	w := ipc.NewWriter(&b, ipc.WithSchema(schema))
	if err := w.Close(); err != nil {
		return nil, fmt.Errorf("encode schema: %w", err)
	}
	return b.Bytes(), nil
}

// DecodeSchema decodes the output of EncodeSchema, or returns ErrCorrupt.
func DecodeSchema(data []byte) (*arrow.Schema, error) { return rows.DecodeSchema(data) }
