package rows

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// This file handles the metadata that says what a column's values mean: the unit of numbers, and the zone of times.

const unitKey = "tidemill.unit"

// Unit returns the unit of a column's numbers, such as kg, % or €. It is "" if no unit is known.
func Unit(f arrow.Field) string {
	unit, _ := f.Metadata.GetValue(unitKey)
	return unit
}

// LogUnit returns the unit to which a log's values were converted, or "" if the column has no such unit.
func LogUnit(f arrow.Field) string {
	switch unit := Unit(f); unit {
	case "milliseconds", "bytes", "messages":
		return unit
	}
	return ""
}

// UnitMetadata returns the metadata of a column for which Unit returns unit.
func UnitMetadata(unit string) arrow.Metadata {
	return arrow.NewMetadata([]string{unitKey}, []string{unit})
}

// KeptMetadata returns the part of a column's metadata that a topic stores: the unit, or the zone marker.
func KeptMetadata(f arrow.Field) arrow.Metadata {
	if unit := Unit(f); unit != "" {
		return UnitMetadata(unit)
	}
	return zone.Keep(f)
}

// CheckUnitAndZone returns tidemill.ErrInvalid if the values of column f would mean something else in the column earlier. That is
// the case if the two have different units, or if one has local times and the other instants.
func CheckUnitAndZone(earlier, f arrow.Field) error {
	if was, is := Unit(earlier), Unit(f); was != "" && is != "" && was != is {
		return tidemill.Invalid("column %q is in %s here, and in %s in the earlier rows", "convert the values to "+was+", or give the column another name", f.Name, is, was)
	}
	local := zone.IsLocalTimeColumn(earlier)
	switch {
	case earlier.Type.ID() != arrow.TIMESTAMP || f.Type.ID() != arrow.TIMESTAMP || local == zone.IsLocalTimeColumn(f):
		return nil
	case local:
		return tidemill.Invalid("the times in column %q have a zone or an offset from UTC, and those of the earlier rows have none",
			"write them without one, in the local time of the earlier rows, or use another topic", f.Name)
	}
	return tidemill.Invalid("the times in column %q have no zone or offset from UTC, and those of the earlier rows have one",
		"add their zone or offset, or use another topic", f.Name)
}
