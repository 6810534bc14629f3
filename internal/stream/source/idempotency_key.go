package source

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
)

// MaxKeyLength is the maximum length of an append key, in bytes.
const MaxKeyLength = 1024

// SplitAppendKey splits an append key at its last '/' into a prefix and a sequence number. The number must be decimal,
// without sign or leading zeros.
func SplitAppendKey(key string) (prefix string, n int64, err error) {
	if err := checkKeyLength(key); err != nil {
		return "", 0, err
	}
	i := strings.LastIndexByte(key, '/')
	if i < 0 {
		return "", 0, tidemill.Invalid("append key %q has no '/'", keyRemedy, key)
	}
	if n, err = parseAppendKeyNumber(key, key[i+1:]); err != nil {
		return "", 0, err
	}
	return key[:i], n, nil
}

// FormatAppendKey returns the append key PREFIX/NUMBER. It is the inverse of SplitAppendKey.
func FormatAppendKey(prefix string, n int64) string {
	return prefix + "/" + strconv.FormatInt(n, 10)
}

// Key is a parsed idempotency key for Topic.Append. Its text form is PREFIX/NUMBER or PREFIX/AFTER..NUMBER.
type Key struct {
	Prefix string
	Number int64 // sequence number within the prefix; -1 if the append has no key
	// After makes the append conditional: the last key of the prefix must have this number. A prefix without keys
	// counts as 0. If After is -1, the append is unconditional. After is not stored.
	After int64
}

// ParseAppendKey parses an append key. The empty string stands for no key.
func ParseAppendKey(key string) (Key, error) {
	if key == "" {
		return Key{Number: -1, After: -1}, nil
	}
	if err := checkKeyLength(key); err != nil {
		return Key{}, err
	}
	k := Key{After: -1}
	stored := key
	if at := strings.LastIndexByte(key, '/') + 1; at > 0 {
		if after, number, ok := strings.Cut(key[at:], ".."); ok {
			var err error
			if k.After, err = parseAppendKeyNumber(key, after); err != nil {
				return Key{}, err
			}
			stored = key[:at] + number
		}
	}
	var err error
	k.Prefix, k.Number, err = SplitAppendKey(stored)
	if err == nil && k.After >= k.Number {
		err = tidemill.Invalid("append key %q: NUMBER must be greater than AFTER", keyRemedy, key)
	}
	return k, err
}

// StoredString returns the form in which k is stored and compared: PREFIX/NUMBER, or "" if there is no key.
func (k Key) StoredString() string {
	if k.Number < 0 {
		return ""
	}
	return FormatAppendKey(k.Prefix, k.Number)
}

// String formats k in the syntax that ParseAppendKey parses.
func (k Key) String() string {
	if k.After < 0 {
		return k.StoredString()
	}
	return fmt.Sprintf("%s/%d..%d", k.Prefix, k.After, k.Number)
}

// CheckFollowsLastKey returns ErrConflict if k is conditional and does not follow the last key appended under its prefix, that is,
// if k.After is not that key's number. The argument last is that number, or -1 if the prefix has no key. It must be
// below k.Number.
func (k Key) CheckFollowsLastKey(topic string, p int, last int64) error {
	if k.Number < 0 || k.After < 0 || max(0, last) == k.After {
		return nil
	}
	return fmt.Errorf("topic %q partition %d: key %q does not follow the last key, %q: another producer is appending the same input with different batch boundaries (read the last key again): %w",
		topic, p, k, FormatAppendKey(k.Prefix, max(0, last)), tidemill.ErrConflict)
}

// OutOfOrderError returns Append's error for a new key whose number is below that of the prefix's last key. The error is
// ErrConflict for a conditional key (AFTER..NUMBER), and ErrInvalid otherwise.
func (k Key) OutOfOrderError(topic string, p int, last int64) error {
	if k.After >= 0 {
		return k.CheckFollowsLastKey(topic, p, last)
	}
	return tidemill.Invalid("topic %q partition %d: key %q comes after %q", "append the keys of one prefix in order", topic, p, k.StoredString(), FormatAppendKey(k.Prefix, last))
}

const keyRemedy = "write it as PREFIX/NUMBER, or PREFIX/AFTER..NUMBER"

func checkKeyLength(key string) error {
	if len(key) > MaxKeyLength {
		return tidemill.Invalid("an append key has %d bytes, more than %d", keyRemedy, len(key), MaxKeyLength)
	}
	return nil
}

func parseAppendKeyNumber(key, digits string) (int64, error) {
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || n < 0 || strconv.FormatInt(n, 10) != digits {
		return 0, tidemill.Invalid("append key %q does not end in a decimal number", keyRemedy, key)
	}
	return n, nil
}
