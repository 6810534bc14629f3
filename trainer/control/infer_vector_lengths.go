package control

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// inferVectorLengths sets the length of each float-list feature that does not state one. It uses the length from the job's
// origin, or else the most frequent length in the topic.
func (j *inferredJob) inferVectorLengths(ctx context.Context) error {
	s, open := j.doc.Spec, map[string][]arrow.Array{} // the map collects sampled lists for each column of unknown length
	for i := range s.Features {
		f := &s.Features[i]
		at := j.info.Schema.FieldIndices(f.Column)
		if f.Length != 0 || len(at) != 1 || !feature.IsVector(j.info.Schema.Field(at[0]).Type) || f.MultiHot != nil {
			continue
		}
		if fixed, ok := j.info.Schema.Field(at[0]).Type.(*arrow.FixedSizeListType); ok {
			f.Length = int(fixed.Len())
		} else if j.origin != nil {
			was := j.origin.Spec.Features
			if k := slices.IndexFunc(was, func(o tidemill.FeatureSpec) bool { return o.Column == f.Column }); k >= 0 {
				f.Length = was[k].Length
			}
		}
		if f.Length == 0 {
			open[f.Column] = nil
		}
	}
	if len(open) == 0 {
		return nil
	}
	err := j.sampleEachPartition(ctx, sampleRows, func(rec arrow.RecordBatch) {
		for name := range open {
			for _, at := range rec.Schema().FieldIndices(name) {
				rec.Column(at).Retain()
				open[name] = append(open[name], rec.Column(at))
			}
		}
	})
	for name, lists := range open {
		length, _ := feature.MostCommonVectorLength(lists)
		rows.ReleaseAll(lists)
		for i := range s.Features {
			if f := &s.Features[i]; f.Column == name && f.Length == 0 && f.MultiHot == nil {
				f.Length = length
			}
		}
	}
	return err
}
