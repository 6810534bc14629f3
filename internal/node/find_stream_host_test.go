package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/broker/brokertest"
	"github.com/tidemill/tidemill/internal/net/cluster"
)

func TestPreferred(t *testing.T) {
	carrier := func(id string, began int64) cluster.Member {
		return cluster.Member{ID: id, Cluster: "c", Stream: id + ":4222", Began: began}
	}
	follower := func(began int64) cluster.Member { return cluster.Member{Cluster: "c", Follows: began} }
	for _, c := range []struct {
		what    string
		members []cluster.Member
		want    string
	}{
		{"one", []cluster.Member{carrier("a", 5)}, "a"},
		{"the copy is followed by nobody", []cluster.Member{carrier("copy", 3), carrier("own", 5), follower(5)}, "own"},
		{"the machine that was away has been replaced", []cluster.Member{carrier("away", 3), carrier("new", 5), follower(5), follower(5), follower(3)}, "new"},
		{"nobody says whom it follows", []cluster.Member{carrier("b", 5), carrier("a", 3)}, "a"},
		{"one of an earlier program, which says nothing", []cluster.Member{carrier("b", 5), carrier("old", 0)}, "old"},
		{"all is equal", []cluster.Member{carrier("b", 5), carrier("a", 5)}, "a"},
	} {
		all := streamHosts(append(c.members, cluster.Member{ID: "other", Cluster: "d", Stream: "other:1"}, cluster.Member{ID: "unnamed", Stream: "x:1"}), "c")
		if got := mostUsedStreamHost(all, c.members); got.ID != c.want {
			t.Errorf("%s: %s", c.what, got.ID)
		}
	}
}

// runUntilError runs a node until it stops by itself, and returns its error.
func runUntilError(t *testing.T, cfg Config) error {
	t.Helper()
	n, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithTimeout(t.Context(), patience)
	defer stop()
	err = n.Run(ctx)
	if ctx.Err() != nil {
		t.Fatal("the node goes on")
	}
	return err
}

// A copy of the stream's directory is refused while the original is running, whether the copy joins the cluster or the
// cluster finds it. The error names the original, which keeps running, and nothing in the copy is deleted. Once the
// original is gone, the copy takes its place and the other nodes follow it to its address.
func TestOneStreamOfAName(t *testing.T) {
	testrun.SkipUnlessSlow(t, "nodes wait for gossip to take a stream for dead")
	cfg := localConfig(t, RoleStream)
	cfg.Gossip = brokertest.FreeAddress(t) // use a fixed address, because the node restarts there
	first, stopFirst := start(t, cfg)
	worker := localConfig(t, RoleWorker)
	worker.Join = []string{first.Info().Gossip}
	w, _ := start(t, worker)

	copied := localConfig(t, RoleStream)
	if err := os.CopyFS(copied.DataDir, os.DirFS(cfg.DataDir)); err != nil {
		t.Fatal(err)
	}
	copied.Join = []string{w.Info().Gossip}
	if err := runUntilError(t, copied); !errors.Is(err, tidemill.ErrConflict) || !strings.Contains(err.Error(), strings.TrimPrefix(first.Info().Stream, "nats://")) {
		t.Fatalf("a copy that joins: %v", err)
	}
	if r, ok, err := ReadOtherStreamHost(copied.DataDir); err != nil || !ok || r.Stream != first.Info().Stream {
		t.Errorf("the copy notes %+v %v %v", r, ok, err)
	}
	if _, err := os.Stat(filepath.Join(copied.DataDir, "stream")); err != nil {
		t.Error(err)
	}

	stopFirst()
	second, _ := start(t, copied)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(patience); w.Info().Stream != second.Info().Stream; <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("the worker stays with %s, and the stream is at %s", w.Info().Stream, second.Info().Stream)
		}
	}
	if on, err := ReadInfoFile(worker.DataDir); err != nil || on.Stream != second.Info().Stream {
		t.Errorf("commands are told %s %v", on.Stream, err)
	}
	if _, err := w.Stream().Topics(t.Context()); err != nil {
		t.Error(err)
	}
	// The original node comes back without --join, and the cluster finds it.
	if err := runUntilError(t, cfg); !errors.Is(err, tidemill.ErrConflict) || !strings.Contains(err.Error(), "another copy") {
		t.Errorf("the former node: %v", err)
	}
}
