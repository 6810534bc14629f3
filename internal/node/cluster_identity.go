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
	"github.com/tidemill/tidemill/internal/net/cluster"
	"github.com/tidemill/tidemill/internal/store/backup"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/download"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/atomicfile"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// # Cluster identity
//
// A stream node that restarts without its volume would look like an empty cluster at the old address, and would acknowledge rows onto the
// wrong disk. The first start therefore gives the cluster a random name, which the store keeps in cluster.json.
//
//   - Running nodes do not exit, since the volume may only be mounted late.
//   - --begin-anew requires the lost cluster's name, so that it does no harm in a systemd unit that is copied to another cluster.
//   - Nodes without direct access to the store find its host by gossip, so that host can be replaced without restarting them.
//
// Rejected:
//   - Requiring a flag on the first start. A newcomer's first command would fail.
//   - The name in the configuration. Copying a unit file would copy the mistake.
//   - Letting the stream's record choose the name. It would not detect two streams that share a bucket by mistake.

// The cluster's name is stored in its stream, its object store and the data directory of each node. It reveals a volume
// that is empty or belongs to another cluster. A node that mistook such a volume for a new cluster would number
// versions from 1 again, and acknowledge rows that are later lost.
const (
	clusterKey  = backup.ClusterKey  // key in the record store, and file name in a data directory
	clusterBlob = backup.ClusterFile // blob name in the object store
)

// clusterIdentity is the record of the cluster's name in a data directory, the stream or the store.
type clusterIdentity struct {
	ID string `json:"id"`
	// Epoch is the highest lease epoch that this node has held. Recreated lease stores continue above it, regardless of
	// the clock. It is stored only in data directories.
	Epoch uint64 `json:"epoch,omitempty"`
	// Telling is true while the cluster's name is being written to the stream and the store, so that an interrupted
	// node can finish writing it.
	Telling bool `json:"telling,omitempty"`
	// Begins is true while the cluster's name is new and provisional. If another node writes its own name to the stream
	// and the store first, that name wins.
	Begins bool `json:"begins,omitempty"`
}

// parseClusterIdentity parses the record of the cluster's name. part describes the record's source, for error messages.
// A record without a name is valid, and is treated like a missing one. Earlier releases could save it when the stream came back empty.
func parseClusterIdentity(b []byte, part string) (clusterIdentity, error) {
	var i clusterIdentity
	if backup.IsRestoreMarker(b) {
		return i, incompleteRestoreError(part)
	}
	if err := snapshot.DecodeChecksummed(b, &i); err != nil {
		return i, fmt.Errorf("the name of the cluster cannot be read: %w", tidemill.ErrCorrupt)
	}
	return i, nil
}

func readClusterIdentity(dir string) (clusterIdentity, error) {
	b, err := os.ReadFile(filepath.Join(dir, clusterKey))
	if errors.Is(err, os.ErrNotExist) {
		return clusterIdentity{}, nil
	}
	if err != nil {
		return clusterIdentity{}, fmt.Errorf("read the cluster's name in the data directory: %w", errtext.WithoutPath(err))
	}
	i, err := parseClusterIdentity(b, "the data directory")
	if err != nil && !errors.Is(err, ErrIncompleteRestore) {
		return i, fmt.Errorf("file %s in the data directory: %w", clusterKey, err)
	}
	return i, err
}

func writeClusterIdentity(dir string, i clusterIdentity) error {
	b, err := snapshot.EncodeChecksummed(i)
	if err != nil {
		return err
	}
	return writeClusterNameFile(dir, b)
}

func writeClusterNameFile(dir string, b []byte) error {
	if err := atomicfile.WriteFile(filepath.Join(dir, clusterKey), b, 0o600); err != nil {
		return dataDirWriteError(err)
	}
	return nil
}

// CheckStreamBelongsToCluster returns an error if the stream belongs to a different cluster than the node in the data directory dir. If
// the directory has no cluster name, or the stream cannot be read, it returns nil.
func CheckStreamBelongsToCluster(ctx context.Context, nc *nats.Conn, dir string) error {
	own, err := readClusterIdentity(dir)
	if err != nil || own.ID == "" {
		return err
	}
	there, err := ClusterNameOfStream(ctx, nc)
	switch {
	case errors.Is(err, jetstream.ErrKeyNotFound), errors.Is(err, jetstream.ErrBucketNotFound):
	case errors.Is(err, ErrIncompleteRestore):
		return err
	case err != nil:
		return nil // the caller gets the error when it uses the stream
	}
	if there != own.ID {
		return errWrongCluster(own.ID, "the stream", there)
	}
	return nil
}

// errWrongCluster returns the error for a stream or store that is empty or does not belong to this node's cluster, id.
// The last argument names the cluster that it belongs to, and is "" if it is empty.
func errWrongCluster(id, part, of string) error {
	is := "is empty"
	if of != "" {
		is = "belongs to cluster " + of
	}
	return fmt.Errorf("this node belongs to cluster %s, and %s %s: is the right volume mounted, and the right address given? If its data is permanently lost, begin anew with: tidemill start --begin-anew %s: %w",
		id, part, is, id, tidemill.ErrConflict)
}

// clusterNameInStream returns the cluster name stored in the stream, or "" if there is none.
func (n *Node) clusterNameInStream(ctx context.Context) (string, error) {
	e, err := n.records.Get(ctx, clusterKey)
	if errors.Is(err, tidemill.ErrNotFound) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	i, err := parseClusterIdentity(e.Value, "the stream")
	return i.ID, err
}

func clusterNameInStore(ctx context.Context, b *blob.Bucket) (string, error) {
	data, err := download.All(ctx, b, clusterBlob)
	if gcerrors.Code(err) == gcerrors.NotFound {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("read the cluster's name in the store: %w: %w", tidemill.ErrUnavailable, err)
	}
	i, err := parseClusterIdentity(data, "the object store")
	return i.ID, err
}

// storedClusterNames holds the cluster names found in the data directory, the stream and the store. A name is "" if that part has
// none.
type storedClusterNames struct {
	dir, stream, store string
	jobs               bool // whether the stream has any job records
}

// agreedName returns the name of the cluster that the data directory, stream and store belong to, or an error if they
// disagree. The argument anew is the value of --begin-anew. The callback fresh generates the name of a new cluster;
// apart from that call, the method is a pure function.
func (v storedClusterNames) agreedName(anew string, fresh func() string) (string, error) {
	if anew != "" {
		if v.stream != "" && v.stream != anew && v.jobs {
			return "", errWrongCluster(anew, "the stream", v.stream)
		}
		return anew, nil
	}
	switch {
	case v.dir == "" && v.stream == "" && v.store == "": // the cluster is new, or was created by a release without cluster names
		return fresh(), nil
	case v.dir == "" && v.stream == "":
		return "", fmt.Errorf("the object store belongs to cluster %s, and the stream is empty. For a separate cluster, give it a store of its own, such as another prefix of the bucket (--store). For cluster %s, is the right volume mounted, and the right address given? If the stream's data is permanently lost, begin anew with: tidemill start --begin-anew %s: %w",
			v.store, v.store, v.store, tidemill.ErrConflict)
	case v.stream == "":
		return "", errWrongCluster(v.dir, "the stream", "")
	case v.dir != "" && v.dir != v.stream:
		return "", errWrongCluster(v.dir, "the stream", v.stream)
	case v.store != v.stream:
		return "", errWrongCluster(v.stream, "the object store", v.store)
	}
	return v.stream, nil
}

// mayCreateCluster reports whether this node may create a cluster. A node with role stream may. If the stream is
// external, so may any node with direct access to the store.
func (c *Config) mayCreateCluster() bool {
	return c.hasRole(RoleStream) || c.StreamURL != "" && c.accessesStoreDirectly()
}

// accessesStoreDirectly reports whether this node accesses the object store directly, and so must verify which cluster the store
// belongs to.
func (c *Config) accessesStoreDirectly() bool { return c.hostsStore() || c.hasStoreURL() }

// foundingTimeout is how long another node may take to write a new cluster's name to the stream and the store.
const foundingTimeout = 10 * time.Second

// errRaced means that another node has named a new cluster at the same time.
var errRaced = fmt.Errorf("another node is creating the same cluster; start this one again: %w", tidemill.ErrConflict)

// resolveClusterIdentity determines which cluster this node belongs to. It returns an error if the stream or the store is
// unexpectedly empty, or belongs to another cluster.
func (n *Node) resolveClusterIdentity(ctx context.Context) error {
	for began := time.Now(); ; retry.Sleep(ctx, 100*time.Millisecond) {
		raced, err := n.tryResolveClusterIdentity(ctx)
		if err == nil || !raced || time.Since(began) > foundingTimeout || ctx.Err() != nil {
			return err
		}
	}
}

// tryResolveClusterIdentity is one attempt of resolveClusterIdentity. raced reports that the error may be temporary, because another node may
// be writing a new cluster's name.
func (n *Node) tryResolveClusterIdentity(ctx context.Context) (raced bool, err error) {
	own, err := readClusterIdentity(n.cfg.DataDir)
	if err != nil {
		return false, err
	}
	v := storedClusterNames{dir: own.ID}
	if v.stream, err = n.clusterNameInStream(ctx); err != nil {
		return false, err
	}
	if n.cfg.accessesStoreDirectly() || n.cfg.mayCreateCluster() {
		if v.store, err = clusterNameInStore(ctx, n.bucket); err != nil {
			return false, err
		}
	}
	if !n.cfg.mayCreateCluster() {
		id, err := v.nameForJoiningNode(n.cfg.BeginAnew, n.cfg.accessesStoreDirectly())
		if err != nil || id == "" {
			return false, err
		}
		if n.cfg.accessesStoreDirectly() && v.store != id { // the store's cluster name can differ only with --begin-anew
			if err := n.writeClusterNameToStore(ctx, id, false); err != nil {
				return false, err
			}
		}
		return false, n.saveAndAnnounceClusterName(clusterIdentity{ID: id, Epoch: own.Epoch})
	}
	if v.jobs, err = n.hasJobs(ctx); err != nil { // a NATS cluster cannot list a bucket that another node has only just created
		return n.cfg.StreamURL != "" && errors.Is(err, tidemill.ErrUnavailable), err
	}
	anew := n.cfg.BeginAnew
	if own.Begins && anew == "" && v.store != "" && v.store != own.ID {
		return true, n.deleteProvisionalClusterName()
	}
	if anew == "" && own.Telling {
		anew = own.ID
	}
	begins := own.Begins && anew == own.ID
	id, err := v.agreedName(anew, func() string { begins = true; return nonce(6) })
	if err != nil {
		return n.cfg.StreamURL != "" && own.ID == "" && v.stream == "", err
	}
	if v.store != id || v.stream != id {
		if err := n.saveAndAnnounceClusterName(clusterIdentity{ID: id, Epoch: own.Epoch, Telling: true, Begins: begins}); err != nil {
			return false, err
		}
	}
	if v.store != id {
		// Several nodes may create the same cluster at once. The first to write to the store wins.
		if err := n.writeClusterNameToStore(ctx, id, begins); errors.Is(err, errRaced) {
			return true, n.deleteProvisionalClusterName()
		} else if err != nil {
			return false, err
		}
	}
	if v.stream != id {
		if err := n.writeClusterNameToStream(ctx, id); err != nil {
			return false, err
		}
	}
	n.fresh = begins && !v.jobs
	return false, n.saveAndAnnounceClusterName(clusterIdentity{ID: id, Epoch: own.Epoch})
}

// nameForJoiningNode returns the cluster name for a node that cannot create a cluster, or "" if the name is not known yet. The
// argument held is true if the node accesses the store directly.
func (v storedClusterNames) nameForJoiningNode(anew string, held bool) (string, error) {
	switch {
	case v.stream == "" && v.dir == "":
		return "", nil // the cluster's first node has only just started
	case v.stream == "":
		return "", errWrongCluster(v.dir, "the stream", "")
	case v.dir != "" && v.dir != v.stream && anew != v.stream:
		return "", errWrongCluster(v.dir, "the stream", v.stream)
	case held && v.store != v.stream && anew != v.stream:
		return "", errWrongCluster(v.stream, "the object store", v.store)
	}
	return v.stream, nil
}

// writeClusterNameToStore writes the cluster's name to the store. With create, it returns errRaced instead of overwriting another
// name.
func (n *Node) writeClusterNameToStore(ctx context.Context, id string, create bool) error {
	record, err := snapshot.EncodeChecksummed(clusterIdentity{ID: id})
	if err != nil {
		return err
	}
	err = n.bucket.WriteAll(ctx, clusterBlob, record, &blob.WriterOptions{ContentType: "application/json", IfNotExist: create})
	if create && gcerrors.Code(err) == gcerrors.FailedPrecondition {
		// An earlier attempt whose response was lost may have written the name.
		if there, rerr := clusterNameInStore(ctx, n.bucket); rerr != nil || there == id {
			return rerr
		}
		return errRaced
	}
	if err != nil {
		return fmt.Errorf("write the cluster's name to the store: %w: %w", tidemill.ErrUnavailable, err)
	}
	return nil
}

func (n *Node) writeClusterNameToStream(ctx context.Context, id string) error {
	record, err := snapshot.EncodeChecksummed(clusterIdentity{ID: id})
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

// deleteProvisionalClusterName deletes this node's provisional cluster name after another node's name has won.
func (n *Node) deleteProvisionalClusterName() error {
	n.setIdentity(clusterIdentity{})
	if err := os.Remove(filepath.Join(n.cfg.DataDir, clusterKey)); err != nil {
		return dataDirWriteError(err)
	}
	return errRaced
}

func (n *Node) hasJobs(ctx context.Context) (bool, error) {
	jobs, err := n.records.List(ctx, wire.JobPrefix)
	return len(jobs) > 0, err
}

func (n *Node) setIdentity(i clusterIdentity) {
	n.clusterIDMu.Lock()
	defer n.clusterIDMu.Unlock()
	n.identity = i
}

// clusterID returns the cluster's name. Any goroutine may call it.
func (n *Node) clusterID() string {
	n.clusterIDMu.Lock()
	defer n.clusterIDMu.Unlock()
	return n.identity.ID
}

// saveAndAnnounceClusterName stores the cluster's name in the data directory, and announces it by gossip.
func (n *Node) saveAndAnnounceClusterName(i clusterIdentity) error {
	n.setIdentity(i)
	if was, err := readClusterIdentity(n.cfg.DataDir); err != nil || was != i {
		if err := writeClusterIdentity(n.cfg.DataDir, i); err != nil {
			return err
		}
	}
	// Do not announce a provisional cluster name. Another node's name may still win, and that node would then see this
	// node as a member of another cluster.
	if i.Begins {
		return nil
	}
	return n.updateGossip(func(m *cluster.Member) { m.Cluster = i.ID })
}

// waitForOwnClusterStream waits while the stream does not belong to this node's cluster, because continuing on an empty stream
// would recover nothing. It returns early when ctx ends.
func (n *Node) waitForOwnClusterStream(ctx context.Context) {
	for loggedAt := (time.Time{}); ctx.Err() == nil; retry.Sleep(ctx, time.Second) {
		err := n.checkOwnClusterStream(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		if time.Since(loggedAt) > time.Minute {
			loggedAt = time.Now()
			n.log.Error("the roles wait for the cluster's stream and store", "err", err)
		}
	}
}

// checkOwnClusterStream returns an error unless the stream is known to belong to this node's cluster. A node without a cluster name
// adopts that of the stream.
func (n *Node) checkOwnClusterStream(ctx context.Context) (err error) {
	v := storedClusterNames{dir: n.identity.ID}
	if v.stream, err = n.clusterNameInStream(ctx); err != nil || v.stream == v.dir {
		return err
	}
	if n.cfg.accessesStoreDirectly() {
		if v.store, err = clusterNameInStore(ctx, n.bucket); err != nil {
			return err
		}
	}
	id, err := v.nameForJoiningNode("", n.cfg.accessesStoreDirectly())
	if err != nil {
		return err
	}
	if err := n.saveAndAnnounceClusterName(clusterIdentity{ID: id, Epoch: n.identity.Epoch}); err != nil {
		n.log.Warn("could not save the cluster's name", "err", err)
	}
	return nil
}

// watchForLostVolume returns an error if this node has created a new cluster while members of another cluster look for
// their stream at its address. That means that its volume was not mounted. It returns nil if the new cluster already
// has jobs, or when ctx ends.
func (n *Node) watchForLostVolume(ctx context.Context) error {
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
				return errStreamDataMissing(of, names)
			}
			retry.Sleep(ctx, recheckEvery) // the stream is busy, and this check needs its response, so retry
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// saveLeaseEpoch stores a lease's epoch in the data directory, so that later leases start above it.
func (n *Node) saveLeaseEpoch(epoch uint64) {
	if epoch <= n.identity.Epoch || n.identity.ID == "" {
		return
	}
	n.identity.Epoch = epoch
	if err := writeClusterIdentity(n.cfg.DataDir, n.identity); err != nil {
		n.log.Warn("could not save the lease's epoch", "err", err)
	}
}
