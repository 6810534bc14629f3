package detector

import (
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/ps/optim"
)

// The tables, in their order. A job without a key has the first two.
const (
	cellTable    = iota // rows in each cell of a part
	viewTable           // rows in the first two, three and four cells of a view together
	keyTable            // rows of a key, and for each part those whose cell was new for the key
	keyCellTable        // rows of a key in each cell
)

// TableNames returns the names of the tables of a job with or without a key.
func TableNames(keyed bool) []string {
	if keyed {
		return []string{"cells", "views", "keys", "key_cells"}
	}
	return []string{"cells", "views"}
}

const (
	halfHours = 48
	// categoryPrior is the probability that a new value of a category is a certain one.
	categoryPrior = 1.0 / 32
	minViews      = 32
	maxDepth      = 4  // number of features in a view
	viewBits      = 22 // the cells of views share 2^viewBits ids
)

// grids holds the width and the shift, in steps, of the four ways in which a number is divided into cells.
var grids = [...]struct{ width, shift int }{{3, 0}, {4, 2}, {6, 1}, {8, 4}}

// featureInput is one feature of the job.
type featureInput struct {
	tidemill.FeatureSpec
	number   int            // index among the dense numbers; -1 for a field
	field    int            // index among the fields; -1 for a number
	halfHour map[uint64]int // the half hour of each id; nil for other features
	cycle    int64          // for a part of the event time, the milliseconds after which it repeats; otherwise 0
	first    int            // index of its first part
	parts    int
	opening  []byte // the result of reasonJSONPrefix
}

// featureGrid is a category, or a number on one grid.
type featureGrid struct {
	input        int
	width, shift int
	prior        float64 // probability that a new value falls into a certain cell
	salt         uint64
}

// Model is a compiled job without a label. It implements engine.StatefulModel.
type Model struct {
	spec    *tidemill.Spec
	profile string
	inputs  []featureInput
	parts   []featureGrid
	numbers int
	keys    []int // fields of the key
	noKey   []uint64
	depth   int
	views   []int // the parts of all views, [views × depth]
	// ends holds the end of each table's ids among the ids of a row.
	ends []int
}

// Compile lays out the counts of a job. Each of its numbers must have steps.
func Compile(s *tidemill.Spec, shape engine.Shape, profile string) (*Model, error) {
	m := &Model{spec: s, profile: profile, numbers: shape.Width}
	for _, f := range s.Features {
		feature.SetDefaults(&f)
		in := featureInput{FeatureSpec: f, number: slices.Index(shape.DenseNames, f.Name), field: slices.Index(shape.FieldNames, f.Name)}
		if in.number >= 0 && f.Steps == nil {
			return nil, tidemill.Invalid("the number %q has no steps", "submit the job, which chooses them from the topic's rows", f.Name)
		}
		m.addFeature(in)
	}
	for f := shape.Fields - len(s.Anomalies.By); f < shape.Fields; f++ {
		m.keys = append(m.keys, f)
		m.noKey = append(m.noKey, feature.NullID(shape.FieldNames[f]))
	}
	m.chooseFeatureSubsets(s.Seed)
	m.ends = []int{len(m.parts), len(m.parts) + len(m.views)/m.depth*(m.depth-1)}
	if m.hasKey() {
		m.ends = append(m.ends, m.ends[viewTable]+1, m.ends[viewTable]+1+len(m.parts))
	}
	return m, nil
}

// addFeature appends a feature and its parts.
func (m *Model) addFeature(in featureInput) {
	const day = 24 * time.Hour
	if in.Column == m.spec.Time.Column {
		cycles := map[string]time.Duration{tidemill.PartHalfHour: day, tidemill.PartHour: day, tidemill.PartWeekday: 7 * day}
		in.cycle = cycles[in.Part].Milliseconds()
	}
	if in.Part == tidemill.PartHalfHour {
		in.halfHour = map[uint64]int{}
		for n := range halfHours {
			in.halfHour[feature.TimePartID(in.Name, n)] = n
		}
	}
	in.first, in.opening = len(m.parts), reasonJSONPrefix(&in.FeatureSpec)
	if in.number >= 0 || in.halfHour != nil {
		for _, g := range grids {
			m.parts = append(m.parts, featureGrid{width: g.width, shift: g.shift, prior: float64(g.width) / feature.Steps})
		}
	} else {
		m.parts = append(m.parts, featureGrid{prior: categoryPrior})
	}
	in.parts = len(m.parts) - in.first
	for p := in.first; p < len(m.parts); p++ {
		m.parts[p].input, m.parts[p].salt = len(m.inputs), tidemill.Mix(uint64(p+1))
	}
	m.inputs = append(m.inputs, in)
}

// chooseFeatureSubsets chooses the views. Features are dealt from a shuffled deck, so that all are used equally often.
func (m *Model) chooseFeatureSubsets(seed uint64) {
	draws := tidemill.Mix(seed)
	draw := func(n int) int {
		draws++
		return int(tidemill.Mix(draws) % uint64(n))
	}
	d := len(m.inputs)
	m.depth = min(maxDepth, d)
	var deck []int
	for range max(minViews, (d+1)/2) {
		var view []int
		for len(view) < m.depth {
			at := slices.IndexFunc(deck, func(j int) bool { return !slices.Contains(view, j) })
			if at >= 0 {
				view = append(view, deck[at])
				deck = slices.Delete(deck, at, at+1)
				continue
			}
			from := len(deck)
			for j := range d {
				deck = append(deck, j)
				other := from + draw(j+1)
				deck[from+j], deck[other] = deck[other], deck[from+j]
			}
		}
		for _, j := range view {
			m.views = append(m.views, m.inputs[j].first+draw(m.inputs[j].parts))
		}
	}
}

func (m *Model) hasKey() bool { return len(m.keys) > 0 }

// idsPerExample returns the number of ids of one example.
func (m *Model) idsPerExample() int { return m.ends[len(m.ends)-1] }

// tableRowLen returns the length of a table's rows.
func (m *Model) tableRowLen(table int) int {
	if table == keyTable {
		return engine.FadingHead + 1 + len(m.parts)
	}
	return engine.FadingHead + 1
}

// Tables implements engine.Model.
func (m *Model) Tables() (all []tidemill.TableSpec) {
	for t, name := range TableNames(m.hasKey()) {
		all = append(all, tidemill.TableSpec{Name: name, Dim: m.tableRowLen(t)})
	}
	return all
}

// Tensors implements engine.Model.
func (m *Model) Tensors() []tidemill.TensorSpec { return nil }

// UsesField implements engine.Model. The derived inputs have one field for each table.
func (m *Model) UsesField(table, field int) bool { return table == field }

// Outputs implements engine.Model.
func (m *Model) Outputs() int { return 1 }

// Profile implements engine.Model.
func (m *Model) Profile() string { return m.profile }

// NewStepper implements engine.Model.
func (m *Model) NewStepper() engine.Stepper { return newStepper(m) }

// NewLearned implements engine.StatefulModel.
func (m *Model) NewLearned() engine.Learned { return newState(m) }

// LoadLearned implements engine.StatefulModel.
func (m *Model) LoadLearned(data []byte) (engine.Learned, error) {
	s := newState(m)
	return s, s.decode(data)
}

// TableRule implements engine.StatefulModel.
func (m *Model) TableRule(int) optim.Rule { return engine.DecayingCountRule{} }

// TensorRule implements engine.StatefulModel. The model has no tensors.
func (m *Model) TensorRule(int) optim.Rule { return engine.DecayingCountRule{} }

// ConvertRow implements engine.StatefulModel.
func (m *Model) ConvertRow(_ int, dst, src []float32) { copy(dst, src) }
