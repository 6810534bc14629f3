package bench

import (
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/dev/attacklog"
)

// CountPerKey names the peer that scores a row by the number of rows of its key in the last ten minutes.
const CountPerKey = "count per key"

// countWindow is the window of the peer CountPerKey.
const countWindow = 10 * time.Minute

// countPerKey returns, for each row, the number of rows of its key in the window that ends with the row. The count includes the row
// itself, and no later row. It is 0 for a row that does not meet the key's conditions.
func countPerKey(log attacklog.Log, key []string) []float64 {
	recent := map[string][]time.Time{}
	counts := make([]float64, len(log.Rows))
	for i, row := range log.Rows {
		value, ok := keyValue(log.Columns, row, key)
		if !ok {
			continue
		}
		times := append(recent[value], row.Time)
		for row.Time.Sub(times[0]) >= countWindow {
			times = times[1:]
		}
		recent[value] = times
		counts[i] = float64(len(times))
	}
	return counts
}

// keyValue returns the row's values of the key as one string, and whether the row meets the key's conditions.
func keyValue(columns []string, row attacklog.Row, key []string) (string, bool) {
	values := make([]string, len(key))
	for i, part := range key {
		column, required, isCondition := strings.Cut(part, "=")
		values[i] = row.Values[slices.Index(columns, column)]
		if isCondition && values[i] != required {
			return "", false
		}
	}
	return strings.Join(values, "\x00"), true
}

// bestCountPerKey returns the log's key whose counts have the highest average precision on one kind of attack, or on all kinds if kind is
// empty. It also returns the counts and their result.
func bestCountPerKey(log attacklog.Log, kind string) (key []string, counts []float64, best Detection, err error) {
	for _, candidate := range log.Keys {
		scores := countPerKey(log, candidate)
		d, err := measureKindRanking(log.Rows, kind, scores)
		if err != nil {
			return nil, nil, Detection{}, err
		}
		if d.AveragePrecision > best.AveragePrecision {
			key, counts, best = candidate, scores, d
		}
	}
	return key, counts, best, nil
}
