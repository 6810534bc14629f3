package snapshot

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
)

// collectionRecord is a record of a job's chain of collections: the last one says what was
// taken so far.
type collectionRecord struct {
	Format int    `json:"format"`
	Job    string `json:"job"`
	Collection
	By string    `json:"by"`
	At time.Time `json:"at"`
}

const collectionFormat = 1

// Collector removes what of a job's snapshots nobody needs. Any number of them, in any number
// of processes, may run at the same time; one that was deposed or paused does no harm.
//
// It is safe against whoever takes up an older snapshot because both write before they look: the
// collector records what it is about to take, and then lists the savepoints; NewSavepoint
// writes its record, and then asks whether the snapshot was taken. At least one of them sees the
// other and gives way.
type Collector struct {
	bucket *blob.Bucket
	job    string
	by     string
	chain  *Chain
	taken  *Chain
	seen   map[int64]ChainRecord
	// unread holds the savepoints whose records are damaged, by name, each with the numbers that the
	// chain had when that was found: it keeps one of them, and none that came later.
	unread map[string][]int64
}

// NewCollector returns a collector of a job's snapshots that signs with by.
func NewCollector(b *blob.Bucket, job, by string) (*Collector, error) {
	chain, err := Snapshots(b, job)
	if err != nil {
		return nil, err
	}
	taken, err := collections(b, job)
	if err != nil {
		return nil, err
	}
	return &Collector{bucket: b, job: job, by: by, chain: chain, taken: taken, seen: map[int64]ChainRecord{}, unread: map[string][]int64{}}, nil
}

func collections(b *blob.Bucket, job string) (*Chain, error) {
	if err := CheckName("job", job); err != nil {
		return nil, err
	}
	return NewChain(b, "jobs/"+job+"/collected/", ".json"), nil
}

// keptCollections is how many records of what was collected stay.
const keptCollections = 16

// Taken returns what collectors have taken of a job's snapshots.
func Taken(ctx context.Context, b *blob.Bucket, job string) (Collection, error) {
	c, err := collections(b, job)
	if err != nil {
		return Collection{}, err
	}
	_, taken, err := lastCollection(ctx, c, job)
	return taken, err
}

// lastCollection returns the last record of a chain of collections and its number, which is known
// of a damaged one too.
func lastCollection(ctx context.Context, c *Chain, job string) (int64, Collection, error) {
	all, err := c.numbers(ctx)
	if err != nil || len(all) == 0 {
		return 0, Collection{}, err
	}
	n := all[len(all)-1]
	data, err := c.Read(ctx, n)
	if errors.Is(err, tidemill.ErrNotFound) { // nobody removes one of the last keptCollections
		err = Corrupt(c.Name(n), "it is listed and not there")
	}
	if err != nil {
		return 0, Collection{}, err
	}
	rec, err := decodeCollection(data)
	if err != nil {
		return n, Collection{}, fmt.Errorf("blob %s: %w", c.Name(n), err)
	}
	if rec.Job != job {
		return n, Collection{}, Corrupt(c.Name(n), "it is about job %q", Clip(rec.Job))
	}
	return n, rec.Collection, nil
}

func decodeCollection(data []byte) (*collectionRecord, error) {
	rec := new(collectionRecord)
	if err := Unseal(data, rec); err != nil {
		return nil, err
	}
	if rec.Format != collectionFormat {
		return nil, tidemill.Invalid("record of what was collected has format %d, and this program reads format %d", "use the program that wrote it, or a newer one", rec.Format, collectionFormat)
	}
	for i, n := range rec.Snapshots {
		if n < rec.Below || i > 0 && n <= rec.Snapshots[i-1] {
			return nil, fmt.Errorf("record is %w: what was collected is not ascending", tidemill.ErrCorrupt)
		}
	}
	return rec, nil
}

// CheckKept reports whether collectors have left snapshot n of a job alone; if not the error
// wraps tidemill.ErrNotFound. While the record of what they took is damaged it forbids nothing:
// whether the blobs are there tells as much, but for those that a collector is removing right now,
// and whoever reads them finds out.
func CheckKept(ctx context.Context, b *blob.Bucket, job string, n int64) error {
	taken, err := Taken(ctx, b, job)
	if errors.Is(err, tidemill.ErrCorrupt) {
		return nil
	}
	if err != nil {
		return err
	}
	if taken.Has(n) {
		return fmt.Errorf("snapshot %d of job %s is no longer kept: take one of the newest, which train.snapshot.keep counts, or a savepoint: %w", n, job, tidemill.ErrNotFound)
	}
	return nil
}

// Collected is what a run of a Collector removed.
type Collected struct {
	Snapshots int // that are whole no more
	Records   int // of the chain
	Blobs     int
	// Trouble names damaged records for which more stays than has to; "": there is none.
	Trouble string
}

// Run takes what nobody needs: keep snapshots stay, those of savepoints, and those that needed
// returns (nil: none); it is asked again after what is to be taken was recorded. At is the time
// of the record. After an error some of the garbage is still there, and another run removes it.
//
// As long as the newest manifest cannot be read nothing is taken, and tidemill.ErrCorrupt says
// so: nobody knows which blobs it names.
func (c *Collector) Run(ctx context.Context, keep int, needed func(context.Context) (map[int64]bool, error), at time.Time) (Collected, error) {
	for {
		out, err := c.run(ctx, keep, needed, at)
		if !errors.Is(err, tidemill.ErrExists) {
			return out, err
		}
		// Another collector recorded something meanwhile: look again.
	}
}

func (c *Collector) run(ctx context.Context, keep int, needed func(context.Context) (map[int64]bool, error), at time.Time) (Collected, error) {
	var done Collected
	records, err := c.records(ctx)
	if err != nil || len(records) == 0 {
		return done, err
	}
	for _, r := range slices.Backward(records) {
		if r.Damaged {
			return done, fmt.Errorf("nothing of job %s is collected: %w", c.job, Corrupt(c.chain.Name(r.Number), "it is the newest snapshot"))
		}
		if !r.Fence {
			break
		}
	}
	seq, was, unknown := lastCollection(ctx, c.taken, c.job)
	if unknown != nil && (seq == 0 || !errors.Is(unknown, tidemill.ErrCorrupt)) {
		return done, unknown
	}
	var names []string
	if err := List(ctx, c.bucket, c.chain.prefix, func(key string) error { names = append(names, key); return nil }); err != nil {
		return done, err
	}
	if unknown != nil {
		was = missing(records, names)
	}
	held, err := c.held(ctx, needed)
	if err != nil {
		return done, err
	}
	done.Trouble = c.trouble(unknown)
	taken, gone := Decide(records, was, names, c.chain.prefix, Needs{Keep: keep, Held: held})
	first := records[0].Number
	if len(gone) == 0 && first >= taken.Below && unknown == nil {
		return done, nil
	}
	for _, n := range taken.Snapshots {
		if !was.Has(n) {
			done.Snapshots++
		}
	}
	if done.Snapshots > 0 || taken.Below > was.Below || unknown != nil {
		record, err := Seal(&collectionRecord{Format: collectionFormat, Job: c.job, Collection: taken, By: c.by, At: at.Round(0).UTC()})
		if err != nil {
			return done, err
		}
		if err := c.taken.Append(ctx, seq+1, record); err != nil {
			return Collected{}, err
		}
		seq++
	}
	// Only now, see above; and the chain after the savepoints.
	if held, err = c.held(ctx, needed); err != nil {
		return Collected{}, err
	}
	now, err := c.records(ctx)
	if err != nil {
		return Collected{}, err
	}
	for _, r := range now {
		if r.Damaged && r.Number > records[len(records)-1].Number {
			return Collected{}, fmt.Errorf("nothing of job %s is collected: %w", c.job, Corrupt(c.chain.Name(r.Number), "it is the newest snapshot"))
		}
	}
	gone = Confirm(gone, now, records[len(records)-1].Number, held)
	below := taken.Below
	for n := range held {
		if n >= first {
			below = min(below, n)
		}
	}
	for _, name := range gone {
		if err := c.remove(ctx, name); err != nil {
			return done, err
		}
		done.Blobs++
	}
	// From the front, so that what is left is a chain without a gap whenever this ends.
	for _, r := range records {
		if r.Number >= below {
			break
		}
		if err := c.remove(ctx, c.chain.Name(r.Number)); err != nil {
			return done, err
		}
		delete(c.seen, r.Number)
		done.Records++
	}
	for _, name := range names {
		if n, ok := orderFolder(name, c.chain.prefix); ok && n < below {
			if err := c.remove(ctx, name); err != nil {
				return done, err
			}
			done.Blobs++
		}
	}
	// The last record says it all. A few more stay, so that a collector that comes late finds its number
	// taken; one that comes later still adds a record in front of them, which says nothing to anybody.
	old, err := c.taken.numbers(ctx)
	if err != nil {
		return done, err
	}
	for _, n := range old {
		if n > seq-keptCollections {
			break
		}
		if err := c.remove(ctx, c.taken.Name(n)); err != nil {
			return done, err
		}
	}
	return done, nil
}

// held returns what savepoints and the caller hold.
func (c *Collector) held(ctx context.Context, needed func(context.Context) (map[int64]bool, error)) (map[int64]bool, error) {
	held, unread, err := PinnedSnapshots(ctx, c.bucket, c.job)
	if err != nil {
		return nil, err
	}
	if err := c.spare(ctx, unread); err != nil {
		return nil, err
	}
	for _, numbers := range c.unread {
		for _, n := range numbers {
			held[n] = true
		}
	}
	if needed == nil {
		return held, nil
	}
	more, err := needed(ctx)
	for n := range more {
		held[n] = true
	}
	return held, err
}

// spare notes what savepoints may keep whose records are damaged: anything that is there now, after
// they were listed.
func (c *Collector) spare(ctx context.Context, unread []string) error {
	maps.DeleteFunc(c.unread, func(name string, _ []int64) bool { return !slices.Contains(unread, name) })
	for _, name := range unread {
		if c.unread[name] != nil {
			continue
		}
		numbers, err := c.chain.List(ctx, 0)
		if err != nil {
			return err
		}
		c.unread[name] = numbers
	}
	return nil
}

// trouble says which damaged records are in the way; unknown is the error of that of what was taken.
func (c *Collector) trouble(unknown error) string {
	var out []string
	if unknown != nil {
		out = append(out, "what was taken is told by the blobs that are gone: "+unknown.Error())
	}
	for _, name := range slices.Sorted(maps.Keys(c.unread)) {
		all := c.unread[name]
		out = append(out, fmt.Sprintf("savepoint %s is damaged: what it may keep, all snapshots up to %d, stays until it is deleted", name, all[len(all)-1]))
	}
	return strings.Join(out, "; ")
}

// records reads the chain; what was read before is remembered, since records never change.
func (c *Collector) records(ctx context.Context) ([]ChainRecord, error) {
	numbers, err := c.chain.List(ctx, 0)
	if err != nil {
		return nil, err
	}
	out := make([]ChainRecord, 0, len(numbers))
	for _, n := range numbers {
		r, ok := c.seen[n]
		if !ok {
			m, err := ReadManifest(ctx, c.chain, n)
			if errors.Is(err, tidemill.ErrNotFound) && len(out) == 0 {
				continue // another collector is removing the front
			}
			switch {
			case errors.Is(err, tidemill.ErrCorrupt):
				r = ChainRecord{Number: n, Damaged: true} // somebody may yet mend it
			case err != nil:
				return nil, err
			default:
				r = ChainRecord{Number: n, Fence: m.Fence != nil, Blobs: m.BlobNames()}
				c.seen[n] = r
			}
		}
		out = append(out, r)
	}
	return out, nil
}

func (c *Collector) remove(ctx context.Context, name string) error {
	if err := c.bucket.Delete(ctx, name); err != nil && gcerrors.Code(err) != gcerrors.NotFound {
		return StoreError("delete", name, err)
	}
	return nil
}

// BlobNames returns the names of the blobs that a restore reads.
func (m *Manifest) BlobNames() []string {
	var out []string
	for _, p := range m.Parts {
		for _, b := range p.Blobs {
			out = append(out, b.Name)
		}
	}
	return out
}
