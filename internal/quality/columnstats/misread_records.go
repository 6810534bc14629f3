package columnstats

import (
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/text/numtext"
)

// This file finds signs that a producer's records are not read as it means them.

// suspiciousTextCounts counts the suspicious values of a text column.
type suspiciousTextCounts struct {
	base64       numtext.Base64Detector
	placeholders int
}

func (c *PresenceCounts) countSuspiciousTexts(name string, column arrow.Array) {
	a, ok := column.(*array.String)
	if !ok {
		return
	}
	if c.texts[name] == nil {
		c.texts[name] = &suspiciousTextCounts{}
	}
	t := c.texts[name]
	for i := range a.Len() {
		t.base64.Add([]byte(a.Value(i)))
		if a.Value(i) == "__debezium_unavailable_value" {
			t.placeholders++
		}
	}
}

// CountRecordOfOtherType counts a record of a type that the job does not read.
func (c *PresenceCounts) CountRecordOfOtherType() { c.others++ }

// HasTooLittleData reports whether c has too little for any finding.
func (c *PresenceCounts) HasTooLittleData() bool { return c.rows == 0 && c.others < minGoneRows }

func (c *PresenceCounts) misreadRecordFindings() (out []DataQualityFinding) {
	if c.rows == 0 && c.others >= minGoneRows {
		out = append(out, DataQualityFinding{Kind: Column, What: fmt.Sprintf("the newest %d records all have other types than stream.kafka.message: did a producer rename the type?", c.others)})
	}
	for _, name := range c.names {
		switch t := c.texts[name]; {
		case t == nil:
		case t.placeholders > 0:
			out = append(out, DataQualityFinding{Column, name, fmt.Sprintf(
				"column %q holds Debezium's placeholder for an unchanged value in %d of the newest %d rows: in PostgreSQL, run ALTER TABLE … REPLICA IDENTITY FULL", name, t.placeholders, c.rows)})
		case t.base64.LooksLikeEncodedDecimals():
			out = append(out, DataQualityFinding{Column, name, numtext.Base64Notice(name)})
		}
	}
	return out
}
