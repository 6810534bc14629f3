package lease

import (
	"context"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
)

// Entry is one key at one revision.
type Entry struct {
	Key   string
	Value []byte // the receiver owns this slice
	// Revision orders all writes to a store. For a deleted entry it is the last revision that Watch delivered.
	Revision uint64
	Deleted  bool // whether the entry was deleted or expired; only Watch delivers such entries
}

// Options configures a store.
type Options struct {
	// TTL is the time after which an entry expires unless it is rewritten; 0 means never. It must be a whole number of
	// seconds (a JetStream restriction) between 1 s and one day. All processes that open the store must use the same
	// value.
	TTL time.Duration
}

// Validate rejects a TTL that not every Store implementation supports.
func (o Options) Validate() error {
	if o.TTL != 0 && (o.TTL < time.Second || o.TTL > 24*time.Hour || o.TTL%time.Second != 0) {
		return tidemill.Invalid("a lease store does not support a TTL of %v", "use whole seconds from 1s to 24h, or 0 for entries that never expire", o.TTL)
	}
	return nil
}

// Store is a compare-and-set store for values of at most 1 MiB. It is safe for concurrent use. A revision passed to a
// method must be one that the store returned for that key. Any error other than those documented here wraps
// tidemill.ErrUnavailable, and means that the write may or may not have happened.
type Store interface {
	// Create writes a new key and returns its revision. It returns tidemill.ErrExists if the key exists.
	Create(ctx context.Context, key string, value []byte) (uint64, error)
	// Update replaces the entry if its current revision is rev, restarts its TTL, and returns the new revision. It
	// returns tidemill.ErrConflict if the entry has been written, deleted or has expired since rev.
	Update(ctx context.Context, key string, value []byte, rev uint64) (uint64, error)
	// Delete removes the entry whose current revision is rev, or returns tidemill.ErrConflict.
	Delete(ctx context.Context, key string, rev uint64) error
	// Get returns an entry, or tidemill.ErrNotFound. On a replicated store the result may be stale, so base decisions
	// on a successful compare-and-set, never on a read.
	Get(ctx context.Context, key string) (Entry, error)
	// List returns the entries whose keys begin with prefix, sorted by key. As with Get, the result may be stale.
	List(ctx context.Context, prefix string) ([]Entry, error)
	// Watch delivers the current entries whose keys begin with prefix, then an Entry with an empty Key to mark that it
	// has caught up, then changes. A slow reader may get only the last of several changes to a key. A deletion or
	// expiry is delivered once, with Deleted set, if the entry was delivered before. The watch survives reconnections
	// and the replacement of the store, and then delivers the changes that it missed. The channel is closed when ctx
	// ends or the store is closed.
	Watch(ctx context.Context, prefix string) (<-chan Entry, error)
	// Incarnation returns an identifier that changes whenever the store loses its contents and restarts empty.
	Incarnation(ctx context.Context) (string, error)
	// TTL returns the TTL given when the store was opened, or the one passed to Lasting.
	TTL() time.Duration
	// Lasting returns a view of the same store with a different TTL, in whole seconds. Entries that are created or
	// updated through the view expire after that time.
	Lasting(ttl time.Duration) Store
	// Close ends all watches. It does not delete anything.
	Close() error
}

// maxKey is the maximum key length. A key of this length plus a store's prefix fits every store's limits.
const maxKey = 256

// MaxValue is the maximum size of a value, in bytes.
const MaxValue = 1 << 20

// Check rejects keys and values that not every Store implementation supports. A key has 1 to 256 characters from
// [A-Za-z0-9-_=/.], has no empty part between dots, and does not begin with "_".
func Check(key string, value []byte) error {
	if err := invalidKeyReason(key); err != "" {
		return tidemill.Invalid("key %.80q %s", "use 1 to 256 of letters, digits, - _ = / and single dots inside", key, err)
	}
	if len(value) > MaxValue {
		return tidemill.Invalid("the value of %s has %d bytes, more than %d", "keep large data in the object store and its name here",
			key, len(value), MaxValue)
	}
	return nil
}

func invalidKeyReason(key string) string {
	switch {
	case key == "":
		return "is empty"
	case len(key) > maxKey:
		return "is too long"
	case key[0] == '_':
		return "begins with an underscore, which is reserved for the store"
	case key[0] == '.' || key[len(key)-1] == '.' || strings.Contains(key, ".."):
		return "has an empty part between dots"
	}
	for i := 0; i < len(key); i++ {
		c := key[i]
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
		case c == '-', c == '_', c == '=', c == '/', c == '.':
		default:
			return "has a character that is not allowed"
		}
	}
	return ""
}
