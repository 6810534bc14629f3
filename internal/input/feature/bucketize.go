package feature

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
)

// maxEdges is the maximum number of bucket edges per feature. With more edges, hashing would do the same job.
const maxEdges = 100_000

// specifiedBucketEdges returns the edges that b specifies, or nil if they must be learned.
func specifiedBucketEdges(b *tidemill.Bucketize) []float64 {
	switch {
	case len(b.Edges) > 0:
		return slices.Clone(b.Edges)
	case len(b.Geometric) == 3:
		first, last, n := b.Geometric[0], b.Geometric[1], int(b.Geometric[2])
		edges := make([]float64, n)
		for i := range edges {
			edges[i] = first * math.Pow(last/first, float64(i)/float64(n-1))
		}
		edges[0], edges[n-1] = first, last
		return edges
	case len(b.Uniform) == 3:
		first, last, n := b.Uniform[0], b.Uniform[1], int(b.Uniform[2])
		edges := make([]float64, n)
		for i := range edges {
			t := float64(i) / float64(n-1)
			edges[i] = first*(1-t) + last*t
		}
		edges[0], edges[n-1] = first, last
		return edges
	}
	return nil
}

// quantileEdges returns the q-1 inner edges of q buckets with about equal counts, or equal weights if weights is not
// empty. It returns fewer edges if values repeat. It sorts sample in place.
func quantileEdges(sample, weights []float64, q int) []float64 {
	at := func(i int) float64 { return sample[i*len(sample)/q] }
	if len(weights) > 0 {
		at = weightedQuantiles(sample, weights, q)
	}
	slices.Sort(sample)
	edges := make([]float64, 0, q-1)
	last := sample[0]
	for i := 1; i < q; i++ {
		e := at(i)
		if e == last {
			// One value is frequent enough to fill more than a bucket, so put the next edge just above that value.
			above, _ := slices.BinarySearchFunc(sample, last, func(v, last float64) int {
				if v <= last {
					return -1
				}
				return 1
			})
			if above == len(sample) {
				break
			}
			e = sample[above]
		}
		if e > last {
			edges = append(edges, e)
			last = e
		}
	}
	return edges
}

// weightedQuantiles returns a function that gives the value below which i/q of the sample's weight lies. That function
// must be called with increasing i.
func weightedQuantiles(sample, weights []float64, q int) func(i int) float64 {
	order := make([]int, len(sample))
	total := 0.0
	for k := range order {
		order[k] = k
		total += weights[k]
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(sample[a], sample[b]) })
	sorted := make([]float64, len(order))
	for k, from := range order {
		sorted[k] = sample[from]
	}
	k, below := 0, weights[order[0]]
	return func(i int) float64 {
		for k+1 < len(order) && below <= float64(i)*total/float64(q) {
			k++
			below += weights[order[k]]
		}
		return sorted[k]
	}
}

// hashBucketEdges hashes learned edges, for mixing into the feature's seed.
func hashBucketEdges(edges []float64) uint64 {
	b := make([]byte, 0, 8*len(edges))
	for _, e := range edges {
		b = binary.LittleEndian.AppendUint64(b, math.Float64bits(e))
	}
	return xxh3.Hash(b)
}

// bucketIDs returns the ids of buckets 0..n.
func bucketIDs(dst []uint64, seed uint64, n int) []uint64 {
	dst = dst[:0]
	for k := 0; k <= n; k++ {
		dst = append(dst, hashNumber(seed, uint64(k)))
	}
	return dst
}

// bucketize writes the bucket id of each value of x to dst. That is ids[k], where k is the number of edges ≤ the value.
// A NaN gets the id for missing values, which is the last argument.
func bucketize(dst []uint64, x, edges []float64, ids []uint64, null uint64) {
	dst = dst[:len(x)]
	for i, v := range x {
		if v != v {
			dst[i] = null
			continue
		}
		lo, n := 0, len(edges)
		for n > 0 {
			half := n >> 1
			if edges[lo+half] <= v {
				lo += half + 1
				n -= half + 1
			} else {
				n = half
			}
		}
		dst[i] = ids[lo]
	}
}

// quantileState learns bucket edges. It collects samples until it freezes, and then holds the edges and their bucket
// ids.
type quantileState struct {
	frozen  bool
	samples []float64
	weights []float64 // weight of each sample; empty if the plan does not use row weights
	edges   []float64
	hash    uint64 // hash of the frozen edges
	ids     []uint64
}

// freezeQuantiles learns the edges from the samples.
func (s *State) freezeQuantiles(i int) {
	p, q := &s.plan.quantiles[i], &s.quantiles[i]
	s.setBucketEdges(i, quantileEdges(q.samples, q.weights, p.buckets))
	q.samples, q.weights = nil, nil
}

// setBucketEdges freezes quantile feature i with the given edges. s takes ownership of the slice.
func (s *State) setBucketEdges(i int, edges []float64) {
	q := &s.quantiles[i]
	q.frozen, q.edges, q.hash = true, edges, hashBucketEdges(edges)
	// The hash is part of the seed, so different edges give different ids.
	seed := tidemill.Mix(s.plan.fields[s.plan.quantiles[i].field].seed ^ q.hash)
	q.ids = bucketIDs(q.ids, seed, len(edges))
}

type quantileSettings struct {
	field   int
	buckets int
	rows    int
}

// appendQuantileSamples appends the batch's values for quantile feature i, up to the feature's learn_rows.
func (p *Plan) appendQuantileSamples(dst []byte, w *Workspace, rows arrow.RecordBatch, i, n int) ([]byte, error) {
	if w.quantileFrozen[i] {
		return putUint(dst, 0), nil
	}
	f := &p.fields[p.quantiles[i].field]
	arr, err := w.columnArray(rows, f.col)
	if err != nil {
		return dst, err
	}
	x := grow(&w.x, n)
	if err := f.numberTransform.loadAndTransform(x, w, arr); err != nil {
		return dst, columnError(p.columns[f.col].Name, err)
	}
	kept, weights := x[:0], w.kept[:0]
	bitmap, off := validityBitmap(arr)
	for k, v := range x {
		if bitmap != nil && !f.imputes && bitutil.BitIsNotSet(bitmap, off+k) {
			continue
		}
		if p.weighs {
			if w.weights[k] == 0 {
				continue
			}
			weights = append(weights, w.weights[k])
		}
		kept = append(kept, v)
	}
	w.kept = weights
	x = kept[:min(len(kept), p.quantiles[i].rows)]
	dst = putUint(dst, uint64(len(x)))
	for k, v := range x {
		if !isFinite(v) {
			return dst, tidemill.Invalid("column %q holds a value that is not finite", "drop the rows that Check reports first", p.columns[f.col].Name)
		}
		dst = putFloat(dst, v)
		if p.weighs {
			dst = putFloat(dst, float64(weights[k]))
		}
	}
	return dst, nil
}
