package serving

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/colname"
)

// OutputName is the name of the one output.
const OutputName = "prediction"

// Description is what a version takes and gives.
type Description struct {
	Model    string
	Version  int64   // the one described; 0: a constant
	Versions []int64 // all that answer, ascending
	Held     bool    // the request asked to hold the version
	Kind     string  // of its architecture
	Created  time.Time
	// Watermark: the version has seen every event up to this time; zero: not known.
	Watermark time.Time
	Inputs    []Field
	// Optional are columns that a request may bring, and that are filled in otherwise.
	Optional []Field
	Output   Field
	// Made are columns that the version makes of a row: a request may ask to see them.
	Made    []Field
	MaxRows int // of a request
	// Classes are the labels of a classifier in the order of its outputs; of a binary one, whose one output is the
	// probability of the second, both. Nil: the model predicts a number.
	Classes []string

	names colname.Set // of the topic's and the job's columns
}

// Column returns the column that a name in a request means: "Amount" is the column amount. It returns an unknown name unchanged.
func (d *Description) Column(name string) string {
	column, _ := d.names.Find(name)
	return column
}

// Takes returns the columns that a request may bring: Inputs, then Optional.
func (d *Description) Takes() []Field { return slices.Concat(d.Inputs, d.Optional) }

// Listed returns the columns that metadata list as inputs.
func (d *Description) Listed() []Field {
	all := slices.Clone(d.Inputs)
	for _, f := range d.Optional {
		if f.Listed {
			all = append(all, f)
		}
	}
	return all
}

// Field is a tensor of a Description. -1 in its shape is any size.
type Field struct {
	Name, Datatype string
	Shape          []int64
	// Listed: metadata have an Optional one among the inputs too. Clients that know no optional inputs go on sending it.
	Listed bool
	Unit   string // of a time that is sent as a number: s, ms, us, ns or days since the beginning of 1970 in UTC; else ""
}

// Describe describes one version of a model.
func (s *Server) Describe(ctx context.Context, model, version string) (*Description, error) {
	return s.describe(ctx, Describe, model, version)
}

// Consult is Describe for those who may predict too: they learn what a request needs.
func (s *Server) Consult(ctx context.Context, model, version string) (*Description, error) {
	return s.describe(ctx, Consult, model, version)
}

func (s *Server) describe(ctx context.Context, verb Verb, model, version string) (*Description, error) {
	m, err := s.namedFor(ctx, verb, model, version)
	if err != nil {
		return nil, err
	}
	v, err := s.acquire(ctx, m, version)
	if err != nil {
		return nil, err
	}
	defer v.release()
	d := &Description{Model: m.name, Version: v.number, Versions: m.versions(), Kind: v.model.Spec().Architecture.Kind, MaxRows: v.rows, Classes: v.classes, Made: v.made, names: v.model.Names()}
	d.Created, d.Watermark = v.fresh()
	d.Held = strings.HasPrefix(version, holdPrefix)
	for _, c := range v.columns {
		f := Field{Name: c.name, Datatype: c.datatype, Shape: c.shape(), Unit: c.unit(), Listed: c.role == roleNow}
		if c.role.optional() {
			d.Optional = append(d.Optional, f) // clients send the inputs that are listed, and few have these
			continue
		}
		d.Inputs = append(d.Inputs, f)
	}
	d.Output = Field{Name: OutputName, Datatype: outputDatatype(v.model.Spec().Label.Offset), Shape: []int64{-1}}
	if n := v.model.Outputs(); n > 1 {
		d.Output.Shape = append(d.Output.Shape, int64(n))
	}
	return d, nil
}

// ModelReady reports whether a version of a model answers, and wants to be asked. A model that is not served, or a version that
// is not loaded, is ErrNotFound.
func (s *Server) ModelReady(ctx context.Context, model, version string) (bool, error) {
	m, err := s.named(ctx, Consult, model)
	if err != nil {
		return false, err
	}
	if version == "" || version == champion {
		return m.champion.Load() != nil && !s.leaving.Load(), nil
	}
	v, err := m.acquireFor(ctx, version)
	if err != nil {
		return false, err
	}
	v.release()
	return !s.leaving.Load(), nil
}

// Models returns the names of the models that are served, and that the sender of a request may know of, in alphabetical order.
func (s *Server) Models(ctx context.Context) []string {
	s.mu.RLock()
	names := make([]string, 0, len(s.models))
	for name := range s.models {
		names = append(names, name)
	}
	s.mu.RUnlock()
	names = slices.DeleteFunc(names, func(name string) bool { return s.may(ctx, Describe, name) != nil })
	slices.Sort(names)
	return names
}

// Version is that of the build.
func (s *Server) Version() string { return s.cfg.Version }

func classes(l *tidemill.LabelSpec, outputs int) []string {
	switch l.Type {
	case tidemill.Regression:
		return nil
	case tidemill.Multiclass:
		names := append([]string(nil), l.Classes...)
		for k := len(names); k < outputs; k++ {
			names = append(names, strconv.Itoa(k))
		}
		return names
	}
	names := []string{"0", "1"}
	if len(l.Negative) > 0 {
		names[0] = l.Negative[0]
	}
	if len(l.Positive) > 0 {
		names[1] = l.Positive[0]
	}
	return names
}
