package tidemill

import (
	"strings"
	"time"
)

// MemorySpec describes a column that a job computes. Exactly one of Expr, Count, Sum and so on is set. All except Expr
// are windowed aggregates over the rows that share a key. The window includes the current row, except for Lag, Since
// and Recent. A window over the label holds only earlier labels that are at least LabelSpec.Delay old.
type MemorySpec struct {
	// name of the column. If the topic has a column of this name, features read the derived one; expressions and windows read the topic's
	Name string `json:"name" yaml:"name"`
	// expression
	//
	// Package internal/input/expr defines the language. The column hides a column of the topic with the same name.
	Expr string `json:"expr,omitempty" yaml:"expr"`
	// file of a [model from another library](docs/guide/models.md); the column is that model's prediction
	//
	// Score, Class and Inputs are shorthand for an Expr, which replaces them when the job file is read.
	Score string `json:"-" yaml:"score"`
	// for `score`: the class whose log-odds the column holds. Default: the positive or second class
	Class string `json:"-" yaml:"class"`
	// for `score`: the model's input columns, in order. Default: the names in the file
	Inputs []string `json:"-" yaml:"inputs"`
	// `"*"` counts rows; a column or an expression such as `NULLIF(country, 'home')` counts its non-null values
	Count string `json:"count,omitempty" yaml:"count"`
	// sum of a numeric column, or of an expression such as `amount * rate`
	Sum string `json:"sum,omitempty" yaml:"sum"`
	// mean of a column or expression
	Mean string `json:"mean,omitempty" yaml:"mean"`
	// sample standard deviation of a column or expression; null for fewer than two values
	Stddev string `json:"stddev,omitempty" yaml:"stddev"`
	// minimum or maximum of a column or expression
	Min string `json:"min,omitempty" yaml:"min"`
	Max string `json:"max,omitempty" yaml:"max"`
	// number or text in the window's first or last row; `last: amount IGNORE NULLS` skips nulls
	First string `json:"first,omitempty" yaml:"first"`
	Last  string `json:"last,omitempty" yaml:"last"`
	// number or text in the key's previous row, [by event time](docs/guide/sql.md#window-functions); also takes `IGNORE NULLS`
	Lag string `json:"lag,omitempty" yaml:"lag"`
	// with `"*"`, the seconds since the key's previous row. With a column or expression, the seconds since its last non-null value
	Since string `json:"since,omitempty" yaml:"since"`
	// number of distinct values, [exact for small numbers](docs/guide/sql.md#window-functions)
	Distinct string `json:"distinct,omitempty" yaml:"distinct"`
	// columns or expressions that form the key. Without `by`, all rows are aggregated together
	By []string `json:"by,omitempty" yaml:"by"`
	// length of the window, in event time (`time.column`). Default: for `lag` and `since`: unlimited, or `30d` over the label or with
	// `tile`
	//
	// The window may include older rows too, by up to its time resolution (Tile).
	Within time.Duration `json:"within" yaml:"within"`
	// length of a tile. The window can be up to one tile longer than `within`. Default: derived from `within`
	//
	// The default is the largest standard duration that is at most a twelfth of Within.
	Tile time.Duration `json:"tile,omitempty" yaml:"tile"`
	// Exact is true for a window of a pipe, unless the statement asks for an estimate. Such a window has no tiles: it holds exactly
	// the rows that are at most Within old, or all earlier rows if Within is 0. No job key sets it.
	Exact bool `json:"exact,omitempty" yaml:"-"`
	// leaves the current row out of the window. Default: false
	ExcludeCurrent bool `json:"exclude_current,omitempty" yaml:"exclude_current"`
	// makes the window [seasonal](docs/guide/forecast.md#seasonal-lags-by-hand): it holds only the rows that are whole periods
	// older. `within` is then one period by default
	//
	// It then holds only the rows whose local time is a whole number of periods before the current row's.
	Period time.Duration `json:"period,omitempty" yaml:"period"`
	// replaces `within` in a [window over the label](docs/guide/windows.md#earlier-labels): the number of rows whose labels it holds
	//
	// Such a window needs no event time and has no key.
	Rows int `json:"rows,omitempty" yaml:"rows"`
	// a [history](docs/guide/windows.md#histories): the list of the key's last values of a column or expression, newest first
	//
	// The window is exactly Within long.
	Recent string `json:"recent,omitempty" yaml:"recent"`
	// for `recent`: the number of values, from 1 to 512
	N int `json:"n,omitempty" yaml:"n"`
	// for `recent`, `lag`, `first` and `last` of text: the length of the longest value, up to 1,024. Default: 64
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
	// name of the feature; for a cross, the default joins the names with `_x_`. Default: the column's name
	Name string `json:"name,omitempty" yaml:"name"`
	// column to read
	Column string `json:"column,omitempty" yaml:"column"`
	// for a [column that only training has](docs/guide/gate.md#columns-that-only-training-has): its value in requests that omit it
	Serve *string `json:"serve,omitempty" yaml:"serve"`
	// Target marks a feature that only a graph's loss reads. Requests may omit it, and a row without it is skipped. Set at submit.
	Target bool `json:"target,omitempty" yaml:"-"`
	// TakesNaN makes a missing number NaN, because the graph handles that. Set at submit.
	TakesNaN bool `json:"takes_nan,omitempty" yaml:"-"`
	// Whole marks an integer with which a graph computes. It gets a second input, for what a float32 loses of it. Set at submit.
	Whole bool `json:"whole,omitempty" yaml:"-"`

	// number of elements of a [vector](docs/guide/ranking.md#vectors). Default: as in the topic's rows
	//
	// For a list of floats, submit sets it from the topic's rows.
	Length int `json:"length,omitempty" yaml:"length"`

	// number that replaces a missing value. Default: 0; the mean if standardized
	Impute *float64 `json:"impute,omitempty" yaml:"impute"`
	// offset to subtract, so that large numbers keep their differences as 32-bit floats. Default: 0
	//
	// Model inputs have 32 bits, so large numbers that are close together would otherwise become equal.
	Subtract float64 `json:"subtract,omitempty" yaml:"subtract"`
	// bounds: `[low, high]`
	Clip []float64 `json:"clip,omitempty" yaml:"clip"`
	// applies sign(x)·log(1+|x|). Default: `false`
	Log1p bool `json:"log1p,omitempty" yaml:"log1p"`
	// with `anomalies`: the centre, scale and spread by which a number becomes a step.
	// Default: from the first 500 rows
	//
	// Submit sets it from the topic's first rows.
	Steps []float64 `json:"steps,omitempty" yaml:"steps"`
	// `{}` scales by the mean and standard deviation of roughly the last 10,000 rows. Default: on for numbers
	Standardize *Standardize `json:"standardize,omitempty" yaml:"standardize"`
	// passes the number on unchanged. Default: `false`
	Raw       bool       `json:"raw,omitempty" yaml:"raw"`
	Bucketize *Bucketize `json:"bucketize,omitempty" yaml:"bucketize"`

	// Transforms of categorical values.
	Hash       *HashSpec   `json:"hash,omitempty" yaml:"hash"`
	Vocabulary *Vocabulary `json:"vocabulary,omitempty" yaml:"vocabulary"`
	MultiHot   *MultiHot   `json:"multi_hot,omitempty" yaml:"multi_hot"`
	// features with the same ids [share their embeddings](docs/guide/ranking.md#shared-ids). Default: the feature's name
	IDs string `json:"ids,omitempty" yaml:"ids"`
	// part of a time: `half_hour`, `hour`, `weekday`, `week` (of the year) or `month`
	//
	// The column may hold timestamps, dates, Unix times or text.
	Part string `json:"part,omitempty" yaml:"part"`
	// time zone for `part`. Default: `time.zone`
	Zone string `json:"zone,omitempty" yaml:"zone"`

	// names of the features to combine into a feature cross
	//
	// This feature is the Cartesian product of their values.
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
	// bucket edges in rising order: `[e0, e1, …]`
	Edges []float64 `json:"edges,omitempty" yaml:"edges"`
	// the same with a constant ratio between edges; first must be above 0
	Geometric []float64 `json:"geometric,omitempty" yaml:"geometric"`
	// evenly spaced edges: `[first, last, number of edges]`
	Uniform []float64 `json:"uniform,omitempty" yaml:"uniform"`
	// number of equally filled buckets; the edges are learned once and then fixed
	Quantiles int `json:"quantiles,omitempty" yaml:"quantiles"`
	// number of rows to learn the quantiles from. Default: 1000
	//
	// Until they are frozen every value falls into one "not yet known" bucket.
	LearnRows int `json:"learn_rows,omitempty" yaml:"learn_rows"`
}

// HashSpec hashes a value to a 64-bit id, seeded by the feature's name.
type HashSpec struct {
	// number of ids that values are hashed to. Default: 2⁶⁴
	Buckets uint64 `json:"buckets,omitempty" yaml:"buckets"`
}

// Vocabulary maps each known value to its own id, and all other values to one shared id.
type Vocabulary struct {
	// values that get their own id; all others share one
	Values []string `json:"values,omitempty" yaml:"values"`
	// number of rows to learn the vocabulary from
	LearnRows int `json:"learn_rows,omitempty" yaml:"learn_rows"`
	// size limit of a learned vocabulary; the most frequent values are kept. Default: 10000
	MaxSize int `json:"max_size,omitempty" yaml:"max_size"`
}

// MultiHot treats a value as a list: an Arrow list column, or text split at Separator, or into Words.
type MultiHot struct {
	// splits text into several values; a list column needs no splitting. Default: a space
	Separator string `json:"separator,omitempty" yaml:"separator"`
	// maximum number of values per row. Default: 64; a history's `n`
	Max int `json:"max,omitempty" yaml:"max"`
	// splits text into words instead: runs of letters and digits, in lower case. Default: `false`
	Words bool `json:"words,omitempty" yaml:"words"`
	// for a [Keras model](docs/guide/keras.md#inputs): the value that marks an empty position. Default: from the graph
	Padding string `json:"padding,omitempty" yaml:"padding"`
	// for a graph: a long list keeps its last values; a short one is padded in front. Default: from the graph
	//
	// PadFront puts the empty positions of a shorter list before its entries. Both apply to a list that a graph reads, and their defaults
	// come from the graph file.
	KeepLast *bool `json:"keep_last,omitempty" yaml:"keep_last"`
	PadFront *bool `json:"pad_front,omitempty" yaml:"pad_front"`
	// for a graph: reverses a list after it is cut, so that a history ends with its newest value. Default: [from the
	// graph](docs/guide/keras.md#inputs)
	//
	// A recent column then gives the oldest value first.
	Reverse *bool `json:"reverse,omitempty" yaml:"reverse"`
	// splits text with the graph's [tokenizer](docs/guide/keras.md#text). Default: from the graph
	WordPiece bool `json:"wordpiece,omitempty" yaml:"wordpiece"`
	// for a Keras model: splits text as `TextVectorization` does. Default: from the graph
	//
	// StripPunctuation splits a text as Keras's TextVectorization does: at white space, after ASCII letters have been put in lower case
	// and ASCII punctuation has been removed.
	StripPunctuation bool `json:"strip_punctuation,omitempty" yaml:"strip_punctuation"`
	// name of the candidate's feature; [attention](docs/guide/ranking.md#attention) weights the values by their relevance to it
	//
	// If it is set, the list's entries are weighted by their relevance to that item, instead of being summed.
	Attend string `json:"attend,omitempty" yaml:"attend"`
}
