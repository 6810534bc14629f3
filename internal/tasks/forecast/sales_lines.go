package forecast

import (
	"fmt"
	"math"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/job/autospec"
)

// This file infers the time step and the key columns for a job with series.sum. The rows of such a job are single sales, such as the lines
// of receipts. Grouping them by any column gives valid series, so the values cannot show which key the user wants. The key is therefore
// chosen by the columns' names.

// Words by which the role of a column is recognized in its name.
var (
	// goodsWords are the words in a column's name that suggest a product or a place of sale, and so a key of the series.
	goodsWords = strings.Fields("store shop branch site outlet location warehouse region product item sku article part stock upc ean plu series")
	// idWords may follow one of goodsWords in the name of a key column, as in product_id.
	idWords = strings.Fields("id code no nr nbr num number name key")
	// saleWords are the words in a column's name that suggest a single sale or its buyer. Such a column is not inferred as a key.
	saleWords = strings.Fields("customer client user member household card receipt basket order invoice transaction ticket line cashier till payment")
	// soldWords are the words in a label's name that suggest an amount sold, which it makes sense to sum.
	soldWords = strings.Fields("sold sales quantity qty units pieces revenue turnover")
)

const (
	// sumAdvice is the advice for a table with several rows per series and step.
	sumAdvice = "to forecast the sums of its rows, use learn --sum, or series.sum: true"
	// linesOfSales is the start of the message that suggests series.sum to the user.
	linesOfSales = "the rows look like lines of sales"
	// leastRepeats is the smallest share of duplicate rows (same series and time step as an earlier row) at which the user is advised to
	// sum the rows with series.sum.
	leastRepeats = 0.1
	// typicalQuantity is the largest median of labels that look like the numbers of pieces in single sales.
	typicalQuantity = 10
	// monday is an arbitrary Monday. By default, time steps longer than a day are aligned to it, so that weekly sums begin on Mondays.
	monday = "2024-01-01"
)

// detectSummedSeries infers the time step and the key columns for a job that sums its rows (series.sum). note describes the choice to the
// user.
func (x *seriesSample) detectSummedSeries() (found tidemill.SeriesSpec, note string, err error) {
	found = x.s.Series
	if len(x.table.Times) == 0 {
		return found, "", nil
	}
	x.inferStepOfSums(&found)
	if found.By == nil {
		key, err := x.keyOfLines()
		if err != nil {
			return found, "", err
		}
		found.By = columnNames(key)
	}
	return found, fmt.Sprintf("the rows are summed to %s series%s, and a step without a row is 0; learn --by and --step, or the key series, choose other sums. "+
		"The model forecasts up to %s after the newest label", seriesFrequencyName(found.Step), describeSeriesKey(found.By), tidemill.Span{Time: x.s.Label.Delay.Time}), nil
}

// inferStepOfSums fills in the time step, the date from which steps are counted, and the seasonal periods of s where they are not set. The
// step is the spacing of the rows' dates if that exceeds a day. Otherwise it is a day, or an hour if the horizon is less than a day.
func (x *seriesSample) inferStepOfSums(s *tidemill.SeriesSpec) {
	ofTimes := x.sparseStep()
	switch delay := x.s.Label.Delay.Time; {
	case s.On():
	case series.SpanMillis(ofTimes) > series.DayMillis:
		s.Step = ofTimes
	case delay > 0 && delay < oneDay:
		s.Step = tidemill.Span{Time: time.Hour}
	default:
		s.Step = tidemill.Span{Time: oneDay}
	}
	switch {
	case s.Anchor != "" || s.Step.Time <= oneDay:
	case s.Step == ofTimes:
		s.Anchor = series.FormatAnchor(series.FloorDiv(x.table.localTimes()[0], series.DayMillis) * series.DayMillis)
	default:
		s.Anchor = monday
	}
	if s.Periods == nil {
		s.Periods = periodsOfDays(s.Step)
	}
}

// keyOfLines chooses the columns by which rows of single sales are grouped into series. It takes the columns that are named like a product
// or a place. If there are none, it takes the only column that could be a key, and fails if there are several. It omits a column that the
// other key columns determine, as a product's ID determines its name.
func (x *seriesSample) keyOfLines() (key []column, err error) {
	var others []column
	for _, c := range x.table.Columns {
		words, n := wordsOf(c.Name), c.distinct()
		switch {
		case n == 1 || c.Fractions || hasWord(words, saleWords) || lookup.Giving(x.s.Stream.Lookups, c.Name) != nil:
		case namesGoods(words):
			key = append(key, c)
		case c.rank(n) == identifier && 2*n <= len(c.Values):
			others = append(others, c)
		}
	}
	named := key != nil
	if !named {
		key = others
	}
	for k := len(key) - 1; k >= 0; k-- {
		if rest := slices.Delete(slices.Clone(key), k, k+1); countDistinct(x.seriesIDs(rest)) == countDistinct(x.seriesIDs(key)) {
			key = rest
		}
	}
	if !named && len(key) > 1 {
		names := columnNames(key)
		return nil, tidemill.Invalid("the rows could be summed by any of %s", "name the columns of a series, as in learn --by "+names[0]+", or in series.by", autospec.JoinWithAnd(names))
	}
	return key, nil
}

// namesGoods reports whether the words of a column's name suggest a product or a place of sale, as in store, product_id or StockCode.
func namesGoods(words []string) bool {
	last := len(words) - 1
	if last > 0 && slices.Contains(idWords, words[last]) {
		return slices.Contains(goodsWords, words[last-1])
	}
	return last >= 0 && slices.Contains(goodsWords, words[last]) && !slices.Contains(measureWords, words[last])
}

// seriesIDs returns a hash of each row's values in the columns of a key.
func (x *seriesSample) seriesIDs(key []column) []uint64 {
	ids := make([]uint64, len(x.table.Times))
	for _, c := range key {
		for i := range ids {
			ids[i] = tidemill.Mix(ids[i] ^ c.Values[i])
		}
	}
	return ids
}

// isNamedLikeSales reports whether a job's label is named like a quantity sold.
func isNamedLikeSales(s *tidemill.Spec) bool { return hasWord(wordsOf(s.Label.Column), soldWords) }

// isNamedLikeTill reports whether the label is named like a quantity sold, and another column like a product or a place of sale.
func (x *seriesSample) isNamedLikeTill() bool {
	return isNamedLikeSales(x.s) && slices.ContainsFunc(x.table.Columns, func(c column) bool { return namesGoods(wordsOf(c.Name)) })
}

// mayBeLines reports whether series.sum might suit a job: its label may be a quantity, and the job has no settings for its series yet.
func mayBeLines(s *tidemill.Spec) bool {
	stated := &s.Series
	isNumber := s.Architecture.Kind == tidemill.Auto && (s.Label.Type == tidemill.Regression || hasCountsAsClasses(&s.Label))
	return (isNumber || isNamedLikeSales(s)) && !stated.On() && !stated.Off && !stated.Sum && stated.By == nil
}

// holdsAmounts reports whether the labels may be the amounts of single sales by the given key. Nearly all must be positive, and the
// largest must not be much more common than the smallest, as it is among ratings. The key must name goods. In rows that are not regular
// series, any key will do if the job has a horizon or the labels are small counts.
func (x *seriesSample) holdsAmounts(key []column, isRegular bool) bool {
	positive := slices.DeleteFunc(x.labelValues(), func(v float64) bool { return v <= 0 })
	if len(positive) == 0 || 10*len(positive) < 9*len(x.labels) {
		return false
	}
	slices.Sort(positive)
	smallest := sort.SearchFloat64s(positive, math.Nextafter(positive[0], math.Inf(1)))
	largest := len(positive) - sort.SearchFloat64s(positive, positive[len(positive)-1])
	isCount := positive[len(positive)/2] <= typicalQuantity && !slices.ContainsFunc(positive, func(v float64) bool { return v != math.Trunc(v) })
	isByGoods := len(key) > 0 && namesGoods(wordsOf(key[0].Name))
	isByOther := len(key) > 0 && !isRegular && (isCount || x.s.Label.Delay.Time > 0)
	return largest <= 2*smallest+10 && (isByGoods || isByOther)
}

// labelValues returns a copy of the labels, with the number that a class stands for in place of its index.
func (x *seriesSample) labelValues() []float64 {
	values := slices.Clone(x.labels)
	for i, class := range values {
		if classes := x.s.Label.Classes; class >= 0 && int(class) < len(classes) {
			values[i], _ = strconv.ParseFloat(classes[int(class)], 64) // mayBeLines has checked the classes
		}
	}
	return values
}

// suggestSums returns a note that recommends series.sum if the rows look like single sales, such as the lines of receipts, and otherwise
// "". found describes the series that were detected without summing.
func (x *seriesSample) suggestSums(found *tidemill.SeriesSpec) string {
	if !mayBeLines(x.s) || len(x.table.Times) == 0 {
		return ""
	}
	isOfSales := slices.ContainsFunc(found.By, func(name string) bool { return hasWord(wordsOf(name), saleWords) })
	if found.On() && x.corrections == 0 && !isOfSales && series.SpanMillis(found.Step) > time.Minute.Milliseconds() {
		return ""
	}
	var sums tidemill.SeriesSpec
	x.inferStepOfSums(&sums)
	key, _ := x.keyOfLines()
	if !isNamedLikeSales(x.s) && !x.holdsAmounts(key, found.On() && x.corrections == 0) {
		return ""
	}
	cells, grid := x.seriesIDs(key), series.GridOf(&sums)
	for i, ms := range x.table.Times {
		cells[i] = tidemill.Mix(cells[i] ^ uint64(grid.Start(series.ToLocalMillis(x.table.Clock, ms)))) //nolint:gosec // any bits will do
	}
	if float64(countDistinct(cells)) > (1-leastRepeats)*float64(len(cells)) {
		return ""
	}
	flags := "--sum"
	if x.s.Label.Delay.Time <= 0 {
		flags += " --delay 7d"
	}
	return fmt.Sprintf("%s. To forecast their %s sums%s, use learn %s, or series.sum: true",
		linesOfSales, seriesFrequencyName(sums.Step), describeSeriesKey(columnNames(key)), flags)
}
