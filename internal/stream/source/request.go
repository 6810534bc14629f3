package source

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"
)

// This file supports requests: small inputs, such as one event, of which a topic may get thousands a second.

// RequestPrefix marks key prefixes that belong to a single request. The number of such prefixes is unbounded, so a
// driver may forget one after many later appends to the partition. A driver need only remember the last key of such a
// prefix, and may refuse an earlier key.
const RequestPrefix = "tidemill-request:"

// hashedRequestPrefix begins the prefix of a request of which only the hash is known.
const hashedRequestPrefix = RequestPrefix + "#"

// IsRequestPrefix reports whether a key prefix belongs to a request.
func IsRequestPrefix(prefix string) bool { return strings.HasPrefix(prefix, RequestPrefix) }

// RequestPrefixHash returns the hash that identifies the key prefix of a request.
func RequestPrefixHash(prefix string) uint64 {
	if digits, ok := strings.CutPrefix(prefix, hashedRequestPrefix); ok {
		if hash, err := strconv.ParseUint(digits, 16, 64); err == nil {
			return hash
		}
	}
	return xxh3.HashString(prefix)
}

// HashedRequestPrefix returns a prefix whose RequestPrefixHash is hash.
func HashedRequestPrefix(hash uint64) string {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], hash)
	return hashedRequestPrefix + hex.EncodeToString(b[:])
}

// A RequestOpener is a Stream that can open a topic for one request with few round trips to its server.
type RequestOpener interface {
	// OpenForRequest opens a topic that this process has used before. If ok is false, the caller must use Open.
	//
	// info has no offsets, and may be a moment old: the topic may have more columns, or may have been deleted. The
	// Topic's LastKey may miss a key that Append then finds. Append returns tidemill.ErrExists for such a key.
	OpenForRequest(ctx context.Context, topic string) (t Topic, info Info, ok bool)
}

// A Compactor is a Topic that has a compact format for small appends, which earlier releases cannot read.
type Compactor interface {
	// UseCompactMessages makes the topic use that format from now on, unless a node cannot read it.
	UseCompactMessages(ctx context.Context)
}
