package progress

import (
	"fmt"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// ExplainNoUsableRows returns a message that explains why a job has not trained on any row. counts holds the number of skipped
// rows by cause.
func ExplainNoUsableRows(s *tidemill.Spec, counts map[string]int64) string {
	var parts []string
	add := func(n int64, why string) {
		if n > 0 {
			parts = append(parts, numtext.Count(n)+" "+why)
		}
	}
	add(counts[tidemill.Unlabelled], fmt.Sprintf("without a label in column %q", s.Label.Column))
	add(counts[tidemill.Excluded], "excluded by where: "+s.Where)
	add(counts[tidemill.Deleted], "skipped as deletes or tombstones")
	add(counts[tidemill.Updated], "skipped as updates")
	add(counts[tidemill.OtherType], "of another type than stream.kafka.message")
	add(counts[tidemill.Unavailable], "with Debezium's placeholder for an unchanged value (in PostgreSQL, set the table's REPLICA IDENTITY to FULL)")
	add(counts[tidemill.Repeated], "skipped as repeats")
	add(counts[tidemill.Earlier], "before stream.from_event_time")
	for _, cause := range tidemill.BadCauses() {
		add(counts[cause], fmt.Sprintf("bad (%s)", cause))
	}
	if len(parts) == 0 {
		return fmt.Sprintf("no usable row: topic %s has no rows between the job's start and its end. Produce rows, or change stream.from, and submit the job again", s.Stream.Topic)
	}
	return fmt.Sprintf("no usable row in topic %s: %s. `tidemill topic %[1]s --head 5` shows how its rows are read", s.Stream.Topic, strings.Join(parts, ", "))
}
