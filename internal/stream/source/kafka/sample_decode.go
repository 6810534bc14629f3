package kafka

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// This file decodes a sample of a topic, and tells the user what it found.

// decodedSample is the result of decoding a sample.
type decodedSample struct {
	// rows counts the decoded rows, and bad the unreadable records. usable is the largest number of values that any one
	// column has.
	rows, usable, bad int
	operations        map[string]int // number of records by their operation, which is "" if they name none
	unavailable       int            // number of records that were skipped for a placeholder
	firstBad          error          // error of the first unreadable record
	empty             []string       // columns without a value in any row
}

func (f *recordFormat) decodeSample(records []*kgo.Record) (tr decodedSample, err error) {
	counting := *f
	tr.operations = map[string]int{}
	counting.changes.seen = func(op string) { tr.operations[op]++ }
	d, err := counting.decoder(memory.DefaultAllocator)
	if err != nil {
		return tr, err
	}
	defer d.Release()
	for _, r := range records {
		if err := d.Add(r); errors.Is(err, skippedRecordError(tidemill.Unavailable)) {
			tr.unavailable++
		} else if err != nil && !errors.As(err, new(skippedRecordError)) {
			tr.bad++
			if tr.firstBad == nil {
				tr.firstBad = fmt.Errorf("offset %d of partition %d: %w", r.Offset, r.Partition, err)
			}
		}

	}
	rec := d.Take()
	defer rec.Release()
	tr.rows = int(rec.NumRows())
	for i, c := range rec.Columns() {
		tr.usable = max(tr.usable, tr.rows-c.NullN())
		if tr.rows > 0 && c.NullN() == tr.rows {
			tr.empty = append(tr.empty, rec.ColumnName(i))
		}
	}
	return tr, nil
}

// explainNoUsableRows explains why no record of the sample gives a usable row.
func (tr *decodedSample) explainNoUsableRows(f *recordFormat, records []*kgo.Record) string {
	if tr.bad >= tr.rows {
		return tr.firstBad.Error()
	}
	return "they have no value in any of the columns, such as " + f.describeEmptyColumn(tr.empty[0], records)
}

// describeEmptyColumn formats the name of a column that has no value in the sample, for an error message. If the records have no
// such field, it adds a suggestion based on the fields that they have.
func (f *recordFormat) describeEmptyColumn(column string, records []*kgo.Record) string {
	if s, _ := f.dataTypeOfSample(records); s != nil && !isMetadataColumn(column) {
		if _, found, _ := s.fieldForColumn(strings.TrimPrefix(column, "payload."), nil); found == nil {
			return fmt.Sprintf("%q (%s)", column, s.missingColumnAdvice(column))
		}
	}
	return fmt.Sprintf("%q", column)
}

func (tr *decodedSample) notes(f *recordFormat, records []*kgo.Record) (notes []string) {
	if tr.bad > 0 {
		notes = append(notes, fmt.Sprintf("%d of %d sampled records cannot be read, such as %v", tr.bad, len(records), tr.firstBad))
	}
	if len(tr.empty) > 0 {
		names := slices.Clone(tr.empty)
		for i := range min(len(names), 3) {
			names[i] = f.describeEmptyColumn(names[i], records)
		}
		notes = append(notes, fmt.Sprintf("these columns have no value in any of %d sampled records: %s", tr.rows, joinNamesTruncated(names)))
	}
	if n := tr.operations["u"]; n > 0 && f.changes.updates == "" {
		notes = append(notes, fmt.Sprintf("%d of %d sampled records are updates. Each counts as a new row; stream.kafka.updates: skip leaves them out", n, len(records)))
	}
	if tr.unavailable > 0 {
		notes = append(notes, fmt.Sprintf("%d of %d sampled records are skipped, because they hold Debezium's placeholder for an unchanged value: %s", tr.unavailable, len(records), errtext.PlaceholderRemedy))
	}
	if tr.operations["u"] > 0 && slices.ContainsFunc(tr.empty, func(name string) bool { return strings.HasPrefix(name, "before.") }) {
		notes = append(notes, "the updates lack the row before the change: "+errtext.PlaceholderRemedy)
	}
	unnamed := tr.operations[""] > 0 && tr.operations["c"]+tr.operations["r"]+tr.operations["u"] == 0
	const flattened = "stream.kafka.%s has no effect, because no sampled record names its operation. If Debezium flattens them, set %s in its transform"
	if unnamed && f.changes.updates == tidemill.ChangeSkip {
		notes = append(notes, fmt.Sprintf(flattened, "updates: skip", "add.fields=op"))
	}
	if unnamed && tr.operations["d"] == 0 && f.changes.deletes == tidemill.ChangeKeep {
		notes = append(notes, fmt.Sprintf(flattened, "deletes: keep", "add.fields=op and delete.tombstone.handling.mode=rewrite"))
	}
	return notes
}
