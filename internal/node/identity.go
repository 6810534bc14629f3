package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/backup"
	"github.com/tidemill/tidemill/internal/cluster"
	"github.com/tidemill/tidemill/internal/patherr"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/wire"
)

// A cluster has a name that its stream, its store and the data directory of each of its nodes know. A
// volume that is empty, or another cluster's, is told by it: taken for a new cluster it would count
// versions from 1 again, and acknowledge rows that nobody finds later.
const (
	clusterKey  = backup.ClusterKey  // of the records, and the file in a data directory
	clusterBlob = backup.ClusterFile // in the store
)

// identity is what a data directory, the stream and the store say of the cluster.
type identity struct {
	ID string `json:"id"`
	// Epoch is the highest lease epoch that this process has had: leases that are made anew go on above
	// it, whatever the clock says. In data directories only.
	Epoch uint64 `json:"epoch,omitempty"`
	// Telling says that stream and store are being told the name: who was interrupted goes on.
	Telling bool `json:"telling,omitempty"`
	// Begins says that the name is a new one: where another node has told the parts its own first, that counts.
	Begins bool `json:"begins,omitempty"`
}

// parseIdentity reads the record with the cluster's name. part says where it is from, for errors.
func parseIdentity(b []byte, part string) (identity, error) {
	var i identity
	if backup.IsMarker(b) {
		return i, incompleteRestore(part)
	}
	if err := snapshot.Unseal(b, &i); err != nil || i.ID == "" {
		return i, fmt.Errorf("the name of the cluster cannot be read: %w", tidemill.ErrCorrupt)
	}
	return i, nil
}

func readIdentity(dir string) (identity, error) {
	b, err := os.ReadFile(filepath.Join(dir, clusterKey))
	if errors.Is(err, os.ErrNotExist) {
		return identity{}, nil
	}
	if err != nil {
		return identity{}, fmt.Errorf("read the cluster's name in the data directory: %w", patherr.Cause(err))
	}
	i, err := parseIdentity(b, "the data directory")
	if err != nil && !errors.Is(err, ErrIncompleteRestore) {
		return i, fmt.Errorf("file %s in the data directory: %w", clusterKey, err)
	}
	return i, err
}

func writeIdentity(dir string, i identity) error {
	b, err := snapshot.Seal(i)
	if err != nil {
		return err
	}
	return writeClusterFile(dir, b)
}

func writeClusterFile(dir string, b []byte) error {
	tmp := filepath.Join(dir, clusterKey+".tmp")
	if err := os.WriteFile(tmp, b, 0o600); err != nil {
		return dirError(err)
	}
	return os.Rename(tmp, filepath.Join(dir, clusterKey))
}

// CheckStream refuses a stream that is not of the cluster which the node in a data directory belongs to.
// Where one of them does not say, it is taken for the same.
func CheckStream(ctx context.Context, nc *nats.Conn, dir string) error {
	own, err := readIdentity(dir)
	if err != nil || own.ID == "" {
		return err
	}
	there, err := ClusterOf(ctx, nc)
	switch {
	case errors.Is(err, jetstream.ErrKeyNotFound), errors.Is(err, jetstream.ErrBucketNotFound):
	case errors.Is(err, ErrIncompleteRestore):
		return err
	case err != nil:
		return nil // whoever uses the stream learns why
	}
	if there != own.ID {
		return notOurs(own.ID, "the stream", there)
	}
	return nil
}

// notOurs is the error for a part that is missing of cluster id, or is of another one.
func notOurs(id, part, of string) error {
	is := "is empty"
	if of != "" {
		is = "belongs to cluster " + of
	}
	return fmt.Errorf("this node belongs to cluster %s, and %s %s: is the right volume mounted, and the right address given? Where what was there is lost for good, begin anew with: tidemill start --begin-anew %s: %w",
		id, part, is, id, tidemill.ErrConflict)
}

// streamIdentity returns the cluster of the stream; "": it does not say.
func (n *Node) streamIdentity(ctx context.Context) (string, error) {
	e, err := n.records.Get(ctx, clusterKey)
	if errors.Is(err, tidemill.ErrNotFound) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	i, err := parseIdentity(e.Value, "the stream")
	return i.ID, err
}

func storeIdentity(ctx context.Context, b *blob.Bucket) (string, error) {
	data, err := b.ReadAll(ctx, clusterBlob)
	if gcerrors.Code(err) == gcerrors.NotFound {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("read the cluster's name in the store: %w: %w", tidemill.ErrUnavailable, err)
	}
	i, err := parseIdentity(data, "the object store")
	return i.ID, err
}

// volumes are the clusters that the parts of one say they are of; "" where they do not say.
type volumes struct {
	dir, stream, store string
	jobs               bool // the stream has some
}

// name returns the cluster that they make up, or what is wrong. anew is the one that the user says is to
// begin anew. It is a pure function but for the name of a new cluster.
func (v volumes) name(anew string, fresh func() string) (string, error) {
	if anew != "" {
		if v.stream != "" && v.stream != anew && v.jobs {
			return "", notOurs(anew, "the stream", v.stream)
		}
		return anew, nil
	}
	switch {
	case v.dir == "" && v.stream == "" && v.store == "": // new, or from before clusters had names
		return fresh(), nil
	case v.dir == "" && v.stream == "":
		return "", fmt.Errorf("the object store belongs to cluster %s, and the stream is empty: where this is to be another cluster, give it a store of its own, such as another prefix of the bucket (--store). Where it is cluster %s, is the right volume mounted, and the right address given? Where what its stream held is lost for good, begin anew with: tidemill start --begin-anew %s: %w",
			v.store, v.store, v.store, tidemill.ErrConflict)
	case v.stream == "":
		return "", notOurs(v.dir, "the stream", "")
	case v.dir != "" && v.dir != v.stream:
		return "", notOurs(v.dir, "the stream", v.stream)
	case v.store != v.stream:
		return "", notOurs(v.stream, "the object store", v.store)
	}
	return v.stream, nil
}

// founds reports whether this node may begin a cluster: the one with role stream does, and where neither stream nor
// store is carried by a node, any that was told where both are.
func (c *Config) founds() bool {
	return c.has(RoleStream) || c.StreamURL != "" && c.holdsStore()
}

// holdsStore reports whether this node reaches the object store by itself, and so has to see whose it is.
func (c *Config) holdsStore() bool { return c.carriesStore() || c.reachesStore() }

// founding is how long another node may take to tell the parts of a new cluster its name.
const founding = 10 * time.Second

// errRaced says that another node has named a new cluster at the same moment.
var errRaced = fmt.Errorf("another node begins the same cluster; start this one again: %w", tidemill.ErrConflict)

// joinIdentity finds out which cluster this node belongs to, and refuses parts that are of none or another one.
func (n *Node) joinIdentity(ctx context.Context) error {
	for began := time.Now(); ; retry.Sleep(ctx, 100*time.Millisecond) {
		raced, err := n.tryIdentity(ctx)
		if err == nil || !raced || time.Since(began) > founding || ctx.Err() != nil {
			return err
		}
	}
}

// tryIdentity is joinIdentity at one moment. raced says of an error that it may be of parts that another node is
// telling the name of a new cluster.
func (n *Node) tryIdentity(ctx context.Context) (raced bool, err error) {
	own, err := readIdentity(n.cfg.DataDir)
	if err != nil {
		return false, err
	}
	v := volumes{dir: own.ID}
	if v.stream, err = n.streamIdentity(ctx); err != nil {
		return false, err
	}
	if n.cfg.holdsStore() || n.cfg.founds() {
		if v.store, err = storeIdentity(ctx, n.bucket); err != nil {
			return false, err
		}
	}
	if !n.cfg.founds() {
		id, err := v.joined(n.cfg.BeginAnew, n.cfg.holdsStore())
		if err != nil || id == "" {
			return false, err
		}
		if n.cfg.holdsStore() && v.store != id { // it is to begin anew
			if err := n.nameStore(ctx, id, false); err != nil {
				return false, err
			}
		}
		return false, n.belong(identity{ID: id, Epoch: own.Epoch})
	}
	if v.jobs, err = n.hasJobs(ctx); err != nil { // a NATS cluster cannot list a bucket that another node has only just created
		return n.cfg.StreamURL != "" && errors.Is(err, tidemill.ErrUnavailable), err
	}
	anew := n.cfg.BeginAnew
	if own.Begins && anew == "" && v.store != "" && v.store != own.ID {
		return true, n.withdraw()
	}
	if anew == "" && own.Telling {
		anew = own.ID
	}
	begins := own.Begins && anew == own.ID
	id, err := v.name(anew, func() string { begins = true; return nonce(6) })
	if err != nil {
		return n.cfg.StreamURL != "" && own.ID == "" && v.stream == "", err
	}
	if v.store != id || v.stream != id {
		if err := n.belong(identity{ID: id, Epoch: own.Epoch, Telling: true, Begins: begins}); err != nil {
			return false, err
		}
	}
	if v.store != id {
		// Several nodes may begin the same cluster: the first to write to the store does.
		if err := n.nameStore(ctx, id, begins); errors.Is(err, errRaced) {
			return true, n.withdraw()
		} else if err != nil {
			return false, err
		}
	}
	if v.stream != id {
		if err := n.nameStream(ctx, id); err != nil {
			return false, err
		}
	}
	n.fresh = begins && !v.jobs
	return false, n.belong(identity{ID: id, Epoch: own.Epoch})
}

// joined returns the cluster that a node belongs to which begins none; "": it is not known yet. held: the store is one
// that the node reaches by itself.
func (v volumes) joined(anew string, held bool) (string, error) {
	switch {
	case v.stream == "" && v.dir == "":
		return "", nil // its first node is from before clusters had names, or has just begun
	case v.dir != "" && v.dir != v.stream && anew != v.stream:
		return "", notOurs(v.dir, "the stream", v.stream)
	case held && v.store != v.stream && anew != v.stream:
		return "", notOurs(v.stream, "the object store", v.store)
	}
	return v.stream, nil
}

// nameStore writes the cluster's name to the store; only creates it where that is asked for.
func (n *Node) nameStore(ctx context.Context, id string, create bool) error {
	record, err := snapshot.Seal(identity{ID: id})
	if err != nil {
		return err
	}
	err = n.bucket.WriteAll(ctx, clusterBlob, record, &blob.WriterOptions{ContentType: "application/json", IfNotExist: create})
	if create && gcerrors.Code(err) == gcerrors.FailedPrecondition {
		// A try whose answer was lost may have written it.
		if there, rerr := storeIdentity(ctx, n.bucket); rerr != nil || there == id {
			return rerr
		}
		return errRaced
	}
	if err != nil {
		return fmt.Errorf("write the cluster's name to the store: %w: %w", tidemill.ErrUnavailable, err)
	}
	return nil
}

func (n *Node) nameStream(ctx context.Context, id string) error {
	record, err := snapshot.Seal(identity{ID: id})
	if err != nil {
		return err
	}
	if e, gerr := n.records.Get(ctx, clusterKey); gerr == nil {
		_, err = n.records.Update(ctx, clusterKey, record, e.Revision)
	} else {
		_, err = n.records.Create(ctx, clusterKey, record)
	}
	return err
}

// withdraw forgets a name that another node was quicker than.
func (n *Node) withdraw() error {
	n.identity = identity{}
	if err := os.Remove(filepath.Join(n.cfg.DataDir, clusterKey)); err != nil {
		return dirError(err)
	}
	return errRaced
}

func (n *Node) hasJobs(ctx context.Context) (bool, error) {
	jobs, err := n.records.List(ctx, wire.JobPrefix)
	return len(jobs) > 0, err
}

// belong notes the cluster in the data directory, and tells the others.
func (n *Node) belong(i identity) error {
	n.identity = i
	if was, err := readIdentity(n.cfg.DataDir); err != nil || was != i {
		if err := writeIdentity(n.cfg.DataDir, i); err != nil {
			return err
		}
	}
	if i.Begins { // another node's name may still win, and that node would take this one for a member of another cluster
		return nil
	}
	return n.describe(func(m *cluster.Member) { m.Cluster = i.ID })
}

// rejoins waits while the stream is not the cluster's any more: who goes on with an empty one would bring
// nothing back. It returns early when ctx ends.
func (n *Node) rejoins(ctx context.Context) {
	for said := (time.Time{}); ctx.Err() == nil; retry.Sleep(ctx, time.Second) {
		there, err := n.streamIdentity(ctx)
		if errors.Is(err, ErrIncompleteRestore) {
			continue
		}
		if err != nil || there == n.identity.ID {
			return // on an error the lease will say so
		}
		v := volumes{dir: n.identity.ID, stream: there}
		if n.cfg.holdsStore() {
			if v.store, err = storeIdentity(ctx, n.bucket); err != nil {
				n.log.Warn("whose the object store is cannot be read", "err", err)
				continue
			}
		}
		id, err := v.joined("", n.cfg.holdsStore())
		if err == nil {
			if err := n.belong(identity{ID: id, Epoch: n.identity.Epoch}); err != nil {
				n.log.Warn("the cluster's name was not noted", "err", err)
			}
			return
		}
		if time.Since(said) > time.Minute {
			said = time.Now()
			n.log.Error("the roles wait for the cluster's stream and store", "err", err)
		}
	}
}

// claimed ends a node that has begun a cluster while others look for theirs at its address: then its
// volume was not mounted. It returns nil when the cluster has got jobs, or ctx ends.
func (n *Node) claimed(ctx context.Context) error {
	if !n.fresh || n.cluster == nil {
		return nil
	}
	for {
		changed := n.cluster.Watch()
		var names []string
		of := ""
		for _, m := range n.cluster.Members() {
			if m.Cluster != "" && m.Cluster != n.identity.ID {
				names, of = append(names, m.ID), m.Cluster
			}
		}
		if len(names) > 0 {
			jobs, err := n.hasJobs(ctx)
			if jobs || ctx.Err() != nil {
				return nil
			}
			if err == nil {
				return lostStream(of, names)
			}
			retry.Sleep(ctx, lookEvery) // the stream is busy, and has to say it all the same
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// reached notes the epoch of a lease, above which later ones begin.
func (n *Node) reached(epoch uint64) {
	if epoch <= n.identity.Epoch || n.identity.ID == "" {
		return
	}
	n.identity.Epoch = epoch
	if err := writeIdentity(n.cfg.DataDir, n.identity); err != nil {
		n.log.Warn("the lease's epoch was not noted", "err", err)
	}
}
