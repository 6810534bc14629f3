package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
)

func TestVolumes(t *testing.T) {
	for _, c := range []struct {
		what string
		v    storedClusterNames
		anew string
		want string // expected cluster name; "" if the node must be refused
		says string
	}{
		{"all is new", storedClusterNames{}, "", "new", ""},
		{"as it was", storedClusterNames{dir: "a", stream: "a", store: "a", jobs: true}, "", "a", ""},
		{"another data directory", storedClusterNames{stream: "a", store: "a"}, "", "a", ""},
		{"the stream's volume is empty", storedClusterNames{dir: "a", store: "a"}, "", "", "the stream is empty"},
		{"the store's volume is empty", storedClusterNames{dir: "a", stream: "a"}, "", "", "the object store is empty"},
		{"the store is another cluster's", storedClusterNames{stream: "a", store: "b"}, "", "", "belongs to cluster b"},
		{"the stream is another cluster's", storedClusterNames{dir: "a", stream: "b", store: "b"}, "", "", "belongs to cluster b"},
		{"a store that was used, and a new stream", storedClusterNames{store: "a"}, "", "", "--begin-anew a"},
		{"the stream is lost for good", storedClusterNames{dir: "a", store: "a"}, "a", "a", ""},
		{"an empty cluster takes a lost one's place", storedClusterNames{dir: "b", stream: "b", store: "b"}, "a", "a", ""},
		{"another cluster's jobs are not taken over", storedClusterNames{dir: "b", stream: "b", store: "b", jobs: true}, "a", "", "belongs to cluster b"},
	} {
		got, err := c.v.agreedName(c.anew, func() string { return "new" })
		if got != c.want || (err == nil) != (c.want != "") || err != nil && (!errors.Is(err, tidemill.ErrConflict) || !strings.Contains(err.Error(), c.says)) {
			t.Errorf("%s: %q %v", c.what, got, err)
		}
	}
}

// run starts a node that hosts only the stream and the store, waits until it is ready, and stops it. If the node does
// not start, run returns the error.
func run(t *testing.T, dir string, change func(*Config)) error {
	t.Helper()
	cfg := Config{DataDir: dir, Roles: []string{RoleStream}, GRPC: "-", HTTP: "-", RPC: "127.0.0.1:0", Gossip: "-", Stream: "-"}
	if change != nil {
		change(&cfg)
	}
	n, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	select {
	case <-n.Ready():
		stop()
		return <-done
	case err := <-done:
		return err
	}
}

// A data directory whose stream or store is gone is refused until --begin-anew is given. A cluster's files are readable
// only by their owner.
func TestEmptyVolumesAreRefused(t *testing.T) {
	for _, part := range []string{"stream", "store"} {
		dir := t.TempDir()
		if err := run(t, dir, nil); err != nil {
			t.Fatal(err)
		}
		for _, file := range []string{"store", "stream", clusterKey} {
			if st, err := os.Stat(filepath.Join(dir, file)); err != nil || st.Mode().Perm()&0o077 != 0 {
				t.Errorf("%s: %v %v", file, st.Mode(), err)
			}
		}
		own, err := readClusterIdentity(dir)
		if err != nil || own.ID == "" || own.Epoch == 0 || own.Telling {
			t.Fatalf("%+v %v", own, err)
		}
		if err := os.Rename(filepath.Join(dir, part), filepath.Join(t.TempDir(), part)); err != nil {
			t.Fatal(err)
		}
		if err := run(t, dir, nil); !errors.Is(err, tidemill.ErrConflict) || !strings.Contains(err.Error(), "--begin-anew "+own.ID) {
			t.Fatalf("without its %s the node says %v", part, err)
		}
		if err := run(t, dir, func(c *Config) { c.BeginAnew = own.ID }); err != nil {
			t.Fatal(err)
		}
		if err := run(t, dir, nil); err != nil {
			t.Fatal(err)
		}
		if now, err := readClusterIdentity(dir); err != nil || now.ID != own.ID || now.Epoch <= own.Epoch {
			t.Errorf("%+v %v, was %+v", now, err, own)
		}
	}
}

// A second cluster may not use the store of the first, whether it is new or already has a name. A joining node that was
// given another cluster's store is refused too.
func TestTwoClustersOnOneStore(t *testing.T) {
	t.Parallel()
	store := func(dir string) func(*Config) {
		return func(c *Config) { c.StoreURL = "file://" + filepath.ToSlash(dir) }
	}
	one, two, shared, own := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
	if err := run(t, one, store(shared)); err != nil {
		t.Fatal(err)
	}
	first, err := readClusterIdentity(one)
	if err != nil {
		t.Fatal(err)
	}
	if err := run(t, two, store(shared)); !errors.Is(err, tidemill.ErrConflict) || !strings.Contains(err.Error(), "a store of its own") || !strings.Contains(err.Error(), first.ID) {
		t.Errorf("a new cluster on the store of another one: %v", err)
	}
	if err := run(t, two, store(own)); err != nil {
		t.Fatal(err)
	}
	if err := run(t, two, store(shared)); !errors.Is(err, tidemill.ErrConflict) || !strings.Contains(err.Error(), "the object store belongs to cluster "+first.ID) {
		t.Errorf("a cluster on the store of another one: %v", err)
	}

	cfg := localConfig(t, RoleStream)
	stream, _ := start(t, cfg)
	cfg = localConfig(t, RoleTrainer)
	cfg.Join = []string{stream.Info().Gossip}
	store(shared)(&cfg)
	if err := refusal(t, cfg); !errors.Is(err, tidemill.ErrConflict) || !strings.Contains(err.Error(), "the object store belongs to cluster "+first.ID) {
		t.Errorf("a trainer with another cluster's store: %v", err)
	}
	store(t.TempDir())(&cfg)
	if err := refusal(t, cfg); !errors.Is(err, tidemill.ErrConflict) || !strings.Contains(err.Error(), "the object store is empty") {
		t.Errorf("a trainer with an empty store: %v", err)
	}
}

// With an external stream and store, nodes that start a new cluster at the same time agree on a single one.
func TestOneOfSeveralBegins(t *testing.T) {
	for range 20 {
		b := memblob.OpenBucket(nil)
		records, err := lease.NewMem(lease.Options{})
		if err != nil {
			t.Fatal(err)
		}
		var nodes []*Node
		var all sync.WaitGroup
		for range 6 {
			n := &Node{cfg: Config{DataDir: t.TempDir(), Roles: []string{RoleWorker}, StreamURL: "nats://elsewhere", StoreURL: "s3://elsewhere"}, bucket: b, records: records}
			nodes = append(nodes, n)
			all.Go(func() {
				if err := n.resolveClusterIdentity(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		of, err := clusterNameInStore(t.Context(), b)
		if err != nil || of == "" {
			t.Fatalf("the store is of %q, %v", of, err)
		}
		began := 0
		for _, n := range nodes {
			own, err := readClusterIdentity(n.cfg.DataDir)
			if err != nil || own != (clusterIdentity{ID: of}) || n.identity != own {
				t.Errorf("a node is of %+v and says %+v, the store of %s: %v", own, n.identity, of, err)
			}
			if n.fresh {
				began++
			}
		}
		if there, err := nodes[0].clusterNameInStream(t.Context()); err != nil || there != of || began != 1 {
			t.Errorf("the stream is of %q, the store of %q; %d began: %v", there, of, began, err)
		}
		b.Close()
		records.Close()
	}
}

// A running node keeps its cluster's name while the stream is empty, unreadable or another cluster's.
func TestRunningNodeKeepsItsName(t *testing.T) {
	for _, there := range []string{"", "damaged", "b", "a"} {
		records, err := lease.NewMem(lease.Options{})
		if err != nil {
			t.Fatal(err)
		}
		n := &Node{cfg: Config{DataDir: t.TempDir(), Roles: []string{RoleWorker}}, records: records}
		own := clusterIdentity{ID: "a", Epoch: 7}
		err = n.saveAndAnnounceClusterName(own)
		if there == "damaged" {
			_, err = records.Create(t.Context(), clusterKey, []byte(there))
		} else if there != "" {
			err = n.writeClusterNameToStream(t.Context(), there)
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := n.checkOwnClusterStream(t.Context()); (err == nil) != (there == "a") {
			t.Errorf("the stream is of %q: %v", there, err)
		}
		if err := n.resolveClusterIdentity(t.Context()); (err == nil) != (there == "a") {
			t.Errorf("a start on the stream of %q: %v", there, err)
		}
		if got, err := readClusterIdentity(n.cfg.DataDir); got != own || n.identity != own || err != nil {
			t.Errorf("the stream is of %q, and the node of %+v: %v", there, got, err)
		}
		records.Close()
	}
}

// A data directory whose record has an empty name gets the name back from its stream.
func TestEmptyNameIsRepaired(t *testing.T) {
	dir := t.TempDir()
	if err := run(t, dir, nil); err != nil {
		t.Fatal(err)
	}
	own, err := readClusterIdentity(dir)
	if err := errors.Join(err, writeClusterIdentity(dir, clusterIdentity{Epoch: own.Epoch}), run(t, dir, nil)); err != nil {
		t.Fatal(err)
	}
	if now, err := readClusterIdentity(dir); err != nil || now.ID != own.ID || now.Epoch <= own.Epoch {
		t.Errorf("%+v %v, was %+v", now, err, own)
	}
}

// If a node is killed while it writes a new cluster's name, its next start finishes writing the name.
func TestInterruptedName(t *testing.T) {
	dir := t.TempDir()
	if err := writeClusterIdentity(dir, clusterIdentity{ID: "a", Telling: true}); err != nil {
		t.Fatal(err)
	}
	if err := run(t, dir, nil); err != nil {
		t.Fatal(err)
	}
	if own, err := readClusterIdentity(dir); err != nil || own.ID != "a" || own.Telling {
		t.Errorf("%+v %v", own, err)
	}
}
