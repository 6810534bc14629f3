package autospec

import (
	"cmp"
	"context"
	"math"
	"runtime"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/internal/windowed"
)

const (
	minCountRows = 5000 // fewer prove nothing
	// A key is worth a look where its rows come again leastAgain times on average, and there are leastKeys of it.
	leastAgain, leastKeys = 3, 30
	mostKeys              = 3 // that are tried, those with the most values first
	mostWindows           = 2 // of a key
	mostName              = 100
	// A window tells rows apart where between one and the other share of them has a row of its key before it within.
	fewest, most = 0.02, 0.995
	// proven is how many standard errors the gain has to be, and leastGain its least share of the loss.
	proven, leastGain = 3, 0.005
	// A great gain may be less sure: where one label is rare, few stretches have it.
	likely, greatGain = 2, 0.2
	stretches         = 40
	// siftRows are learned first, and what gains less than hopeful standard errors there is left.
	siftRows, hopeful = 15_000, 1
)

// windows are those that are tried, the shortest first.
func windows() []time.Duration {
	const day = 24 * time.Hour
	return []time.Duration{time.Minute, 10 * time.Minute, time.Hour, day, 7 * day, 30 * day}
}

// Keys are columns whose values come again, by the time of their rows.
type Keys struct {
	Time string // the column with it
	All  []Key  // those with the fewest rows of a value first
	rows int
}

// Key is one of them.
type Key struct {
	Column string
	Again  float64 // rows of a value, on average
	counts []tidemill.MemorySpec
}

// Columns are those that count the key's rows.
func (k *Key) Columns() []tidemill.MemorySpec { return k.counts }

// FindKeys looks for keys in rows of one partition, from some offset on. The features of s were chosen, and s.Choice says what its columns
// are. It finds none where there is no time, or too few rows.
func FindKeys(s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch) (*Keys, error) {
	var times []int64
	found := &Keys{}
	if found.Time, times = timeColumn(s, schema, log); len(times) < minCountRows {
		return found, nil
	}
	found.rows = len(times)
	for _, c := range s.Choice.Columns {
		if !mayBeKey(s, schema, c) {
			continue
		}
		k, err := keyOf(c.Name, schema, log, times)
		if err != nil {
			return nil, err
		}
		if k != nil {
			found.All = append(found.All, *k)
		}
	}
	slices.SortStableFunc(found.All, func(a, b Key) int { return cmp.Compare(a.Again, b.Again) })
	found.All = found.All[:min(len(found.All), mostKeys)]
	return found, nil
}

// mayBeKey reports whether a column is one of the topic's own categories.
func mayBeKey(s *tidemill.Spec, schema *arrow.Schema, c tidemill.ColumnUse) bool {
	return (c.As == tidemill.AsCategory || c.As == tidemill.AsBoth) && schema.HasField(c.Name) && len(c.Name) <= mostName && !computed(s, c.Name)
}

// computed reports whether a column is one that the job computes: a memory is made of the topic's own.
func computed(s *tidemill.Spec, name string) bool {
	return slices.ContainsFunc(s.Columns, func(m tidemill.MemorySpec) bool { return m.Name == name })
}

// Helpful learns the rows that the keys were found in without and with columns that count, and returns the keys whose columns make the
// loss less, beyond chance, and by which share all of them do. Those that show no sign of it in the first rows are not tried further.
func (f *Keys) Helpful(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch) (helpful []Key, gain float64, err error) {
	losses, err := f.each(ctx, s, schema, first(log, siftRows))
	if err != nil {
		return nil, 0, err
	}
	some := Keys{Time: f.Time}
	for i, k := range f.All {
		if _, sure := compare(losses[0], losses[i+1]); sure >= hopeful {
			some.All = append(some.All, k)
		}
	}
	if losses, err = some.each(ctx, s, schema, log); err != nil || len(some.All) == 0 {
		return nil, 0, err
	}
	best := losses[0]
	for i, k := range some.All {
		with, got := append(slices.Clone(helpful), k), losses[i+1]
		if len(helpful) > 0 { // beside those that help already
			if got, err = Losses(ctx, WithCounts(s, f.Time, with), schema, log); err != nil {
				return nil, 0, err
			}
		}
		if helps(best, got) {
			helpful, best = with, got
		}
	}
	gain, _ = compare(losses[0], best)
	return helpful, gain, nil
}

// each returns the losses without any key's columns, and then with those of each alone; nothing where there is no key.
func (f *Keys) each(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch) ([][]float64, error) {
	if len(f.All) == 0 {
		return nil, nil
	}
	return inParallel(ctx, len(f.All)+1, func(ctx context.Context, i int) ([]float64, error) {
		return Losses(ctx, WithCounts(s, f.Time, f.All[max(0, i-1):i]), schema, log)
	})
}

// helps reports whether the second losses are lower than the first beyond chance.
func helps(without, with []float64) bool {
	less, sure := compare(without, with)
	return sure >= proven && less >= leastGain || sure >= likely && less >= greatGain
}

// inParallel runs n trials on all processors, and returns their losses.
func inParallel(ctx context.Context, n int, trial func(ctx context.Context, i int) ([]float64, error)) ([][]float64, error) {
	out := make([][]float64, n)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	for i := range out {
		g.Go(func() (err error) {
			out[i], err = trial(ctx, i)
			return err
		})
	}
	return out, g.Wait()
}

// first returns the records of a log that have so many rows together, or all.
func first(log []arrow.RecordBatch, rows int64) []arrow.RecordBatch {
	for i, r := range log {
		if rows -= r.NumRows(); rows <= 0 {
			return log[:i+1]
		}
	}
	return log
}

func rowsOf(log []arrow.RecordBatch) (n int64) {
	for _, r := range log {
		n += r.NumRows()
	}
	return n
}

// WithCounts returns s with the columns that count rows of keys, and features of them.
func WithCounts(s *tidemill.Spec, clock string, keys []Key) *tidemill.Spec {
	c := *s
	c.Features, c.Columns = slices.Clone(s.Features), slices.Clone(s.Columns)
	for _, k := range keys {
		c.Time.Column = clock
		for _, m := range k.counts {
			c.Columns = append(c.Columns, m)
			c.Features = append(c.Features, tidemill.FeatureSpec{Column: m.Name})
		}
	}
	spec.Defaults(&c)
	return &c
}

// timeColumn returns the column with the time by which the rows are in order, and their times; none where there is no such column.
func timeColumn(s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch) (string, []int64) {
	names := []string{s.Time.Column}
	if s.Time.Column == "" {
		names = nil
		for _, c := range s.Choice.Columns {
			if c.As == tidemill.AsTime {
				names = append(names, c.Name)
			}
		}
	}
	for _, name := range names {
		at := schema.FieldIndices(name)
		if len(at) == 0 {
			continue
		}
		var all []int64
		for _, rows := range log {
			all = append(all, feature.ColumnTimes(nil, rows.Column(at[0]))...)
		}
		odd, last := 0, int64(math.MinInt64)
		for _, t := range all {
			if t == feature.NoTime || t < last {
				odd++
			}
			if t != feature.NoTime {
				last = t
			}
		}
		if 20*odd <= len(all) {
			return name, all
		}
	}
	return "", nil
}

// keyOf returns a column as a key with the columns that may help, or nil where its values do not come again as those of a key do.
func keyOf(name string, schema *arrow.Schema, log []arrow.RecordBatch, times []int64) (*Key, error) {
	var reader feature.Reader
	last, n := map[uint64]int64{}, 0
	spans := windows()
	within := make([]int, len(spans)) // rows with one of their key before them
	for _, rows := range log {
		ids := make([]uint64, rows.NumRows())
		if err := reader.Keys(ids, 1, rows.Column(rows.Schema().FieldIndices(name)[0])); err != nil {
			return nil, err
		}
		for _, id := range ids {
			t := times[n]
			n++
			if t == feature.NoTime {
				continue
			}
			if before, ok := last[id]; ok {
				for i, w := range spans {
					if t-before <= w.Milliseconds() {
						within[i]++
					}
				}
			}
			last[id] = t
		}
	}
	k := &Key{Column: name, Again: float64(n) / float64(max(1, len(last)))}
	if len(last) < leastKeys || k.Again < leastAgain {
		return nil, nil
	}
	whole := slices.Max(times) - slices.Min(times)
	for i, w := range spans {
		share := float64(within[i]) / float64(n)
		if share < fewest || share > most || 3*w.Milliseconds() > whole || len(k.counts) == mostWindows {
			continue
		}
		if m := (tidemill.MemorySpec{Name: name + "_" + windowed.Span(w), Count: windowed.AllRows, By: []string{name}, Within: w}); !schema.HasField(m.Name) {
			k.counts = append(k.counts, m)
		}
	}
	if k.counts == nil {
		return nil, nil
	}
	return k, nil
}

// compare returns by which share the second half of the rows lost less with than without, and how many standard errors that is. Rows that
// follow one another are alike, so it goes by stretches of them.
func compare(without, with []float64) (gain, sure float64) {
	from := len(without) / 2
	var n, mean, square, less, loss float64
	for k := range stretches {
		sum := 0.0
		for i := from + k*(len(without)-from)/stretches; i < from+(k+1)*(len(without)-from)/stretches; i++ {
			if d := without[i] - with[i]; d == d {
				sum, loss = sum+d, loss+without[i]
			}
		}
		n++
		by := sum - mean
		mean += by / n
		square += by * (sum - mean)
		less += sum
	}
	if !(loss > 0) || !(square > 0) {
		return 0, 0
	}
	return less / loss, mean / math.Sqrt(square/(n-1)/n)
}
