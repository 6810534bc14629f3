package source

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
)

// MaxNameLength is the maximum length, in bytes, of the name of a topic or a retention holder.
const MaxNameLength = 128

// MaxKafkaNameLength is the maximum length of a Kafka topic's name, in bytes.
const MaxKafkaNameLength = 249

// CheckName returns tidemill.ErrInvalid unless name has 1 to MaxNameLength characters of A-Z a-z 0-9 _ . -, and is
// neither "." nor "..". The argument what is the kind of object to mention in the error, such as "topic".
func CheckName(what, name string) error { return CheckNameWithMaxLength(what, name, MaxNameLength) }

// CheckNameWithMaxLength is like CheckName, but takes the maximum length as an argument.
func CheckNameWithMaxLength(what, name string, most int) error {
	remedy := fmt.Sprintf("use 1 to %d characters of A-Z a-z 0-9 _ . -", most)
	if name == "" {
		return tidemill.Invalid("the %s has no name", remedy, what)
	}
	if len(name) > most {
		return tidemill.Invalid("the %s name is too long (%d bytes)", remedy, what, len(name))
	}
	for _, r := range name {
		switch {
		case r >= 'A' && r <= 'Z', r >= 'a' && r <= 'z', r >= '0' && r <= '9', r == '_', r == '.', r == '-':
		default:
			return tidemill.Invalid("the %s name %q contains the invalid character %q", remedy, what, name, r)
		}
	}
	if name == "." || name == ".." {
		return tidemill.Invalid("the %s name %q is reserved for directories", remedy, what, name)
	}
	return nil
}

// NotFound returns Open's error for a missing topic. The message suggests names from topics, the list of existing
// topics.
func NotFound(topic string, topics []string) error {
	if near := tidemill.Nearest(topic, topics); near != "" {
		return fmt.Errorf("topic %q: %w (did you mean %q?)", topic, tidemill.ErrNotFound, near)
	}
	if len(topics) == 0 {
		return fmt.Errorf("topic %q: %w (the stream has no topics yet)", topic, tidemill.ErrNotFound)
	}
	const few = 5
	shown := topics[:min(few, len(topics))]
	more := ""
	if len(topics) > few {
		more = fmt.Sprintf(" and %d more", len(topics)-few)
	}
	return fmt.Errorf("topic %q: %w (there are: %s%s)", topic, tidemill.ErrNotFound, strings.Join(shown, ", "), more)
}

// MaxPartitions is the maximum number of partitions in a topic.
const MaxPartitions = 1024

// CheckPartitionCount returns tidemill.ErrInvalid unless a topic may have n partitions; 0 means
// the default.
func CheckPartitionCount(topic string, n int) error {
	if n < 0 || n > MaxPartitions {
		return tidemill.Invalid("topic %q: %d partitions", "use 1 to 1024", topic, n)
	}
	return nil
}

// CheckSamePartitionCount returns tidemill.ErrInvalid if an existing topic's number of partitions differs from the requested
// number. A request for 0 accepts any number.
func CheckSamePartitionCount(topic string, has, want int) error {
	if want != 0 && has != want {
		remedy := "keep the current number of partitions, or use another topic"
		if want > has {
			remedy = "add partitions with `tidemill topic " + topic + " --partitions " + strconv.Itoa(want) + "`"
		}
		return tidemill.Invalid("topic %q has %d partitions, not %d", remedy, topic, has, want)
	}
	return nil
}

// CheckPartitionIndex returns tidemill.ErrInvalid unless p is one of a topic's n partitions.
func CheckPartitionIndex(topic string, p, n int) error {
	if p < 0 || p >= n {
		return tidemill.Invalid("topic %q has no partition %d", "", topic, p)
	}
	return nil
}

// CheckOffset returns tidemill.ErrInvalid unless a reader may start at offset.
func CheckOffset(topic string, p int, offset, first, next int64) error {
	if offset < first || offset > next {
		remedy := "start at an offset in that range"
		if offset < first {
			remedy = "the older rows were dropped; start at the first available offset"
		}
		return tidemill.Invalid("topic %q partition %d holds offsets [%d,%d), but offset %d was requested", remedy, topic, p, first, next, offset)
	}
	return nil
}

// CheckPartitionGrowth returns tidemill.ErrInvalid unless a topic may change from its current number of partitions (has) to the
// requested number (want).
func CheckPartitionGrowth(topic string, has, want int) error {
	if err := CheckPartitionCount(topic, want); err != nil {
		return err
	}
	if want < has {
		return tidemill.Invalid("topic %q has %d partitions and cannot shrink to %d", "partitions can only be added", topic, has, want)
	}
	return nil
}

// CheckCut returns tidemill.ErrInvalid unless cut has offsets for at most n partitions.
func CheckCut(topic string, cut tidemill.Cut, n int) error {
	if len(cut) > n {
		return tidemill.Invalid("topic %q has %d partitions, but the cut has %d offsets", "give one offset per partition", topic, n, len(cut))
	}
	for p, o := range cut {
		if o < 0 {
			return tidemill.Invalid("the cut has offset %d for partition %d", "offsets begin at 0", o, p)
		}
	}
	return nil
}

// DeletedByRetentionError returns the error for an offset whose row retention has deleted. first is the oldest offset that is still
// available.
func DeletedByRetentionError(topic string, p int, offset, first int64) error {
	return fmt.Errorf("topic %q partition %d: rows from offset %d on were dropped; the first available offset is %d: %w", topic, p, offset, first, tidemill.ErrNotFound)
}
