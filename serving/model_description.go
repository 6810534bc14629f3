package serving

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// OutputName is the name of the output that holds the predictions.
const OutputName = predict.PredictionOutput

// Description lists the inputs, outputs and other metadata of a version.
type Description struct {
	Model    string
	Version  int64   // number of the described version; 0 for the constant baseline
	Versions []int64 // numbers of all loaded versions, ascending
	Held     bool    // the request asked to hold the version
	Kind     string  // kind of the model's architecture
	Created  time.Time
	// Watermark is the time up to which the version has seen every event. It is zero if unknown.
	Watermark time.Time
	Inputs    []Field
	// Optional lists the columns that a request may supply. The server fills them in otherwise.
	Optional []Field
	Output   Field
	// Further lists the outputs that a request gets besides Output, unless it names its outputs. They come from the
	// model's task, or from a graph with several outputs.
	Further []Field
	// Made lists the columns that the version computes from a row or looks up, if the caller may see them. A request may ask for them as
	// outputs.
	Made    []Field
	MaxRows int // maximum number of rows in a request
	// Classes lists a classifier's labels in the order of its outputs. A binary classifier has two classes and one
	// output, the probability of the second. Classes is nil for a regression.
	Classes []string
	// Forecast is true if the model forecasts series. A row that omits one of Inputs is then refused, and does not get a
	// missing value.
	Forecast bool
	// Label describes the column that the model predicts. It is zero if there is none.
	Label tidemill.LabelSpec
	// HasQuantiles is true if a request may ask for quantiles of the prediction.
	HasQuantiles bool
	// Logged is true if the server logs requests. The log also takes the columns of the topic that the version does not read.
	Logged bool

	names colname.Set // names of the topic's and the job's columns
}

// Column returns the column that a name in a request refers to; for example, "Amount" refers to the column amount. It
// returns an unknown name unchanged.
func (d *Description) Column(name string) string {
	column, _ := d.names.Find(name)
	return column
}

// Takes returns the columns that a request may supply: Inputs, then Optional.
func (d *Description) Takes() []Field { return slices.Concat(d.Inputs, d.Optional) }

// Listed returns the columns that the metadata lists as inputs.
func (d *Description) Listed() []Field {
	all := slices.Clone(d.Inputs)
	for _, f := range d.Optional {
		if f.Listed {
			all = append(all, f)
		}
	}
	return all
}

// Field describes one tensor of a Description. -1 in its shape means any size. The caller must not modify the shape.
type Field struct {
	Name, Datatype string
	Shape          []int64
	// Listed is true for an optional field that the metadata also lists among the inputs. Clients that do not support
	// optional inputs then keep sending it.
	Listed bool
	Unit   string // unit of a time sent as a number since the Unix epoch: s, ms, us, ns or days; empty for other fields
	Joined bool   // whether the replica looks the field up in a table
	// IsEventTime is true for an optional field with the time of the event. A request without it gets the present.
	IsEventTime bool
	// LogUnit is the unit in which the column was read from a log or a file, such as milliseconds or kg. It is empty if none is known.
	LogUnit string
}

// Describe describes one version of a model.
func (s *Server) Describe(ctx context.Context, model, version string) (*Description, error) {
	return s.describeModel(ctx, Describe, model, version)
}

// Consult returns the inputs, outputs and other metadata of one version of a model. Unlike Server.Describe, it is also
// allowed for callers that may only predict, because they need to know the inputs.
func (s *Server) Consult(ctx context.Context, model, version string) (*Description, error) {
	return s.describeModel(ctx, Consult, model, version)
}

func (s *Server) describeModel(ctx context.Context, verb Verb, model, version string) (*Description, error) {
	m, err := s.authorizedModelFor(ctx, verb, model, version)
	if err != nil {
		return nil, err
	}
	v, err := s.acquireVersion(ctx, m, version)
	if err != nil {
		return nil, err
	}
	defer v.release()
	d := &Description{Model: m.name, Version: v.number, Versions: m.loadedVersionNumbers(), Kind: v.model.Spec().Architecture.Kind, MaxRows: v.rows, Classes: v.classes, names: v.model.ColumnNames()}
	d.Created, d.Watermark = v.freshness()
	readable := s.readCheckFor(ctx, v)
	d.Made, d.Further = readable.allowed(v.made), readable.allowed(v.defaultOutputs())
	d.Forecast = task.Horizon.In(v.model.Spec())
	d.Label = task.ObjectiveOf(v.model.Spec()).Outcome
	d.HasQuantiles = v.constant == nil && engine.CanPredictQuantiles(v.model.Spec())
	d.Logged = s.cfg.OnSampled != nil && s.cfg.Sample > 0
	d.Held = strings.HasPrefix(version, holdPrefix)
	v.fields.once.Do(func() { v.fields.describe(v) })
	d.Inputs = slices.Clone(v.fields.inputs)
	d.Optional = slices.Clone(v.fields.optional)
	d.Output = v.fields.output
	return d, nil
}

// describedFields holds the inputs and the output of a version. They are computed once, because every REST request consults them.
type describedFields struct {
	once             sync.Once
	inputs, optional []Field
	output           Field
}

func (d *describedFields) describe(v *version) {
	logUnit := func(column string) string {
		f, _ := colname.Field(v.model.Schema(), column)
		return rows.Unit(f)
	}
	for _, c := range v.columns {
		f := Field{Name: c.name, Datatype: c.datatype, Shape: c.shape(), Unit: c.timeUnit(), Listed: c.role == roleNow, Joined: c.joined, LogUnit: logUnit(c.name)}
		f.IsEventTime = c.role == roleTime || c.role == roleNow
		if c.optional() {
			// not listed as an input, because clients send every listed input and few clients have these columns
			d.optional = append(d.optional, f)
			continue
		}
		d.inputs = append(d.inputs, f)
	}
	d.output = Field{Name: OutputName, Datatype: outputDatatype(v.model.Spec().Label.Offset), Shape: []int64{-1}}
	d.output.LogUnit = logUnit(v.model.Spec().Label.Column)
	if n := v.model.Outputs(); n > 1 {
		d.output.Shape = append(d.output.Shape, int64(n))
	}
}

// ModelReady reports whether a version of a model is loaded and the server accepts traffic. It returns ErrNotFound if
// the model is not served or the version is not loaded.
func (s *Server) ModelReady(ctx context.Context, model, version string) (bool, error) {
	m, err := s.authorizedModel(ctx, Consult, model)
	if err != nil {
		return false, err
	}
	if version == "" || version == champion {
		return m.champion.Load() != nil && !s.leaving.Load(), nil
	}
	v, err := m.acquireVersionAfterStartup(ctx, version)
	if err != nil {
		return false, err
	}
	v.release()
	return !s.leaving.Load(), nil
}

// Models returns the names of the served models that the caller may describe, in alphabetical order.
func (s *Server) Models(ctx context.Context) []string {
	s.mu.RLock()
	names := make([]string, 0, len(s.models))
	for name := range s.models {
		names = append(names, name)
	}
	s.mu.RUnlock()
	names = slices.DeleteFunc(names, func(name string) bool { return s.authorize(ctx, Describe, name) != nil })
	slices.Sort(names)
	return names
}

// Version returns the version of the build.
func (s *Server) Version() string { return s.cfg.Version }

func classNames(l *tidemill.LabelSpec, outputs int) []string {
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
