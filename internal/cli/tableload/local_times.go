package tableload

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/text/zone"
)

// findZone detects the time zone of the table's times, from the types of the timestamp columns or the UTC offsets of their values. It
// does nothing unless the job waits for delayed labels and names no zone.
//
// If isForTraining is true, findZone sets the detected zone in the job. If it is false, findZone only adds a note that advises the
// user to name the zone. It also adds such a note if the times have offsets that fit no known zone.
func (t *Table) findZone(isForTraining bool) {
	job := t.cfg.Job
	if job.Time.Zone != "" || job.Label.Delay.Time <= 0 {
		return
	}
	name, isLocal := t.cfg.Read.Offsets.Zone()
	if named := zoneOfColumns(t.schema); named != "" {
		name = named
	}
	switch {
	case name != "" && isForTraining:
		job.Time.Zone, t.Zone = name, name
		t.Notes = append(t.Notes, fmt.Sprintf("the times follow the clocks of %s, so hours and days are those of that zone; --zone names another", name))
	case name != "":
		t.Notes = append(t.Notes, fmt.Sprintf("the times follow the clocks of %[1]s, and the job's hours and days are those of UTC; write time.zone: %[1]s", name))
	case isLocal:
		t.Notes = append(t.Notes, "the times have an offset, and the job's hours and days are those of UTC; to follow the local clocks, name their zone with learn --zone or in time.zone")
	}
}

// zoneOfColumns returns the time zone in the types of the timestamp columns, as a Parquet file records it. It returns ""
// unless the columns name exactly one valid zone other than UTC.
func zoneOfColumns(schema *arrow.Schema) string {
	var names []string
	for _, f := range schema.Fields() {
		if typ, ok := f.Type.(*arrow.TimestampType); ok && !slices.Contains([]string{"", "UTC", "Etc/UTC"}, typ.TimeZone) {
			names = append(names, typ.TimeZone)
		}
	}
	if names = slices.Compact(names); len(names) != 1 {
		return ""
	}
	if _, err := zone.New(names[0]); err != nil {
		return ""
	}
	return names[0]
}
