package predict

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"reflect"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/colname"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/source/rows"
	"github.com/tidemill/tidemill/internal/sparse"
	"github.com/tidemill/tidemill/internal/windowed"
)

// Model is a loaded version: immutable, safe for concurrent use.
type Model struct {
	version  tidemill.Version
	compiled *model.Model
	state    *feature.State
	learned  []byte // of an engine that learns; nil of others
	tables   []*table
	dense    [][]float32
	probes   snapshot.Probes
	bytes    int64           // without the layers in shared
	stream   map[string]bool // the columns of the topic
	names    colname.Set     // these, and the columns that the job computes
	shared   []*sparse.Table // the layers that came from a snapshot.Cache
	updates  []update        // the live updates, oldest first; each is one of the top layers of every table
	rootCut  tidemill.Cut    // the cut of the layers below the updates

	beside   *snapshot.Beside   // the memory of this version
	borrowed []*snapshot.Beside // the memory of other versions that the tables refer to; the first holds the lowest layer
	part     int                // rows that are computed together; see partWork
}

// partWork is how many products of a row's value and a dense weight are computed before others have their turn: some milliseconds.
const partWork = 1 << 28

// Load makes a Model of a version's files, which it keeps: nobody may change them afterwards.
// Files that do not fit each other wrap tidemill.ErrCorrupt; a spec that this build cannot
// run wraps tidemill.ErrInvalid.
func Load(f *snapshot.VersionFiles) (*Model, error) { return LoadIn(f, nil) }

// LoadIn is Load for a process that must not end with an engine: what is isolated computes where
// the isolator has it. The Model is to be closed. A nil isolator is Load.
func LoadIn(f *snapshot.VersionFiles, isolator engine.Isolator) (*Model, error) {
	return LoadOver(f, nil, isolator)
}

// Bears reports whether another version can be loaded over m: not where m's tables are in another process.
func (m *Model) Bears() bool { return len(m.tables) == len(m.compiled.Engine.Tables()) }

// LoadOver is LoadIn of files whose tables have only what differs from base, whose memory the Model shares unless much differs by now: base may be closed before
// it.
func LoadOver(f *snapshot.VersionFiles, base *Model, isolator engine.Isolator) (*Model, error) {
	m, err := load(f, base, isolator)
	if err != nil {
		if m != nil {
			m.Close()
		}
		return nil, fmt.Errorf("load version %d of model %s: %w", f.Version.Number, f.Version.Model, err)
	}
	return m, nil
}

// The rows on top of a table's lowest layer are merged into it once they exceed both one in thick of its rows, and few.
const (
	thick = 4
	few   = 1 << 10
)

// bears reports whether more rows can lie on top of all tables.
func (m *Model) bears(more []snapshot.Frozen) bool {
	for i, t := range m.tables[:min(len(m.tables), len(more))] {
		rows, layers := len(more[i].IDs), t.rows.Layers()
		for _, l := range layers[1:] {
			rows += len(l.Top().IDs)
		}
		if rows > max(len(layers[0].Top().IDs)/thick, few) {
			return false
		}
	}
	return true
}

// borrow keeps the memory of other versions from being reused until m is closed.
func (m *Model) borrow(memory ...*snapshot.Beside) {
	for _, b := range memory {
		b.Share()
	}
	m.borrowed = append(m.borrowed, memory...)
}

// load returns the Model also with an error, once there is something to close.
func load(f *snapshot.VersionFiles, base *Model, isolator engine.Isolator) (*Model, error) {
	schema, err := model.DecodeSchema(f.SchemaIPC)
	if err != nil {
		return nil, err
	}
	spec := f.Spec
	m := &Model{stream: map[string]bool{}}
	for _, f := range schema.Fields() {
		m.stream[f.Name] = true
	}
	names := colname.Of(schema)
	for i := range spec.Columns {
		names = append(names, spec.Columns[i].Name)
	}
	m.names = colname.NewSet(names...)
	if m.compiled, err = model.CompileFor(&spec, schema, engine.Options{Graph: f.Graph, Isolator: isolator}); err != nil {
		return nil, err
	}
	if base != nil && base.version.SpecHash != f.Version.SpecHash {
		return m, fmt.Errorf("%w: it lies over version %d, which has another spec", tidemill.ErrCorrupt, base.version.Number)
	}
	if err := m.fill(f); err != nil {
		return m, err
	}
	return m, m.fillTables(f, base)
}

// shards returns the number of the job's shards.
func (m *Model) shards() int {
	if n := m.compiled.Spec.Shards; n > 0 {
		return n
	}
	return tidemill.DefaultShards
}

// fillTables gives the model the tables in f, on top of those of base unless it is nil.
func (m *Model) fillTables(f *snapshot.VersionFiles, base *Model) error {
	m.rootCut = f.Version.Cut
	over := base != nil && base.bears(f.Tables)
	if over {
		m.borrow(append(slices.Clone(base.borrowed), base.beside)[0])
	}
	for i := range f.Tables {
		var below *sparse.Table
		if base != nil {
			below = base.tables[i].rows
		}
		t, err := newTable(&f.Tables[i], below, m.compiled.Spec.Seed, f.Beside)
		if err != nil {
			return err
		}
		merge := len(below.Layers()) + 1
		if over {
			merge--
		}
		if merge > 1 {
			if t.rows, err = t.rows.Collapse(merge, f.Beside); err != nil {
				return err
			}
		}
		t.markFull(m.shards(), nil, f.Beside)
		m.tables = append(m.tables, t)
		if f.Tables[i].Stack != nil {
			m.shared = append(m.shared, t.rows.Layers()...)
		} else {
			m.bytes += t.rows.TopBytes()
		}
	}
	return nil
}

// fill gives a compiled model the state in f, except for the rows of its tables.
func (m *Model) fill(f *snapshot.VersionFiles) (err error) {
	m.version, m.probes, m.beside = f.Version, f.Probes, f.Beside
	plan := m.compiled.Plan
	if _, ok := m.compiled.Engine.(engine.Learner); ok {
		m.learned = f.Transforms
		if err := m.compiled.Engine.NewStepper().(engine.Deriver).Use(f.Transforms); err != nil {
			return fmt.Errorf("what it learned: %w", err)
		}
	} else if len(f.Transforms) > 0 || plan.Learns() {
		if m.state, err = plan.LoadState(f.Transforms); err != nil {
			return fmt.Errorf("transforms: %w", err)
		}
	}
	want := m.compiled.Engine
	if len(f.Tables) != len(want.Tables()) || len(f.Tensors) != len(want.Tensors()) {
		return fmt.Errorf("%w: %d tables and %d tensors, its spec has %d and %d",
			tidemill.ErrCorrupt, len(f.Tables), len(f.Tensors), len(want.Tables()), len(want.Tensors()))
	}
	for i, s := range want.Tables() {
		t := &f.Tables[i]
		if t.Name != s.Name || t.Dim != s.Dim || t.Init != s.Init {
			return fmt.Errorf("%w: table %d is %q of dimension %d, its spec has %q of dimension %d", tidemill.ErrCorrupt, i, t.Name, t.Dim, s.Name, s.Dim)
		}
	}
	for i, s := range want.Tensors() {
		t := &f.Tensors[i]
		if t.Name != s.Name || !reflect.DeepEqual(t.Shape, s.Shape) || len(t.Values) != s.Len() {
			return fmt.Errorf("%w: tensor %d is %q %v with %d values, its spec has %q %v", tidemill.ErrCorrupt, i, t.Name, t.Shape, len(t.Values), s.Name, s.Shape)
		}
		m.dense = append(m.dense, t.Values)
		m.bytes += int64(4 * len(t.Values))
	}
	if s, ok := want.(*engine.Starting); ok {
		var in engine.Inputs
		plan.Start(&in, m.state)
		m.dense = s.Add(m.dense, &in.Start)
	}
	weights := 0
	for _, v := range m.dense {
		weights += len(v)
	}
	m.part = max(64, partWork/max(1, weights)&^63)
	m.bytes += int64(len(f.Transforms) + len(f.Probes.Rows) + 4*len(f.Probes.Expected))
	return nil
}

// Close gives back what the Model's engine holds outside this process, if it does, and memory that the next version can have; nothing may be
// predicted after it.
func (m *Model) Close() {
	m.compiled.Close()
	m.beside.Free()
	for _, b := range m.borrowed {
		b.Free()
	}
	m.beside, m.borrowed = nil, nil
}

// Version says which version this is.
func (m *Model) Version() tidemill.Version { return m.version }

// Spec is the job's spec. It must not be changed.
func (m *Model) Spec() *tidemill.Spec { return m.compiled.Spec }

// Columns returns the columns that a prediction needs.
func (m *Model) Columns() []feature.Column { return m.compiled.Plan.Columns() }

// Memory makes the columns that remember; nil: the model has none.
func (m *Model) Memory() *windowed.Plan { return m.compiled.Memory }

// Features makes inputs of rows that have all columns.
func (m *Model) Features() *feature.Plan { return m.compiled.Plan }

// InStream reports whether the stream that the model was trained on has a column, used or not.
func (m *Model) InStream(column string) bool { return m.stream[column] }

// Names returns the names of the columns of that stream, and of those that the job computes.
func (m *Model) Names() colname.Set { return m.names }

// Outputs is the number of predictions per row: 1, or the number of classes.
func (m *Model) Outputs() int { return m.compiled.Engine.Outputs() }

// Bytes estimates the memory that the model needs beside an earlier version of its job.
func (m *Model) Bytes() int64 {
	n := m.bytes
	for _, t := range m.tables {
		if slices.Contains(m.shared, t.rows) {
			n += t.rows.TopBytes()
		}
	}
	return n
}

// Footprint returns the memory that the model has to itself, in bytes, and the layers that it may share with other versions.
func (m *Model) Footprint() (own int64, shared []*sparse.Table) { return m.bytes, m.shared }

// Tables returns the rows of the model's tables.
func (m *Model) Tables() []*sparse.Table {
	all := make([]*sparse.Table, len(m.tables))
	for i, t := range m.tables {
		all[i] = t.rows
	}
	return all
}

// Finite returns an error that names a value of the model that is not finite, or nil.
func (m *Model) Finite() error {
	for _, t := range m.tables {
		if id, found := t.rows.NonFinite(m.beside); found {
			return fmt.Errorf("table %s: the weights of id %d are not finite", t.spec.Name, id)
		}
	}
	for i, v := range m.dense {
		if at := m.firstNonFinite(v); at >= 0 {
			return fmt.Errorf("tensor %s: value %d is not finite", m.compiled.Engine.Tensors()[i].Name, at)
		}
	}
	return nil
}

func (m *Model) firstNonFinite(v []float32) int {
	const somewhat = 1 << 16 // values between two rests
	for from := 0; from < len(v); from += somewhat {
		for i, x := range v[from:min(from+somewhat, len(v))] {
			if x-x != 0 { // NaN or Inf
				return from + i
			}
		}
		m.beside.Rest()
	}
	return -1
}

// Warm answers the probe rows once, whole and row by row, so that the first request meets warm
// memory. Without probes it does nothing.
func (m *Model) Warm() error {
	rows, err := DecodeRows(m.probes.Rows)
	if err != nil || rows == nil {
		return err
	}
	defer rows.Release()
	s := m.NewScorer()
	var dst []float32
	if dst, err = s.Predict(dst, rows); err != nil {
		return err
	}
	for i := range rows.NumRows() {
		one := rows.NewSlice(i, i+1)
		dst, err = s.Predict(dst[:0], one)
		one.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

// Parity answers the probe rows and compares with what was expected of them: the number of
// predictions compared and the largest difference, relative to max(1, |expected|); NaN if a
// prediction is not finite. Without probes it compares nothing.
func (m *Model) Parity() (rows int, diff float64, err error) {
	batch, err := DecodeRows(m.probes.Rows)
	if err != nil || batch == nil {
		return 0, 0, err
	}
	defer batch.Release()
	got, err := m.NewScorer().Predict(nil, batch)
	if err != nil {
		return 0, 0, err
	}
	if len(got) != len(m.probes.Expected) {
		return 0, 0, fmt.Errorf("%w: %d probe predictions for %d expected ones", tidemill.ErrCorrupt, len(got), len(m.probes.Expected))
	}
	return int(batch.NumRows()), Distance(got, m.probes.Expected), nil
}

// Probe returns the rows that the version was tried with when it was made, nil where none were kept. The caller releases them.
func (m *Model) Probe() (arrow.RecordBatch, error) { return DecodeRows(m.probes.Rows) }

// Tolerance is how far answers of two processors' instruction levels may lie apart, as Distance says it. Where factors are
// rounded to bfloat16, the last bit of one decides about a step of 1/256.
func Tolerance(s *tidemill.Spec) float64 {
	if s.Architecture.Precision == tidemill.BFloat16 {
		return 1e-3
	}
	return 1e-5
}

// Distance returns the largest difference between as many predictions, relative to max(1, |want|); NaN if one is
// not finite.
func Distance(got, want []float32) (most float64) {
	for i, want := range want {
		d := math.Abs(float64(got[i])-float64(want)) / max(1, math.Abs(float64(want)))
		if math.IsNaN(d) || math.IsInf(d, 0) {
			return math.NaN()
		}
		most = max(most, d)
	}
	return most
}

// EncodeRows writes a batch as an Arrow IPC stream, the form of a version's probe rows.
func EncodeRows(batch arrow.RecordBatch) ([]byte, error) {
	var b bytes.Buffer
	w := ipc.NewWriter(&b, ipc.WithSchema(batch.Schema()))
	if err := w.Write(batch); err != nil {
		return nil, fmt.Errorf("encode rows: %w", err)
	}
	if err := w.Close(); err != nil {
		return nil, fmt.Errorf("encode rows: %w", err)
	}
	return b.Bytes(), nil
}

// DecodeRows reads what EncodeRows wrote: nil where there is none. The caller releases it.
// Bytes that are no such stream wrap tidemill.ErrCorrupt.
func DecodeRows(data []byte) (arrow.RecordBatch, error) {
	if len(data) == 0 {
		return nil, nil
	}
	schema, err := rows.DecodeSchema(data)
	if err != nil {
		return nil, fmt.Errorf("decode rows: %w", err)
	}
	// Behind the schema message come one record batch and the mark of the stream's end.
	batch := data[8+binary.LittleEndian.Uint32(data[4:]):]
	batch = bytes.TrimSuffix(batch, []byte{0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0})
	if len(batch) == 0 {
		return nil, nil
	}
	d := rows.NewDecoder(schema, nil)
	defer d.Release()
	rec, err := d.Decode(batch)
	if err != nil {
		return nil, fmt.Errorf("decode rows: %w", err)
	}
	return rec, nil
}
