package tidemill

import (
	"strings"
	"time"
)

// MemorySpec describes a column that a job computes. Exactly one of Expr, Count, Sum and so on is set. All except Expr
// are windowed aggregates over the rows that share a key. The window includes the current row, except for Lag, Since
// and Recent. A window over the label holds only earlier labels that are at least LabelSpec.Delay old.
type MemorySpec struct {
	Name string `json:"name" yaml:"name"`
	// Expr is an expression over the row's own columns, such as ln(1 + amount). Package internal/input/expr defines the
	// language. The column hides a column of the topic with the same name.
	Expr string `json:"expr,omitempty" yaml:"expr"`
	// Score names the file of a model that another library trained. The column is that model's score for the row.
	// Score, Class and Inputs are shorthand for an Expr, which replaces them when the job file is read.
	Score  string   `json:"-" yaml:"score"`
	Class  string   `json:"-" yaml:"class"`               // for a multiclass model, the class whose log-odds are the score
	Inputs []string `json:"-" yaml:"inputs"`              // the model's input columns, in order, if its file does not name them
	Count  string   `json:"count,omitempty" yaml:"count"` // column or expression whose values are counted, or "*" to count rows
	Sum    string   `json:"sum,omitempty" yaml:"sum"`     // column or expression to sum, such as amount * rate
	Mean   string   `json:"mean,omitempty" yaml:"mean"`
	Stddev string   `json:"stddev,omitempty" yaml:"stddev"` // column or expression whose sample standard deviation is computed
	Min    string   `json:"min,omitempty" yaml:"min"`
	Max    string   `json:"max,omitempty" yaml:"max"`
	First  string   `json:"first,omitempty" yaml:"first"`
	Last   string   `json:"last,omitempty" yaml:"last"`
	Lag    string   `json:"lag,omitempty" yaml:"lag"` // column whose value is taken from the key's previous row
	// Since gives the seconds since the key's previous row if it is "*". If it names a column, it gives the seconds
	// since the last row with a value in that column.
	Since    string   `json:"since,omitempty" yaml:"since"`
	Distinct string   `json:"distinct,omitempty" yaml:"distinct"` // column whose distinct values are counted; an estimate unless Exact
	By       []string `json:"by,omitempty" yaml:"by"`             // key columns or expressions; if empty, all rows share one window
	// Within is the length of the window in event time. The window may include older rows too, by up to its time
	// resolution (Tile).
	Within time.Duration `json:"within" yaml:"within"`
	// Tile is the time resolution of the window. The default is the largest standard duration that is at most a twelfth
	// of Within.
	Tile time.Duration `json:"tile,omitempty" yaml:"tile"`
	// Exact is true for a window of a pipe, unless the statement asks for an estimate. Such a window has no tiles: it holds exactly
	// the rows that are at most Within old, or all earlier rows if Within is 0. No job key sets it.
	Exact bool `json:"exact,omitempty" yaml:"-"`
	// ExcludeCurrent leaves the current row out of the window.
	ExcludeCurrent bool `json:"exclude_current,omitempty" yaml:"exclude_current"`
	// Period makes the window seasonal. It then holds only the rows whose local time is a whole number of periods before
	// the current row's. Within is one period by default.
	Period time.Duration `json:"period,omitempty" yaml:"period"`
	// Rows gives the length of a window over the label as a number of rows, instead of a duration (Within). Such a
	// window needs no event time and has no key.
	Rows int `json:"rows,omitempty" yaml:"rows"`
	// Recent names a column or an expression, which may read the label. The result is the list of the key's last N
	// values of it before the current row, newest first and without nulls. The window is exactly Within long.
	Recent string `json:"recent,omitempty" yaml:"recent"`
	N      int    `json:"n,omitempty" yaml:"n"`
	// MaxBytes is the length of the longest text that Recent, Lag, First or Last keeps; 0 means 64. A longer text counts as null.
	MaxBytes int `json:"max_bytes,omitempty" yaml:"max_bytes"`
}

// Kinds of windowed aggregate, named by their keys in a job file.
const (
	MeasureCount, MeasureSum, MeasureMean, MeasureMin, MeasureMax        = "count", "sum", "mean", "min", "max"
	MeasureFirst, MeasureLast, MeasureLag, MeasureSince, MeasureDistinct = "first", "last", "lag", "since", "distinct"
	MeasureRecent, MeasureStddev                                         = "recent", "stddev"
)

// Measure is an aggregate function (Kind) with its argument (Of): a column, an expression, or "*" for all rows. Known
// is true if nulls are skipped, as with IGNORE NULLS.
type Measure struct {
	Kind, Of string
	Known    bool
}

// Measures returns the aggregate functions that are set in m. A valid windowed aggregate has exactly one.
func (m *MemorySpec) Measures() []Measure {
	var all []Measure
	for _, x := range []Measure{
		{MeasureCount, m.Count, true}, {MeasureSum, m.Sum, true}, {MeasureMean, m.Mean, true}, {MeasureMin, m.Min, true}, {MeasureMax, m.Max, true}, {MeasureFirst, m.First, false}, {MeasureLast, m.Last, false},
		{MeasureLag, m.Lag, false}, {MeasureSince, m.Since, true}, {MeasureDistinct, m.Distinct, true}, {MeasureRecent, m.Recent, true},
		{MeasureStddev, m.Stddev, true},
	} {
		if x.Of == "" {
			continue
		}
		if of, known := strings.CutSuffix(x.Of, " IGNORE NULLS"); known && !x.Known {
			x.Of, x.Known = of, true
		}
		all = append(all, x)
	}
	return all
}

// FeatureSpec is one model input. Without any transform a number column is standardized and a
// text column is hashed.
type FeatureSpec struct {
	// Name is the feature's name. The default is the column's name or, for a cross, the names of the crossed features
	// joined by _x_.
	Name   string `json:"name,omitempty" yaml:"name"`
	Column string `json:"column,omitempty" yaml:"column"`
	// Serve marks a column that only training has, such as the position on a page. It is the column's value in requests that
	// omit it.
	Serve *string `json:"serve,omitempty" yaml:"serve"`
	// Target marks a feature that only a graph's loss reads. Requests may omit it, and a row without it is skipped. Set at submit.
	Target bool `json:"target,omitempty" yaml:"-"`
	// TakesNaN makes a missing number NaN, because the graph handles that. Set at submit.
	TakesNaN bool `json:"takes_nan,omitempty" yaml:"-"`
	// Whole marks an integer with which a graph computes. It gets a second input, for what a float32 loses of it. Set at submit.
	Whole bool `json:"whole,omitempty" yaml:"-"`

	// Length is the number of elements of a vector: a list of numbers, each of which is transformed by itself. For a list of floats, submit
	// sets it from the topic's rows.
	Length int `json:"length,omitempty" yaml:"length"`

	// The following fields are transforms of numbers, applied in this order.
	//
	// Impute is the value that replaces a null. The default is 0, which is the mean if the feature is standardized.
	Impute *float64 `json:"impute,omitempty" yaml:"impute"`
	// Subtract is subtracted from the number first. Model inputs have 32 bits, so large numbers that are close together
	// would otherwise become equal.
	Subtract float64   `json:"subtract,omitempty" yaml:"subtract"`
	Clip     []float64 `json:"clip,omitempty" yaml:"clip"`   // bounds of the value, as [low, high]
	Log1p    bool      `json:"log1p,omitempty" yaml:"log1p"` // replaces x with sign(x)·log(1+|x|)
	// Steps holds a centre, a scale and a spread, which turn the number into one of 128 steps for a job with Anomalies.
	// Submit sets it from the topic's first rows.
	Steps []float64 `json:"steps,omitempty" yaml:"steps"`
	// Standardize is the default transform of a number, unless Bucketize or Raw is set.
	Standardize *Standardize `json:"standardize,omitempty" yaml:"standardize"`
	Raw         bool         `json:"raw,omitempty" yaml:"raw"` // use the number unscaled; the same as standardize: false
	Bucketize   *Bucketize   `json:"bucketize,omitempty" yaml:"bucketize"`

	// Transforms of categorical values.
	Hash       *HashSpec   `json:"hash,omitempty" yaml:"hash"`
	Vocabulary *Vocabulary `json:"vocabulary,omitempty" yaml:"vocabulary"`
	MultiHot   *MultiHot   `json:"multi_hot,omitempty" yaml:"multi_hot"`
	// IDs names the id space of the feature's values; the default is the feature's name. Features with the same id
	// space share their embeddings.
	IDs string `json:"ids,omitempty" yaml:"ids"`
	// Part turns a time into a category: PartHour, PartWeekday, PartWeek or PartMonth. The column may hold timestamps,
	// dates, Unix times or text.
	Part string `json:"part,omitempty" yaml:"part"`
	// Zone is the time zone in which Part is computed; "" means TimeSpec.Zone.
	Zone string `json:"zone,omitempty" yaml:"zone"`

	// Cross names two or more other categorical features. This feature is the Cartesian product of their values.
	Cross []string `json:"cross,omitempty" yaml:"cross"`
}

// Parts of a time.
const (
	PartHour    = "hour"
	PartWeekday = "weekday"
	PartWeek    = "week" // week of the year; the first seven days are week 0
	PartMonth   = "month"
	// PartHalfHour is the half hour of the day, for a job with Anomalies. Such a job treats neighbouring half hours as alike.
	PartHalfHour = "half_hour"
)

// Standardize subtracts the running mean and divides by the running standard deviation, both of roughly the last 10,000
// rows. The result is clipped at five standard deviations. A constant column gives 0.
type Standardize struct{}

// Bucketize turns a number into the index of its bucket. Exactly one field is set. Edges
// e₀ < … < eₙ₋₁ make n+1 buckets: bucket k holds eₖ₋₁ ≤ x < eₖ. A null has a bucket of its own.
type Bucketize struct {
	Edges []float64 `json:"edges,omitempty" yaml:"edges"`
	// geometrically spaced edges, as [first, last, number of edges]; first > 0
	Geometric []float64 `json:"geometric,omitempty" yaml:"geometric"`
	Uniform   []float64 `json:"uniform,omitempty" yaml:"uniform"` // evenly spaced edges, as [first, last, number of edges]
	// number of buckets whose edges are learned from the data and then frozen
	Quantiles int `json:"quantiles,omitempty" yaml:"quantiles"`
	// LearnRows is how many rows quantile edges are learned from (default 1000). Until they
	// are frozen every value falls into one "not yet known" bucket.
	LearnRows int `json:"learn_rows,omitempty" yaml:"learn_rows"`
}

// HashSpec hashes a value to a 64-bit id, seeded by the feature's name.
type HashSpec struct {
	Buckets uint64 `json:"buckets,omitempty" yaml:"buckets"` // number of distinct ids; 0 means all 64 bits are used
}

// Vocabulary maps each known value to its own id, and all other values to one shared id.
type Vocabulary struct {
	Values []string `json:"values,omitempty" yaml:"values"`
	// LearnRows, if positive, is the number of initial rows from which the values are learned before they are frozen.
	// MaxSize is the number of most frequent values that are kept; default 10000.
	LearnRows int `json:"learn_rows,omitempty" yaml:"learn_rows"`
	MaxSize   int `json:"max_size,omitempty" yaml:"max_size"`
}

// MultiHot treats a value as a list: an Arrow list column, or text split at Separator, or into Words.
type MultiHot struct {
	Separator string `json:"separator,omitempty" yaml:"separator"` // text between two entries; default a space
	Max       int    `json:"max,omitempty" yaml:"max"`             // maximum number of entries used per row; default 64
	Words     bool   `json:"words,omitempty" yaml:"words"`         // split the text into lower-case runs of letters and digits
	// Padding is the value that marks an empty position in a list that a graph reads. The default comes from the graph file.
	Padding string `json:"padding,omitempty" yaml:"padding"`
	// KeepLast makes a list that is longer than Max keep its last entries instead of its first. PadFront puts the empty positions of
	// a shorter list before its entries. Both apply to a list that a graph reads, and their defaults come from the graph file.
	KeepLast *bool `json:"keep_last,omitempty" yaml:"keep_last"`
	PadFront *bool `json:"pad_front,omitempty" yaml:"pad_front"`
	// Reverse turns a list around after it has been cut to its first entries. A recent column then gives the oldest value first.
	Reverse *bool `json:"reverse,omitempty" yaml:"reverse"`
	// WordPiece splits a text with the tokenizer in the job's graph file, from which the default comes.
	WordPiece bool `json:"wordpiece,omitempty" yaml:"wordpiece"`
	// StripPunctuation splits a text as Keras's TextVectorization does: at white space, after ASCII letters have been put in lower case
	// and ASCII punctuation has been removed.
	StripPunctuation bool `json:"strip_punctuation,omitempty" yaml:"strip_punctuation"`
	// Attend names the feature that holds the candidate item. If it is set, the list's entries are weighted by their
	// relevance to that item, instead of being summed.
	Attend string `json:"attend,omitempty" yaml:"attend"`
}
