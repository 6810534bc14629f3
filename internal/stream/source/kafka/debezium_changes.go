package kafka

import (
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
)

// This file has the rules for Debezium's change records. A change record is an envelope in which "op" names the
// operation on a table row, and "before" and "after" hold that row. Debezium can also flatten the envelope, and then
// adds "__op" and "__deleted" to the row.
//
// # Change records
//
// Whether a record is a row depends only on the record and the stored spec, so every replay agrees.
//
// Rejected:
//   - Updates that replace a row. A gradient cannot be taken back, and waiting for a row's last version needs a window, which a pipe
//     provides.
//   - Treating a record without any of the columns as bad. Topics that mix several types of event would pause their jobs.

// skippedRecordError is returned for a record that is deliberately not turned into a row. Its text is the cause,
// such as tidemill.Deleted.
type skippedRecordError string

func (e skippedRecordError) Error() string { return string(e) }

// updateDeletePolicy holds KafkaSpec.Updates and KafkaSpec.Deletes.
type updateDeletePolicy struct {
	updates, deletes string
	seen             func(op string) // is called with the operation of each record, or ""; may be nil
}

// checkOperation returns a skippedRecordError if the policy skips records with this operation. readsRow is true if the job reads a
// column from "after".
func (p updateDeletePolicy) checkOperation(op []byte, readsRow bool) error {
	if p.seen != nil {
		p.seen(string(op))
	}
	applies := p.deletes != "" || readsRow
	switch string(op) {
	case "u":
		if p.updates == tidemill.ChangeSkip {
			return skippedRecordError(tidemill.Updated)
		}
	case "d":
		if applies && p.deletes != tidemill.ChangeKeep {
			return skippedRecordError(tidemill.Deleted)
		}
	case "t", "m": // truncate and message events contain no row
		if applies {
			return skippedRecordError(tidemill.Deleted)
		}
	}
	return nil
}

// flattenedDebeziumOperation returns the operation of a flattened change record.
func flattenedDebeziumOperation(op []byte, deleted bool) []byte {
	if deleted {
		return []byte("d")
	}
	return op
}

// envelopeFields are the members of Debezium's envelope.
var envelopeFields = []string{"before", "after", "op", "source", "transaction", "ts_ms", "ts_us", "ts_ns"}

// isDebeziumEnvelopeColumn reports whether a column is part of the envelope and not of the changed row.
func isDebeziumEnvelopeColumn(column string) bool {
	head, _, _ := strings.Cut(column, ".")
	return head != "after" && slices.Contains(envelopeFields, head)
}

// isDebeziumEnvelope reports whether s is Debezium's envelope.
func (s *dataType) isDebeziumEnvelope() bool {
	op, after := s.fieldType("op"), s.fieldType("after")
	return op != nil && (op.kind == kindText || op.kind == kindEnum) && after != nil && after.kind == kindRecord &&
		(s.fieldType("before") != nil || s.fieldType("source") != nil)
}

// fieldForColumn returns the record field from which a column is read, and the field's position at each level of nesting. In a
// Debezium change record, a name that is not a value of the envelope is looked up in the changed row ("after"), and
// inRow is then true.
func (s *dataType) fieldForColumn(column string, reader *dataType) (path []int, found *dataType, inRow bool) {
	path, found = s.findNestedField(column, reader)
	if (found == nil || found.kind == kindRecord) && s.isDebeziumEnvelope() {
		if path, found := s.findNestedField("after."+column, reader); found != nil {
			return path, found, true
		}
	}
	return path, found, false
}
