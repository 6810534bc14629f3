package mixture

import (
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/ps/optim"
)

// The indexes of the model's tables, which hold each item's popularity counts, co-occurrence counts and name. The sparse input field with
// the same index lists the ids to read from a table.
const (
	itemTable = iota
	listTable
	nameTable
	tableCount
)

// Model is the model of a recommendation job. It holds the settings that follow from the job's spec, and does not change after Compile. The
// learned values are in the tables and in the state. Model implements engine.StatefulModel.
type Model struct {
	spec            *tidemill.Spec
	numericProfile  string
	maxHistoryLen   int           // number of a history's newest events that are used
	nameTableRowLen int           // number of float32 values in a row of the table that stores the items' names
	historyWindow   time.Duration // how far a history reaches back; 0 if the job sets no limit
	// historyOmitsSameTimeEvents is true if events with the same timestamp, such as the items of one shopping basket, are left out of each
	// other's histories. It is false with tidemill.Former.BasketsInHistory.
	historyOmitsSameTimeEvents bool
}

// Compile returns the model for a recommendation job's spec. profile is the numeric profile, a string that names everything that affects
// the exact bits of a result, such as GOARCH and the Go version.
func Compile(s *tidemill.Spec, profile string) *Model {
	m := &Model{
		spec: s, numericProfile: profile, maxHistoryLen: windowed.MaxRecent,
		nameTableRowLen: nameRowLen(task.MaxItemBytes(s)), historyOmitsSameTimeEvents: !s.Former.BasketsInHistory,
	}
	if h := task.History(s); h != nil && h.N > 0 {
		m.maxHistoryLen, m.historyWindow = h.N, h.Within
	}
	return m
}

// Tables implements engine.Model.
func (m *Model) Tables() []tidemill.TableSpec {
	return []tidemill.TableSpec{{Name: "items", Dim: itemRowLen}, {Name: "lists", Dim: listRowLen}, {Name: "names", Dim: m.nameTableRowLen}}
}

// Tensors implements engine.Model.
func (m *Model) Tensors() []tidemill.TensorSpec { return nil }

// UsesField implements engine.Model.
func (m *Model) UsesField(table, field int) bool { return table == field }

// Outputs implements engine.Model.
func (m *Model) Outputs() int { return 1 }

// Profile implements engine.Model.
func (m *Model) Profile() string { return m.numericProfile }

// NewStepper implements engine.Model.
func (m *Model) NewStepper() engine.Stepper { return &Stepper{model: m, state: newState()} }

// NewLearned implements engine.StatefulModel.
func (m *Model) NewLearned() engine.Learned { return newState() }

// LoadLearned implements engine.StatefulModel.
func (m *Model) LoadLearned(data []byte) (engine.Learned, error) {
	s := newState()
	return s, s.decode(data, true)
}

// TableRule implements engine.StatefulModel.
func (m *Model) TableRule(int) optim.Rule { return engine.DecayingCountRule{Replaces: true} }

// TensorRule implements engine.StatefulModel. The model has no tensors.
func (m *Model) TensorRule(int) optim.Rule { return engine.DecayingCountRule{} }

// ConvertRow implements engine.StatefulModel.
func (m *Model) ConvertRow(_ int, dst, src []float32) { copy(dst, src) }
