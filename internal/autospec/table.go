package autospec

import "github.com/apache/arrow-go/v18/arrow"

// Counting returns the integer columns that just number the rows.
func Counting(schema *arrow.Schema, rows []arrow.RecordBatch) []string {
	var out []string
	for _, f := range schema.Fields() {
		if c := read(f, rows); c.kind == number {
			if facts := c.factsOf(nil); facts.isRowNumber(f.Name, 0) {
				out = append(out, f.Name)
			}
		}
	}
	return out
}

// Values returns the number of distinct label values. Counting stops once it exceeds maxLabels.
func (l *Labels) Values() int { return len(l.counts) }
