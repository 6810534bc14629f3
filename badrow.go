package tidemill

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// Causes for which a row is bad and is not trained on. All of them are permanent: a transient failure never makes a row
// bad.
const (
	BadDecode   = "decode"   // the stored record does not match the topic's schema
	BadValue    = "value"    // a feature's number is not finite or too large, or its text is not UTF-8
	BadLabel    = "label"    // the label is null, not finite, or not among the values that the spec lists
	BadWeight   = "weight"   // the row's weight is negative or not finite
	BadTime     = "time"     // the event time is written as text and cannot be read
	BadGradient = "gradient" // the row's loss or gradient is not finite with the parameters of its round
)

// Unlabelled is the cause for rows that a job skips because they have no label (LabelSpec.Missing). They are not bad
// rows: they do not go to the dead-letter topic and do not count against the budget.
const Unlabelled = "unlabelled"

// Excluded is the cause for rows that a job skips because its condition (Spec.Where) is not true for them. They are not
// bad rows.
const Excluded = "excluded"

// Deleted and Updated are the causes for Kafka records that a job skips: deletes and tombstones (KafkaSpec.Deletes),
// and updates (KafkaSpec.Updates). They are not bad rows.
const (
	Deleted = "deleted"
	Updated = "updated"
)

// OtherType and Unavailable are further causes for Kafka records that a job skips: those of another type than
// KafkaSpec.Message, and those in which a column that the job uses holds Debezium's placeholder for an unchanged value.
const (
	OtherType   = "other_type"
	Unavailable = "unavailable"
)

// Repeated is the cause for duplicate rows that a job skips (Spec.Dedup). Earlier is the cause for rows that it skips
// because their event time is before StreamSpec.FromEventTime, or because StreamSpec.History has them.
const (
	Repeated = "repeat"
	Earlier  = "earlier"
)

// Unsampled is the cause for negatives that a job skips because they are not in its sample (TrainSpec.Negatives).
const Unsampled = "unsampled"

// PassedOver reports whether rows with this cause are only skipped and counted, and are not bad rows.
func PassedOver(cause string) bool {
	switch cause {
	case Unlabelled, Excluded, Deleted, Updated, OtherType, Unavailable, Repeated, Earlier, Unsampled:
		return true
	}
	return false
}

// NoLabel reports whether text is a common spelling of a missing label, such as NA or ?.
func NoLabel(text string) bool {
	if text = strings.TrimSpace(text); len(text) > len("null") {
		return false
	}
	switch strings.ToLower(text) {
	case "", "?", "na", "n/a", "nan", "null", "-":
		return true
	}
	return false
}

// BadCauses lists the causes of bad rows.
func BadCauses() []string {
	return []string{BadDecode, BadValue, BadLabel, BadWeight, BadTime, BadGradient}
}

// BadBudget is the number of bad rows that a job tolerates before it pauses: either a count (Rows) or a Fraction of the
// rows read. The other field is 0. In JSON and YAML it is a number, or text such as "1%".
type BadBudget struct {
	Rows     int64
	Fraction float64 // share of the rows read, in (0, 1]
}

// budgetBase is the minimum number of rows to which a fractional budget is applied, so that one bad row among the first
// ten does not pause the job.
const budgetBase = 1000

// Allows reports whether the budget covers the given number of bad rows, out of the number of rows read.
func (b BadBudget) Allows(bad, read int64) bool {
	if b.Fraction > 0 {
		return float64(bad) <= b.Fraction*float64(max(read, budgetBase))
	}
	return bad <= b.Rows
}

// IsZero reports whether b is unset.
func (b BadBudget) IsZero() bool { return b == BadBudget{} }

func (b BadBudget) String() string {
	if b.Fraction > 0 {
		return strconv.FormatFloat(100*b.Fraction, 'g', 12, 64) + "%"
	}
	return strconv.FormatInt(b.Rows, 10)
}

// ParseBadBudget reads a number of rows, at least 1, or a percentage above 0 and at most 100.
// The error wraps ErrInvalid.
func ParseBadBudget(s string) (BadBudget, error) {
	const remedy = "write a number of rows such as 1000, or a percentage such as 1%"
	if share, ok := strings.CutSuffix(strings.TrimSpace(s), "%"); ok {
		f, err := strconv.ParseFloat(strings.TrimSpace(share), 64)
		if err != nil || !(f > 0 && f <= 100) {
			return BadBudget{}, Invalid("%q is not a valid percentage of rows", remedy, s)
		}
		return BadBudget{Fraction: f / 100}, nil
	}
	n, err := strconv.ParseInt(strings.ReplaceAll(strings.TrimSpace(s), "_", ""), 10, 64)
	if err != nil || n < 1 {
		return BadBudget{}, Invalid("%q is not a valid number of rows", remedy, s)
	}
	return BadBudget{Rows: n}, nil
}

// MarshalJSON implements json.Marshaler.
func (b BadBudget) MarshalJSON() ([]byte, error) {
	if b.Fraction > 0 {
		return json.Marshal(b.String())
	}
	return json.Marshal(b.Rows)
}

// UnmarshalJSON implements json.Unmarshaler.
func (b *BadBudget) UnmarshalJSON(data []byte) (err error) {
	var text string
	if json.Unmarshal(data, &text) == nil {
		*b, err = ParseBadBudget(text)
		return err
	}
	*b = BadBudget{}
	if err := json.Unmarshal(data, &b.Rows); err != nil {
		return fmt.Errorf("invalid limit for bad rows: %w", err)
	}
	return nil
}
