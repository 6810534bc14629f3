package node

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"sync"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
)

// A node with role store holds the blobs that other nodes write, and the node with role stream does not.
func TestStoreApart(t *testing.T) {
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	join := []string{lis.Addr().String()}
	lis.Close()
	// The stream node and the store node wait for each other.
	cfg := localConfig(t, RoleStore)
	cfg.Join = join
	folder := filepath.Join(cfg.DataDir, "store")
	store, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- store.Run(ctx) }()
	stopStore := sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("the store's node ended with: %v", err)
		}
	})
	t.Cleanup(stopStore)
	cfg = localConfig(t, RoleStream)
	cfg.Gossip, cfg.StoreURL = join[0], StoreElsewhere
	start(t, cfg)
	cfg = localConfig(t, RolePS)
	cfg.Join = join
	ps, stopPS := start(t, cfg)
	if err := ps.bucket.WriteAll(t.Context(), "jobs/m/snapshot/1/x", []byte("x"), nil); err != nil {
		t.Fatal(err)
	}
	stopPS()
	stopStore()
	b, err := fileblob.Open(folder, fileblob.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	if got, err := b.ReadAll(t.Context(), "jobs/m/snapshot/1/x"); string(got) != "x" {
		t.Errorf("the store holds %q, %v", got, err)
	}

	cfg = localConfig(t, RoleWorker)
	cfg.Join, cfg.StoreURL = join, StoreElsewhere
	if err := cfg.validate(); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("--store - of a worker: %v", err)
	}
}
