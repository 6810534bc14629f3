package warmstart

import (
	"errors"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// A graph file identifies each trained embedding row by a column value. This file converts these values into the keys of the
// job's tables.

// tableFeatures holds the features that look up rows in one embedding table. keyFuncs[i] computes the table key of a value
// for the feature featureNames[i].
type tableFeatures struct {
	tableName    string
	featureNames []string
	keyFuncs     []feature.KeyFunc
}

// keyOf returns the key of a value. ok is false if no feature's column can hold the value.
func (f *tableFeatures) keyOf(value string) (key uint64, ok bool, err error) {
	first := ""
	for i, keyOf := range f.keyFuncs {
		own, valid := keyOf(value)
		switch {
		case !valid:
		case !ok:
			key, ok, first = own, true, f.featureNames[i]
		case own != key:
			return 0, false, tidemill.Invalid("features %q and %q both use table %q, and give the value %.100q different ids",
				"give both features hash: {} and ids: "+f.tableName+", and columns of the same type", first, f.featureNames[i], f.tableName, value)
		}
	}
	return key, ok, nil
}

// assignKeys computes the key of each trained row of table t, and stores the results in g.keyedRowsByTable[t]. uses[i] is true if sparse
// field i of the plan looks up rows in that table.
func (g *GraphStart) assignKeys(plan *feature.Plan, t int, uses []bool) error {
	features := tableFeatures{tableName: g.graphFile.Manifest.Tables[t].Name}
	for field, name := range plan.Shape().FieldNames {
		if !uses[field] {
			continue
		}
		keys, err := plan.KeysOfValues(field)
		if in, ok := errors.AsType[*tidemill.InputError](err); ok {
			return tidemill.Invalid("the trained rows of table %q cannot be used: %s", in.Remedy, features.tableName, in.What)
		} else if err != nil {
			return err
		}
		features.featureNames = append(features.featureNames, name)
		features.keyFuncs = append(features.keyFuncs, keys)
	}
	rows := &g.graphFile.Rows[t]
	rowOf := make(map[uint64]int, len(rows.Values))
	var impossible []string
	for i, value := range rows.Values {
		key, ok, err := features.keyOf(value)
		if err != nil {
			return err
		}
		switch earlier, taken := rowOf[key]; {
		case !ok:
			impossible = append(impossible, value)
		case !taken:
			rowOf[key] = i
			g.keyedRowsByTable[t] = append(g.keyedRowsByTable[t], keyedRow{key, i})
		case !rows.EqualRows(earlier, i):
			return tidemill.Invalid("the values %.100q and %.100q have different trained rows in table %q, and feature %q gives them the same id",
				"give the feature hash: {} without buckets or a vocabulary, and export one row for each distinct value or bucket",
				rows.Values[earlier], value, features.tableName, features.featureNames[0])
		}
	}
	if len(impossible) == 0 {
		return nil
	}
	what := fmt.Sprintf("%d of the %d values of table %q, such as %.100q, cannot occur in the column of feature %q",
		len(impossible), len(rows.Values), features.tableName, impossible[0], features.featureNames[0])
	const remedy = "export the values as the topic holds them"
	if len(rowOf) == 0 {
		return tidemill.Invalid("%s", remedy, what)
	}
	g.addNote("%s, so their trained rows are left out. To keep them, %s", what, remedy)
	return nil
}
