package spec

import (
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// Moments adds the setting "part: weekday" to each feature that reads a time column without any transform, and returns
// one note per changed feature. A raw time never repeats, and as a plain number it is so large that the model could not
// learn.
func (d *Document) Moments(schema *arrow.Schema) []string {
	var notes []string
	if d.Open() || d.Spec.Architecture.Kind == tidemill.Graph {
		return nil
	}
	schema = feature.SchemaWithComputedColumns(d.Spec, schema)
	for i := range d.Spec.Features {
		f := &d.Spec.Features[i]
		if at := schema.FieldIndices(f.Column); len(at) != 1 || !isTimeType(schema.Field(at[0]).Type) || !HasNoTransform(f) {
			continue
		}
		f.Part = "weekday"
		notes = append(notes, fmt.Sprintf("%s: column %q holds times: its weekday is used; write part: hour for the hour", d.Place(fmt.Sprintf("features[%d].column", i)), f.Column))
	}
	if notes != nil {
		ApplyDefaults(d.Spec)
	}
	return notes
}

func isTimeType(t arrow.DataType) bool {
	return t.ID() == arrow.TIMESTAMP || t.ID() == arrow.DATE32 || t.ID() == arrow.DATE64
}

// HasNoTransform reports whether a feature uses its column without any transform.
func HasNoTransform(f *tidemill.FeatureSpec) bool {
	return !feature.HasFixedTransforms(f) && f.Standardize == nil && f.Bucketize == nil && f.Hash == nil && f.Vocabulary == nil && f.Part == "" && f.MultiHot == nil && !f.Raw && f.Length == 0
}
