package autospec

import (
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
)

// The first maxRatios numeric columns are compared with their mean per key. The two kinds of ratio are of the row's own value, and of
// the key's recent mean.
const maxRatios, ratioKinds = 2, 2

// KeyFeatures is a choice of features for the keys of a job.
type KeyFeatures struct {
	Time     string                // name of the event-time column
	Labels   []tidemill.MemorySpec // windows over the label
	Ratios   []Ratio
	Replaced []string // keys whose ids are no longer features
	Gain     float64  // share by which the choice lowered the loss
}

// A Ratio compares a number with its mean per key.
type Ratio struct {
	Column  tidemill.MemorySpec   // the expression
	Windows []tidemill.MemorySpec // the windows that it reads
	Why     string                // what it holds, in words
	kind    int                   // equal for the ratios that differ only in their key
}

// AddToSpec returns a copy of s with the choice.
func (f *KeyFeatures) AddToSpec(s *tidemill.Spec) *tidemill.Spec {
	c := (&LabelAggregates{Columns: f.Labels, Time: f.Time}).AddToSpec(s)
	for _, r := range f.Ratios {
		c.Columns = append(append(c.Columns, r.Windows...), r.Column)
		c.Features = append(c.Features, tidemill.FeatureSpec{Column: r.Column.Name})
	}
	c.Features = slices.DeleteFunc(c.Features, func(own tidemill.FeatureSpec) bool { return slices.Contains(f.Replaced, own.Column) })
	spec.ApplyDefaults(c)
	return c
}

// with returns the union of two choices.
func (f *KeyFeatures) with(more KeyFeatures) KeyFeatures {
	return KeyFeatures{Time: f.Time, Labels: slices.Concat(f.Labels, more.Labels), Ratios: slices.Concat(f.Ratios, more.Ratios), Replaced: slices.Concat(f.Replaced, more.Replaced)}
}

// candidateKeyFeatures returns all that can be chosen for a key. gap is the usual time between two of its rows, in milliseconds.
func candidateKeyFeatures(s *tidemill.Spec, schema *arrow.Schema, key string, gap int64) KeyFeatures {
	// The short window is a delay long, because a risk that passes sooner cannot be seen. It also holds a few rows of the key.
	short := max(time.Minute, s.Label.Delay.Time)
	for _, w := range candidateWindows() {
		if short.Milliseconds() < 4*gap {
			short = max(short, w)
		}
	}
	// All windows have the tile of the long one, so that they share their pages.
	tile, long := windowed.DefaultTileLength(4 * short.Truncate(time.Minute))
	if tile == 0 {
		tile, _ = windowed.DefaultTileLength(long)
	}
	short = short.Round(tile)
	window := func(name string, within time.Duration) tidemill.MemorySpec {
		m := tidemill.MemorySpec{Name: name, By: []string{key}, Within: within}
		if within != long {
			m.Tile = tile
		}
		return m
	}
	mean := func(name, of string, within time.Duration) tidemill.MemorySpec {
		m := window(name, within)
		m.Mean = of
		return m
	}

	all, label := KeyFeatures{Replaced: []string{key}}, s.Label.Column
	prefix := label + "_by_" + key
	if s.Label.Type != tidemill.Multiclass {
		all.Labels = append(all.Labels, mean(prefix+"_mean_"+windowed.Span(short), label, short), mean(prefix+"_mean_"+windowed.Span(long), label, long))
	}
	if s.Label.Type != tidemill.Multiclass && tile.Milliseconds() >= 4*gap { // the newest labels of a busy key are enough for a mean
		all.Labels = append(all.Labels, mean(prefix+"_mean_"+windowed.Span(tile), label, tile))
	}
	last := window(prefix+"_last", long)
	last.Lag = label
	all.Labels = append(all.Labels, last)

	for i, number := range ratioColumns(s, schema) {
		usual := fmt.Sprintf("divided by its mean within %s with the same %s", windowed.Span(long), key)
		name := number + "_ratio_by_" + key
		divisor := mean(name+"_window_1", number, long)
		all.Ratios = append(all.Ratios, Ratio{quotient(name, number, divisor.Name), []tidemill.MemorySpec{divisor}, number + " " + usual, i})

		name = number + "_recent_ratio_by_" + key
		dividend, divisor := mean(name+"_window_1", number, tile), mean(name+"_window_2", number, long)
		why := fmt.Sprintf("the mean %s within %s, %s", number, windowed.Span(tile), usual)
		all.Ratios = append(all.Ratios, Ratio{quotient(name, dividend.Name, divisor.Name), []tidemill.MemorySpec{dividend, divisor}, why, maxRatios + i})
	}

	isTaken := func(m tidemill.MemorySpec) bool {
		return schema.HasField(m.Name) || IsComputedColumn(s, m.Name) || !IsValidFeatureName(m.Name)
	}
	all.Labels = slices.DeleteFunc(all.Labels, isTaken)
	all.Ratios = slices.DeleteFunc(all.Ratios, func(r Ratio) bool { return isTaken(r.Column) || slices.ContainsFunc(r.Windows, isTaken) })
	return all
}

// ratioColumns returns the topic's numeric columns whose ratios are tried.
func ratioColumns(s *tidemill.Spec, schema *arrow.Schema) (names []string) {
	for _, f := range s.Features {
		isNumber := slices.ContainsFunc(s.Choice.Columns, func(c tidemill.ColumnUse) bool { return c.Name == f.Column && c.As == tidemill.AsNumber })
		field, _ := schema.FieldsByName(f.Column)
		if isNumber && !feature.HasFixedTransforms(&f) && len(field) > 0 && feature.IsSummable(field[0].Type) && !IsComputedColumn(s, f.Column) {
			names = append(names, f.Column)
		}
	}
	return names[:min(len(names), maxRatios)]
}

func quotient(name, dividend, divisor string) tidemill.MemorySpec {
	return tidemill.MemorySpec{Name: name, Expr: expr.QuoteIdentifier(dividend) + " / " + expr.QuoteIdentifier(divisor)}
}
