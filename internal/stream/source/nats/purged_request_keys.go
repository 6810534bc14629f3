package nats

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file keeps the keys of recent requests when their messages are purged. They are saved in the bucket, in a ring of pages for
// each partition. The ring holds at least requestWindow keys, unless space is short.
//
// # Stored form
//
// Before a purge, the keys of the requests in its messages are added to a ring of 26 pages. A page is {"slot", "next", "keys"}. next is the
// offset after the rows of its last key, and orders the pages. A page is replaced only by one with a higher next.
//
// keys is base64, and holds up to 4,096 keys in log order. Each is the XXH3-64 of its prefix in 8 bytes, and four varints:
//
//  1. the key's number;
//  2. its message's sequence, minus that of the key before;
//  3. its first offset, minus the offset after the rows of the key before;
//  4. its number of rows.
//
// For the first key of a page, nothing is subtracted. A reader ignores keys whose sequence is not below the partition's first one.

const (
	keysPerPage = 4096
	keyPages    = requestWindow/keysPerPage + 2
)

// keyPage is the bucket entry for up to keysPerPage consecutive keys.
type keyPage struct {
	Slot int    `json:"slot"` // position in the ring
	Next int64  `json:"next"` // offset after the rows of the last key
	Keys []byte `json:"keys"`
}

// newKeyPage encodes keys, which are in log order and not empty.
func newKeyPage(slot int, keys []requestKey) keyPage {
	var b []byte
	var before requestKey
	for _, k := range keys {
		b = binary.LittleEndian.AppendUint64(b, k.hash)
		b = binary.AppendUvarint(b, uint64(k.number))
		b = binary.AppendUvarint(b, k.seq-before.seq)
		b = binary.AppendUvarint(b, uint64(k.rows.First-before.rows.Next))
		b = binary.AppendUvarint(b, uint64(k.rows.Next-k.rows.First))
		before = k
	}
	return keyPage{Slot: slot, Next: before.rows.Next, Keys: b}
}

// storedBytes returns about the size of the page's entry.
func (g keyPage) storedBytes() int64 { return int64(base64.StdEncoding.EncodedLen(len(g.Keys))) }

// decode returns the keys of a page, or none if it is malformed.
func (g keyPage) decode() (keys []requestKey) {
	var k requestKey
	for r := (rows.CompactReader{Rest: g.Keys}); len(r.Rest) > 0; {
		k.hash = r.Uint(8)
		k.number = int64(r.Uvarint())
		k.seq += r.Uvarint()
		k.rows.First = k.rows.Next + int64(r.Uvarint())
		k.rows.Next = k.rows.First + int64(r.Uvarint())
		if r.Failed {
			return nil
		}
		keys = append(keys, k)
	}
	return keys
}

// pagesToAdd returns the pages to write, in order, so that a ring with the given newest page also holds keys.
func pagesToAdd(newest keyPage, keys []requestKey) (pages []keyPage) {
	keys = slices.DeleteFunc(slices.Clone(keys), func(k requestKey) bool { return k.rows.First < newest.Next })
	if len(keys) == 0 {
		return nil
	}
	keys = keys[max(0, len(keys)-requestWindow):]
	slot := newest.Slot
	for chunk := range slices.Chunk(append(newest.decode(), keys...), keysPerPage) {
		if page := newKeyPage(slot, chunk); page.Next > newest.Next {
			pages = append(pages, page)
		}
		slot = (slot + 1) % keyPages
	}
	return pages
}

// readKeyPages returns the partition's pages, oldest first. It omits those that cannot be parsed.
func (p *partition) readKeyPages(ctx context.Context) (pages []keyPage, err error) {
	entries, err := p.t.s.bucketEntries(ctx, keyPagePattern(p.t.name, p.t.identity, p.p))
	for _, value := range entries {
		var page keyPage
		if json.Unmarshal(value, &page) == nil {
			pages = append(pages, page)
		}
	}
	slices.SortFunc(pages, func(a, b keyPage) int { return cmp.Compare(a.Next, b.Next) })
	return pages, err
}

// readPurgedRequestKeys returns the saved keys of the messages from the sequence from up to firstSeq, the first one that is stored.
// Later keys are ignored, because they may belong to a log that was replaced by its backup.
func (p *partition) readPurgedRequestKeys(ctx context.Context, from, firstSeq uint64) (keys []requestKey, err error) {
	pages, err := p.readKeyPages(ctx)
	for _, page := range pages {
		keys = append(keys, slices.DeleteFunc(page.decode(), func(k requestKey) bool { return k.seq < from || k.seq >= firstSeq })...)
	}
	return keys, err
}

// requestKeysBefore reads the keys of recent requests from the stored messages before the sequence keep.
func (p *partition) requestKeysBefore(ctx context.Context, keep uint64) ([]requestKey, error) {
	x := &requestKeyIndex{}
	err := p.readRequestKeys(ctx, x, keep-1)
	return slices.DeleteFunc(x.keys, func(k requestKey) bool { return k.seq >= keep }), wrapError(err, "read the keys of requests in %v", p)
}

// saveRequestKeys adds keys to the partition's ring. The pages are read after the keys were, so they include every key that
// a concurrent purge has removed from the log.
func (p *partition) saveRequestKeys(ctx context.Context, keys []requestKey) error {
	if len(keys) == 0 {
		return nil
	}
	s, link := p.t.s, p.dropStaleCache()
	stored, err := p.readKeyPages(ctx)
	if err != nil {
		return err
	}
	var newest keyPage
	if len(stored) > 0 {
		newest = stored[len(stored)-1]
	}
	for _, page := range pagesToAdd(newest, keys) {
		stored = slices.DeleteFunc(stored, func(old keyPage) bool { return old.Slot == page.Slot })
		err := s.retryBriefly(ctx, func(ctx context.Context) (err error) {
			if stored, err = p.makeSpaceForPage(ctx, page, stored); err != nil {
				return err
			}
			return putInBucketIfNewer(ctx, s, link, keyPageKey(p.t.name, p.t.identity, p.p, page.Slot), page, func(old keyPage) bool { return old.Next >= page.Next })
		})
		if err != nil {
			return wrapError(err, "save the keys of requests in %v", p)
		}
		stored = append(stored, page)
	}
	return nil
}

// makeSpaceForPage deletes the oldest of the partition's other pages until the bucket can take page, and returns those that are left.
// Pages must never fill the bucket or the store, because a purge has to write to the bucket first.
func (p *partition) makeSpaceForPage(ctx context.Context, page keyPage, others []keyPage) ([]keyPage, error) {
	s := p.t.s
	kv, err := s.ensureBucket(ctx)
	if err != nil {
		return others, err
	}
	bucket, err := s.js.Stream(ctx, bucketStream)
	if err != nil {
		return others, err
	}
	account, err := s.js.AccountInfo(ctx)
	if err != nil {
		return others, err
	}
	info := bucket.CachedInfo()
	over := int64(info.State.Bytes) + page.storedBytes() - bucketBudget(info.Config.MaxBytes, account.Limits.MaxStore)
	if old, err := kv.Get(ctx, keyPageKey(p.t.name, p.t.identity, p.p, page.Slot)); err == nil {
		over -= int64(len(old.Value()))
	}
	for ; over > 0; others = others[1:] {
		if len(others) == 0 {
			return nil, fmt.Errorf("the bucket of topics has used its share of the store: %w", tidemill.ErrFull)
		}
		if err := kv.Delete(ctx, keyPageKey(p.t.name, p.t.identity, p.p, others[0].Slot)); err != nil {
			return others, err
		}
		over -= others[0].storedBytes()
	}
	return others, nil
}

// bucketBudget returns the size up to which the bucket takes pages, given its own limit and that of the store. A limit that is not
// positive means none.
func bucketBudget(bucketLimit, storeLimit int64) int64 {
	switch {
	case bucketLimit > 0:
		return bucketLimit / 2
	case storeLimit > 0:
		return max(storeLimit/8, 1<<20)
	}
	return math.MaxInt64
}
