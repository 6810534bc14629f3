package snapshot

import (
	"slices"
	"testing"

	"gocloud.dev/blob/memblob"
)

// A version that differs from its predecessor in a few rows gets a delta in addition to its full tables. A version that
// deletes a row or changes many rows gets no delta.
func TestDelta(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	base := largeVersion(1)
	must(t, WriteVersion(ctx, b, base))
	next := func(number int64, change func(f *Frozen)) *VersionManifest {
		t.Helper()
		v := *base
		v.Version.Number, v.Over = number, 1
		v.Tables = slices.Clone(v.Tables)
		f := &v.Tables[2]
		f.IDs, f.Weights = slices.Clone(f.IDs), slices.Clone(f.Weights)
		change(f)
		must(t, WriteVersion(ctx, b, &v))
		m, err := ReadVersionManifest(ctx, b, "model", number)
		must(t, err)
		got, err := ReadVersion(ctx, b, "model", number)
		must(t, err)
		if !slices.Equal(got.Tables[2].IDs, f.IDs) || !sameBits(got.Tables[2].Weights, f.Weights) {
			t.Errorf("version %d is not whole", number)
		}
		return m
	}
	m := next(2, func(f *Frozen) {
		f.Weights[3*7] = 0.25
		f.Weights[3*70+2] = 0.25
		f.IDs, f.Weights = append(f.IDs, 1<<63), append(f.Weights, 1, 2, 3)
	})
	if m.Delta == nil || m.Delta.Base != 1 {
		t.Fatalf("version 2 has delta %+v", m.Delta)
	}
	d, err := ReadDelta(ctx, b, m, nil)
	must(t, err)
	if want := []uint64{base.Tables[2].IDs[7], base.Tables[2].IDs[70], 1 << 63}; !slices.Equal(d.Tables[2].IDs, want) || !slices.Equal(d.Tables[2].Weights[6:], []float32{1, 2, 3}) {
		t.Errorf("the delta has rows %v, %v; want %v", d.Tables[2].IDs, d.Tables[2].Weights, want)
	}
	if len(d.Tables[0].IDs) != 0 || !sameBits(d.Tensors[0].Values, base.Tensors[0].Values) {
		t.Error("the delta has rows that did not change, or lacks what is always whole")
	}
	if m := next(3, func(f *Frozen) { f.IDs, f.Weights = f.IDs[1:], f.Weights[3:] }); m.Delta != nil {
		t.Error("a version without a row of the base has a delta")
	}
	if m := next(4, func(f *Frozen) {
		for i := range f.Weights {
			f.Weights[i] = float32(i)
		}
	}); m.Delta != nil {
		t.Error("a version that differs in every row has a delta")
	}
}
