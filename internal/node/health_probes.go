package node

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// serveHealthProbe answers probes on a node without role serving, at the same paths that serving uses. The node is
// ready once its roles have started. Probes have no certificates, so the route is public.
func (n *Node) serveHealthProbe(w http.ResponseWriter, r *http.Request) {
	switch r.PathValue("which") {
	case "live":
		if err := n.checkLiveness(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	case "ready":
		select {
		case <-n.ready:
		default:
			http.Error(w, "the roles of this node have not started: it is waiting for the stream", http.StatusServiceUnavailable)
		}
	default:
		http.NotFound(w, r)
	}
}

// checkLiveness returns an error if the node should be restarted, because its embedded NATS server does not answer.
func (n *Node) checkLiveness() error { return n.watchdog.Load().CheckStalled() }

// modelTroubles holds the reasons, by model, that a node reports in its session lease.
type modelTroubles struct {
	unloaded  map[string]string  // why the serving version cannot be loaded
	lacksRows map[string]string  // why its windows or joined tables lack rows
	crashes   map[string]string  // why its scoring processes have crashed, also those of a trainer
	unlogged  map[string]string  // what the request log lacks
	lost      map[string]string  // see wire.SessionLeaseValue.Lost
	stream    wire.StreamWarning // concerns all models
}

func (t modelTroubles) equal(other modelTroubles) bool {
	return maps.Equal(t.unloaded, other.unloaded) && maps.Equal(t.lacksRows, other.lacksRows) && maps.Equal(t.crashes, other.crashes) &&
		maps.Equal(t.unlogged, other.unlogged) && maps.Equal(t.lost, other.lost) && t.stream == other.stream
}

// modelTroubles returns the troubles of as many models as fit into a lease.
func (n *Node) modelTroubles() modelTroubles {
	const mostModels = 20
	t := modelTroubles{crashes: n.scorerCrashes.describe(time.Now()), lost: n.incidents().Describe(), stream: n.outlook.Load().warning()}
	if n.serving != nil {
		t.unloaded = n.serving.Troubles()
		t.lacksRows = n.serving.MissingRows()
		t.unlogged = n.unlogged.Load().describe(time.Now())
	}
	for _, all := range []map[string]string{t.unloaded, t.lacksRows, t.crashes, t.unlogged, t.lost} {
		for _, model := range slices.Sorted(maps.Keys(all))[min(len(all), mostModels):] {
			delete(all, model)
		}
	}
	return t
}

// watchConnection returns a function that reports whether nc is connected. Unlike nc.IsConnected, it never waits for the connection's
// lock, which is held while a write or a new connection hangs.
func watchConnection(ctx context.Context, g *errgroup.Group, nc *nats.Conn) func() bool {
	var connected atomic.Bool
	changes := nc.StatusChanged()
	connected.Store(nc.IsConnected())
	g.Go(func() error {
		for {
			select {
			case <-ctx.Done():
				return nil
			case status := <-changes:
				connected.Store(status == nats.CONNECTED)
			}
		}
	})
	return connected.Load
}

// replicasInGossip returns the serving nodes that are alive, whether or not they reach the stream.
func (n *Node) replicasInGossip() (all []tidemill.Member) {
	if n.cluster == nil {
		return nil
	}
	for _, m := range n.cluster.Members() {
		if m.HasRole(RoleServing) {
			all = append(all, tidemill.Member{ID: m.ID, Addr: m.RPC})
		}
	}
	return all
}
