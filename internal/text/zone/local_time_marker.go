package zone

import "github.com/apache/arrow-go/v18/arrow"

// key is the column metadata key that records how a column's times were written. The value "none" means local times
// without a zone, as in text files, which were read as if in UTC. The value "UTC" means instants, for a column whose
// type has no time zone.
const key = "tidemill.zone"

var without, moments = arrow.NewMetadata([]string{key}, []string{"none"}), arrow.NewMetadata([]string{key}, []string{"UTC"})

// MarkColumnAsLocalTime returns f with metadata that marks its values as local times, written with no time zone.
func MarkColumnAsLocalTime(f arrow.Field) arrow.Field { f.Metadata = without; return f }

// MarkColumnAsInstants marks a column as holding instants, even if its type has no time zone.
func MarkColumnAsInstants(f arrow.Field) arrow.Field { f.Metadata = moments; return f }

// Keep returns only the zone marker in a column's metadata, as set by MarkColumnAsLocalTime or MarkColumnAsInstants. The result is empty if there
// is none.
func Keep(f arrow.Field) (md arrow.Metadata) {
	for _, md := range []arrow.Metadata{without, moments} {
		if v, ok := f.Metadata.GetValue(key); ok && v == md.Values()[0] {
			return md
		}
	}
	return md
}

// IsLocalTimeColumn reports whether a column holds wall-clock times without a zone.
func IsLocalTimeColumn(f arrow.Field) bool {
	t, ok := f.Type.(*arrow.TimestampType)
	if v, marked := f.Metadata.GetValue(key); ok && marked {
		return v == "none"
	}
	return ok && t.TimeZone == ""
}
