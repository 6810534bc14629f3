package autospec

import "github.com/apache/arrow-go/v18/arrow"

// RowNumberColumns returns the integer columns that just number the rows.
func RowNumberColumns(schema *arrow.Schema, rows []arrow.RecordBatch) []string {
	var out []string
	for _, f := range schema.Fields() {
		if c := readColumn(f, rows); c.kind == number {
			if facts := c.summarize(nil); facts.isRowNumber(f.Name, 0) {
				out = append(out, f.Name)
			}
		}
	}
	return out
}

// Values returns the number of distinct label values. Counting stops once it exceeds maxLabels.
func (l *Labels) Values() int { return len(l.counts) }
