package detector

import (
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/rules/edition"
	"github.com/tidemill/tidemill/ps/optim"
)

// The tables of counts, in their order. A job without a key has the first two. With edition.Incidents, the tables ranges and
// rates follow.
const (
	cellTable    = iota // rows in each cell of a part
	viewTable           // rows in the first two, three and four cells of a view together
	keyTable            // rows of a key, and for each part those whose cell was new for the key
	keyCellTable        // rows of a key in each cell
)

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
	null     uint64 // the id of a missing value of a field
}

func (in *featureInput) isCategory() bool { return in.field >= 0 && in.Part == "" }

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
	ends   []int
	tables []tidemill.TableSpec
	// openings holds the result of reasonJSONPrefix for each term of the score.
	openings [][]byte

	// sequential is true with edition.Incidents. The other fields are set only then.
	sequential            bool
	rangeTable, rateTable int
	// sourceTerms holds the term of each source of bursts. Before edition.UsualPeaks, it is empty without an event time.
	sourceTerms []int

	// usualPeaks is true with edition.UsualPeaks. The other fields are set only then.
	usualPeaks    bool
	hasMetrics    bool     // see metrics.go
	messageInputs []int    // the features whose values are a row's message in an incident
	lineColumns   []string // the columns of a row's line in an incident
}

// Compile lays out the counts of a job. Each of its numbers must have steps.
func Compile(s *tidemill.Spec, shape engine.Shape, profile string) (*Model, error) {
	m := &Model{spec: s, profile: profile, numbers: shape.Width, sequential: edition.Incidents.In(s.Rules), usualPeaks: edition.UsualPeaks.In(s.Rules)}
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
	for _, f := range termFeatures(s) {
		m.openings = append(m.openings, reasonJSONPrefix(&f))
	}
	m.addTable("cells", len(m.parts), 0)
	m.addTable("views", len(m.views)/m.depth*(m.depth-1), 0)
	if m.hasKey() {
		m.addTable("keys", 1, len(m.parts))
		m.addTable("key_cells", len(m.parts), 0)
	}
	if m.sequential {
		m.addRangesAndRates()
	}
	if m.usualPeaks {
		m.hasMetrics = s.Time.Column != "" && m.numbers > 0 && len(m.sourceTerms) == 1
		m.chooseIncidentColumns()
	}
	return m, nil
}

// addTable appends a table in which an example has so many ids, and whose rows have so many values after their count.
func (m *Model) addTable(name string, ids, values int) (table int) {
	if len(m.ends) > 0 {
		ids += m.idsPerExample()
	}
	m.ends, m.tables = append(m.ends, ids), append(m.tables, tidemill.TableSpec{Name: name, Dim: engine.FadingHead + 1 + values})
	return len(m.tables) - 1
}

// addRangesAndRates appends the tables of edition.Incidents.
func (m *Model) addRangesAndRates() {
	samples := 0
	if m.numbers > 0 {
		samples = 1 + min(len(m.keys), 1)
	}
	m.rangeTable = m.addTable("ranges", samples, m.numbers*sampleLen)

	rates, rowLen := 0, rateRowLen
	if m.usualPeaks {
		rowLen = activityLen
	}
	if m.spec.Time.Column != "" || m.usualPeaks {
		onlyKey := m.usualPeaks && m.hasKey()
		m.sourceTerms = []int{m.rateTerm()}
		if m.hasKey() {
			m.sourceTerms = append(m.sourceTerms, m.keyTerm())
		}
		for j, in := range m.inputs {
			if in.isCategory() && !onlyKey {
				m.sourceTerms = append(m.sourceTerms, j)
			}
		}
		rates = 1 + len(m.sourceTerms)
	}
	m.rateTable = m.addTable("rates", rates, rowLen-engine.FadingHead-1)
}

// rateTerm and keyTerm return the indexes of the terms for a burst of all rows, and of a key. They follow the features' terms.
func (m *Model) rateTerm() int { return len(m.inputs) }
func (m *Model) keyTerm() int  { return len(m.inputs) + 1 }

func (m *Model) findsBursts() bool { return m.sequential && m.spec.Time.Column != "" }

// addFeature appends a feature and its parts.
func (m *Model) addFeature(in featureInput) {
	const day = 24 * time.Hour
	cycles := map[string]time.Duration{tidemill.PartHalfHour: day, tidemill.PartHour: day, tidemill.PartWeekday: 7 * day}
	if m.sequential {
		cycles[tidemill.PartWeek], cycles[tidemill.PartMonth] = 365*day, 365*day
	}
	if in.Column == m.spec.Time.Column || m.sequential && m.spec.Time.Column != "" {
		in.cycle = cycles[in.Part].Milliseconds()
	}
	if in.Part == tidemill.PartHalfHour {
		in.halfHour = map[uint64]int{}
		for n := range halfHours {
			in.halfHour[feature.TimePartID(in.Name, n)] = n
		}
	}
	in.first, in.null = len(m.parts), feature.NullID(in.Name)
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
func (m *Model) tableRowLen(table int) int { return m.tables[table].Dim }

// Tables implements engine.Model.
func (m *Model) Tables() []tidemill.TableSpec { return slices.Clone(m.tables) }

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
func (m *Model) TableRule(int) optim.Rule { return engine.DecayingCountRule{Replaces: m.sequential} }

// TensorRule implements engine.StatefulModel. The model has no tensors.
func (m *Model) TensorRule(int) optim.Rule { return engine.DecayingCountRule{} }

// ConvertRow implements engine.StatefulModel.
func (m *Model) ConvertRow(_ int, dst, src []float32) { copy(dst, src) }
