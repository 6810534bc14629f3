package skew

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"
)

// # Stored form
//
// A report is JSON under the key requests.MODEL.NODE in the sessions bucket. Dots in the model's name are written as =. It expires a day
// after it was written. Readers add up the reports of a model that are at most two minutes older than its newest.
//
// Fields are only ever added. Programs that do not know these keys ignore them.

// RequestColumnStats summarizes the columns of a model's recent requests. It is stored as JSON.
//
// A request has the weight 1 + rows/20, because the rows of one request, such as the candidates of a ranking, tend to
// have the same columns. Older requests count less.
type RequestColumnStats struct {
	At      time.Time         `json:"at"`     // time of the report
	Rows    int64             `json:"rows"`   // number of rows since the replica started
	Weight  float64           `json:"weight"` // total weight of the recent requests
	Total   float64           `json:"total"`  // total weight of all requests
	Reads   []string          `json:"reads"`  // columns that the serving version needs from requests
	Columns map[string]Counts `json:"columns"`
	// Squares is like Weight, with each request's weight squared.
	Squares float64 `json:"squares,omitempty"`
	// StaleRows is the number of rows that were beyond the label delay, and Stale their part of Weight.
	StaleRows int64   `json:"stale_rows,omitempty"`
	Stale     float64 `json:"stale,omitempty"`
	// Quantiles is true if a recent request asked for quantiles.
	Quantiles bool `json:"quantiles,omitempty"`
	// BeyondData is true if a recent request had no time, and the present lay far beyond the newest event.
	BeyondData bool `json:"beyond_data,omitempty"`
}

// Counts holds the weights of the requests that had one column.
type Counts struct {
	Any    float64 `json:"any"`    // recent requests with a value in at least one row
	Values float64 `json:"values"` // the same requests, each multiplied by the share of its rows with a value
	Gone   float64 `json:"gone"`   // requests since the last one with a value
}

const (
	rowsPerWeight = 20
	// When the weight of the recent requests exceeds horizon, all weights are halved.
	horizon = 1000
)

// A RequestColumnCounter counts the columns of one model's requests. The zero value is ready to use. It is safe for concurrent use.
type RequestColumnCounter struct {
	mu            sync.Mutex
	rows          int64
	weight, total float64
	squares       float64
	slots         map[string]int // index into the field counts, by column
	counts        []columnPresenceCounter

	staleRows int64
	stale     float64

	quantilesUntil  float64 // value of the field total at which the last request for quantiles stops being recent
	beyondDataUntil float64 // likewise, for BeyondData
}

type columnPresenceCounter struct {
	any, values float64
	lastSeen    float64 // RequestColumnCounter.total after the last request with a value
}

// A Value gives the number of a request's rows that have a value in one column.
type Value struct {
	Slot int // the column, as RequestColumnCounter.ColumnIndex returns it
	Rows int
}

// ColumnIndex returns the number by which Add knows a column.
func (c *RequestColumnCounter) ColumnIndex(column string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, ok := c.slots[column]
	if !ok {
		if c.slots == nil {
			c.slots = map[string]int{}
		}
		at = len(c.counts)
		c.slots[strings.Clone(column)], c.counts = at, append(c.counts, columnPresenceCounter{})
	}
	return at
}

// Add counts a request with the given number of rows. Columns that values does not list were absent.
func (c *RequestColumnCounter) Add(rows int, values []Value) {
	weight := 1 + float64(rows)/rowsPerWeight
	perRow := weight / float64(rows)
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; c.weight > horizon; c.weight /= 2 {
		c.stale /= 2
		c.squares /= 2
		for i := range c.counts {
			c.counts[i].any /= 2
			c.counts[i].values /= 2
		}
	}
	c.rows += int64(rows)
	c.weight += weight
	c.squares += weight * weight
	c.total += weight
	for _, v := range values {
		if s := &c.counts[v.Slot]; v.Rows > 0 && s.lastSeen < c.total {
			s.any += weight
			s.values += perRow * float64(v.Rows)
			s.lastSeen = c.total
		}
	}
}

// AddStaleRows records that some rows of a counted request were beyond the label delay.
func (c *RequestColumnCounter) AddStaleRows(rows, stale int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.staleRows += int64(stale)
	c.stale += (1 + float64(rows)/rowsPerWeight) * float64(stale) / float64(rows)
}

// AddQuantileRequest records that a counted request asked for quantiles.
func (c *RequestColumnCounter) AddQuantileRequest() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.quantilesUntil = c.total + horizon
}

// AddRequestBeyondData records a request for RequestColumnStats.BeyondData.
func (c *RequestColumnCounter) AddRequestBeyondData() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.beyondDataUntil = c.total + horizon
}

// Rows returns the number of rows counted.
func (c *RequestColumnCounter) Rows() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rows
}

// Stats returns the counts so far, without the fields At and Reads.
func (c *RequestColumnCounter) Stats() *RequestColumnStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := &RequestColumnStats{Rows: c.rows, Weight: c.weight, Total: c.total, StaleRows: c.staleRows, Stale: c.stale, Columns: map[string]Counts{}}
	r.Squares = c.squares
	r.BeyondData = c.total < c.beyondDataUntil
	r.Quantiles = c.total < c.quantilesUntil
	for name, at := range c.slots {
		if s := c.counts[at]; s.lastSeen > 0 {
			r.Columns[name] = Counts{Any: s.any, Values: s.values, Gone: c.total - s.lastSeen}
		}
	}
	return r
}

// columnCounts returns the counts of a column.
func (r *RequestColumnStats) columnCounts(column string) Counts {
	if c, ok := r.Columns[column]; ok {
		return c
	}
	return Counts{Gone: r.Total}
}

// outdated is the age, relative to the newest report, at which a report is ignored. Its replica has probably stopped.
const outdated = 2 * time.Minute

// mergeRequestStats returns the sum of the reports of several replicas, or nil if there are none.
func mergeRequestStats(reports []*RequestColumnStats) *RequestColumnStats {
	if len(reports) == 0 {
		return nil
	}
	newest := slices.MaxFunc(reports, func(a, b *RequestColumnStats) int { return a.At.Compare(b.At) })
	reports = slices.DeleteFunc(slices.Clone(reports), func(r *RequestColumnStats) bool { return newest.At.Sub(r.At) > outdated })
	sum := &RequestColumnStats{At: newest.At, Reads: newest.Reads, Columns: map[string]Counts{}}
	for _, r := range reports {
		sum.Rows += r.Rows
		sum.Weight += r.Weight
		sum.Squares += r.Squares
		sum.Total += r.Total
		sum.StaleRows += r.StaleRows
		sum.Stale += r.Stale
		sum.BeyondData = sum.BeyondData || r.BeyondData
		sum.Quantiles = sum.Quantiles || r.Quantiles
		for name := range r.Columns {
			sum.Columns[name] = Counts{}
		}
	}
	for name, total := range sum.Columns {
		for _, r := range reports {
			c := r.columnCounts(name)
			total = Counts{total.Any + c.Any, total.Values + c.Values, total.Gone + c.Gone}
		}
		sum.Columns[name] = total
	}
	return sum
}

// A MissingRequestColumn describes a column that requests lack far more often than the topic's rows do.
type MissingRequestColumn struct {
	Column string
	// Requests and Topic are the shares of rows without a value.
	Requests, Topic float64
}

// String describes the difference.
func (l MissingRequestColumn) String() string {
	return fmt.Sprintf("column %q is missing in %s of the requests, but in %s of the topic's rows", l.Column, FormatPercent(l.Requests), FormatPercent(l.Topic))
}

// FormatPercent formats a share for messages.
func FormatPercent(share float64) string {
	if share > 0 && share < 0.1 {
		return fmt.Sprintf("%.1f %%", 100*share)
	}
	return fmt.Sprintf("%.0f %%", 100*share)
}

// Thresholds for MissingColumns.
const (
	minGap      = 0.25 // difference between the shares that counts as large, unless the requests have less than half
	minWeight   = 50   // weight of requests from which a share is trusted
	minEvidence = 12   // nats; by chance, requests differ this much once in e^12 comparisons
	minGone     = 200  // weight of consecutive requests without the column that shows that a client has dropped it
	minUnseen   = 20   // number of rows after which a column that no request had makes a challenger wait
)

// MissingColumns returns those of the given columns that the requests lack far more often than the topic's rows do. r may be
// nil.
func (r *RequestColumnStats) MissingColumns(columns []string, topic *ColumnPresence) []MissingRequestColumn {
	return r.findMissingColumns(columns, topic, false)
}

// Awaited is like MissingColumns, but needs less evidence for a column that no request has had. A takeover can wait until
// there is more.
func (r *RequestColumnStats) Awaited(columns []string, topic *ColumnPresence) []MissingRequestColumn {
	return r.findMissingColumns(columns, topic, true)
}

func (r *RequestColumnStats) findMissingColumns(columns []string, topic *ColumnPresence, cautious bool) (all []MissingRequestColumn) {
	if r == nil || r.Weight <= 0 {
		return nil
	}
	for _, name := range columns {
		c, p := r.columnCounts(name), topic.Shares[name]
		some, values := min(1, c.Any/r.Weight), min(1, c.Values/r.Weight)
		perTrial := r.weightPerTrial(c, p)
		dropped := c.Gone >= minGone && min(c.Gone, float64(topic.Rows))*p >= 2*minEvidence && c.Gone/perTrial*bernoulliKL(0, p) >= minEvidence
		trials := min(r.Weight/perTrial, float64(topic.Rows))
		switch n := min(r.Weight, float64(topic.Rows)); {
		case p == 0:
		case dropped, cautious && c.Any == 0 && r.Rows >= minUnseen && float64(r.Rows)*p >= 3:
			all = append(all, MissingRequestColumn{name, 1, 1 - p})
		case n >= minWeight && (p-some >= minGap || values <= p/2) && trials*bernoulliKL(values, p) >= minEvidence:
			all = append(all, MissingRequestColumn{name, 1 - values, 1 - p})
		}
	}
	return all
}

// weightPerTrial returns the weight of requests that counts as one independent observation of a column. p is the share of
// the topic's rows that have the column. If the topic sometimes lacks it, and requests have it in all rows or in none, it
// may describe the whole request, as a user's column does in a ranking. A request is then one observation, however large.
// A common column that no request has had is an exception, so that a single batch without it raises a notice.
func (r *RequestColumnStats) weightPerTrial(c Counts, p float64) float64 {
	if p < 1 && (c.Any > 0 || p < minGap) && c.Values >= 0.99*c.Any {
		return max(1, r.Squares/r.Weight)
	}
	return 1
}

// Complete reports whether the requests so far had a value for each of the columns in every row. The topic then need
// not be read. r may be nil.
func (r *RequestColumnStats) Complete(columns []string) bool {
	return r == nil || !slices.ContainsFunc(columns, func(name string) bool { return r.columnCounts(name).Values < 0.99*r.Weight })
}

// bernoulliKL returns the Kullback-Leibler divergence of a coin with probability q from one with probability p.
func bernoulliKL(q, p float64) float64 {
	p = min(p, 0.999)
	term := func(a, b float64) float64 {
		if a <= 0 {
			return 0
		}
		return a * math.Log(a/b)
	}
	return term(q, p) + term(1-q, 1-p)
}
