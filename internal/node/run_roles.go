package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/ps"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/trainer"
	"github.com/tidemill/tidemill/trainer/control"
	"github.com/tidemill/tidemill/trainer/judge"
	"github.com/tidemill/tidemill/trainer/link"
	"github.com/tidemill/tidemill/worker"
	"github.com/tidemill/tidemill/worker/pipe"
)

// runSessions holds a session lease, and runs the roles that need one while it is held. If the lease is lost, the roles
// stop and restart under a new member id. To other nodes, this process has died and a new one has joined.
func (n *Node) runSessions(ctx context.Context) error {
	first := true
	for ctx.Err() == nil {
		n.waitForOwnClusterStream(ctx)
		if ctx.Err() != nil {
			break
		}
		m := tidemill.Member{ID: n.cfg.ID + "-" + nonce(4), Addr: n.info.RPC}
		value, err := n.sessionLeaseValue(m, false)
		if err != nil {
			return err
		}
		if err := n.deletePredecessorLeases(ctx, m.ID); err != nil {
			// If this process's id is not saved, its successor has to wait for this process's lease to expire.
			n.log.Warn("could not record this process in the data directory", "err", err)
		}
		s, err := lease.NewSession(n.sessions, wire.MemberPrefix+m.ID, value, lease.SessionConfig{TTL: n.leaseTime.ownTTL, Logger: n.log})
		if err != nil {
			return err
		}
		begun, refused := false, false
		err = s.RunWhileHeld(ctx, 0, func(held context.Context) error {
			// The stream may have been replaced while this node waited for the lease.
			if err := n.checkOwnClusterStream(held); err != nil {
				return err
			}
			n.saveLeaseEpoch(s.Epoch())
			if err := n.checkPeerProtocolVersions(held, m.ID); err != nil {
				refused = errors.Is(err, tidemill.ErrInvalid)
				return err
			}
			begun = true
			return n.runSession(ctx, s, m, func() {
				if first {
					close(n.ready)
					first = false
				}
			})
		})
		switch {
		case err != nil && (begun || refused):
			return err
		case err != nil:
			n.log.Warn("cannot join the cluster yet", "err", err)
			retry.Sleep(ctx, time.Second)
		case begun && ctx.Err() == nil:
			n.log.Warn("the session lease is lost; the roles start again under a new one")
			n.metrics.leaseLosses.Inc()
		}
	}
	return nil
}

// runSession runs the roles while lease s is held. After ctx ends, they keep running until the node is drained.
func (n *Node) runSession(ctx context.Context, s *lease.Session, m tidemill.Member, started func()) error {
	rctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	go func() {
		defer stop()
		select {
		case <-s.Lost():
			return
		case <-rctx.Done():
			return
		case <-ctx.Done():
		}
		dctx, over := context.WithCancel(rctx)
		defer over()
		go func() {
			select {
			case <-s.Lost():
				over()
			case <-dctx.Done():
			}
		}()
		n.drain(dctx, s, m)
	}()
	if n.cfg.hasRole(RoleWorker) {
		go n.publishGPUProfileChanges(rctx, s, m)
	}
	go n.upgrade.refuseOlderNodes(rctx, s, m)
	err := n.runRoles(rctx, m, s, started)
	if rctx.Err() != nil && errors.Is(err, context.Canceled) {
		return nil // the lease was lost before the roles had started
	}
	return err
}

// runRoles runs the worker, the parameter server and the trainer as cluster member m, until ctx ends. Workers stop before
// the parameter servers that they push to.
func (n *Node) runRoles(ctx context.Context, m tidemill.Member, s *lease.Session, started func()) error {
	alive := s.IsHeld
	if !n.cfg.hasRole(RolePS) && !n.cfg.hasRole(RoleWorker) && !n.cfg.hasRole(RoleTrainer) { // Only the roles ps, worker and trainer need job records.
		n.local.member.Store(&m)
		started()
		n.watchReachability(ctx, s, m, nil)
		return nil
	}
	entries, err := n.records.Watch(ctx, wire.JobPrefix)
	if err != nil {
		return err
	}
	n.local.member.Store(&m)
	var fans []chan<- tidemill.Assignment
	fan := func() <-chan tidemill.Assignment {
		c := make(chan tidemill.Assignment, 64)
		fans = append(fans, c)
		return c
	}
	g, gctx := errgroup.WithContext(ctx)
	pctx, stopPS := context.WithCancel(context.WithoutCancel(ctx))
	defer stopPS()
	var servers sync.WaitGroup
	if n.cfg.hasRole(RolePS) {
		p := ps.New(ps.Config{Member: m.ID, Bucket: n.bucket, Logger: n.log, Alive: alive, Peer: n.psOfMember, Record: n.cfg.RecordPS})
		in := fan()
		n.local.ps.Store(p)
		defer n.local.ps.Store(nil)
		servers.Add(1)
		go func() {
			defer servers.Done()
			_ = p.Run(pctx, in)
			p.Release() // free the memory: after a lost lease, a new server loads its shards in this process
		}()
		g.Go(func() error {
			n.publishPSMemory(gctx, s, m, p)
			return nil
		})
	}
	sequenced := new(merged.Caches)
	if n.cfg.hasRole(RoleTrainer) {
		events := n.metrics.instrumentJudgeEvents(n.cfg.Judge, n.notifyReplicasOfChampion)
		events.Gap = func(model string) { n.metrics.gaps.WithLabelValues(model).Inc() }
		events.Labelled = func(model string) { n.notifyReplicasOfChampion(tidemill.Champion{Model: model}) }
		j := judge.New(judge.Config{
			RequestColumns: serving.RequestColumns,
			Member:         m, Records: n.records, Sessions: n.sessions, Bucket: n.bucket, Source: n.source, Peer: n.judgeOfMember, WithPipes: n.specWithUpstreamPipes,
			Logger: n.log, Events: events, Isolator: n.isolators.trainer, Tables: &n.tables,
		})
		n.local.judge.Store(j)
		defer n.local.judge.Store(nil)
		g.Go(func() error { return j.Run(gctx) })
		pipes := pipe.New(pipe.Config{
			Member: m, Records: n.records, Sessions: n.sessions, Bucket: n.bucket, Source: n.source, Parts: n.topics.PartitionUsage, Logger: n.log, Events: n.metrics.instrumentPipeEvents(),
			Isolator: n.isolators.trainer, Tables: &n.tables, Note: func(ctx context.Context, name, kind, what string) error {
				return jobrecord.AppendEvent(ctx, n.bucket, name, kind, what)
			},
		})
		g.Go(func() error {
			select {
			case <-n.upgrade.opened:
				return pipes.Run(gctx)
			case <-gctx.Done():
				return nil
			}
		})
		var svc *control.Service
		t := trainer.New(trainer.Config{
			Member: m, Records: n.records, Sessions: n.sessions, Bucket: n.bucket, Source: n.source, PS: n.psOfMember,
			Logger: n.log, Events: n.metrics.instrumentTrainerEvents(n.cfg.Trainer), Record: n.cfg.RecordTrainer, Judge: j, Deltas: j,
			LeaseTTL: n.leaseTime.ownTTL, Protocols: n.cfg.Protocols, KeepPlacement: n.cfg.KeepPlacement, Isolator: n.isolators.trainer, Tables: &n.tables, Sequenced: sequenced,
			ReplayClasses: func(ctx context.Context, job string, l tidemill.LabelSpec) error {
				return svc.ReplayClasses(ctx, job, l)
			},
			Convert:  func(ctx context.Context, job string, snapshot int64) error { return svc.Convert(ctx, job, snapshot) },
			Upgraded: n.upgrade.opened, WaitsForUpgrade: n.upgrade.waitsFor,
		})
		svc = control.New(control.Config{
			Member: m.ID, Records: n.records, Sessions: n.sessions, Bucket: n.bucket, Source: n.source, Lookups: n.lookups, PS: n.psOfMember, Leader: t,
			Logger: n.log, Judge: j, Pipes: pipes, TryGraph: n.cfg.TryGraph, Replayed: func(job string, rows int) { n.metrics.replayed.WithLabelValues(job).Add(float64(rows)) },
			ModelDeleted: func(model string) { n.notifyReplicasOfChampion(tidemill.Champion{Model: model}) },
			Replicas:     n.replicasInGossip, AwaitUpgrade: n.upgrade.await,
		})
		n.local.jobs.Store(svc)
		defer n.local.jobs.Store(nil)
		n.local.trainer.Store(t)
		defer n.local.trainer.Store(nil)
		g.Go(func() error { return t.Run(gctx) })
		g.Go(func() error { return n.tableKeeper().Run(gctx, t.Leads) })
		v := &deadMemberEvictor{sessions: n.sessions, own: m.ID, dial: n.newPeerConn, log: n.log, alone: n.leaseTime.alone.Store}
		g.Go(func() error { return v.run(gctx) })
	}
	if n.cfg.hasRole(RoleWorker) {
		w := worker.New(worker.Config{
			Member: m.ID, Slots: n.cfg.Slots, GPUs: n.gpuCount(), Source: n.source, PS: n.psOfMember, Trainer: n.trainerOfMember, Alive: alive,
			Graph: func(ctx context.Context, sum string) ([]byte, error) {
				return snapshot.ReadGraphFile(ctx, n.bucket, sum)
			},
			Logger: n.log, Events: n.metrics.instrumentWorkerEvents(n.workerCallbacksWithGPUFailure()), Record: n.cfg.RecordWorker, Sequenced: sequenced,
		})
		in := fan()
		g.Go(func() error { return w.Run(gctx, in) })
	}
	// This channel stays nil on a node that is only a parameter server, because such a node calls only the store.
	var calling <-chan tidemill.Assignment
	if n.cfg.hasRole(RoleWorker) || n.cfg.hasRole(RoleTrainer) {
		calling = fan()
	}
	g.Go(func() error {
		n.watchReachability(gctx, s, m, calling)
		return nil
	})
	g.Go(func() error {
		jobrecord.Follow(gctx, entries, m.ID, n.cfg.hasRole(RolePS), n.log, fans...)
		return nil
	})
	started()
	err = g.Wait()
	stopPS()
	servers.Wait()
	return err
}

// psOfMember returns a member's parameter server: this process's own, or a client of a remote one.
func (n *Node) psOfMember(_ context.Context, m tidemill.Member) (wire.PS, error) {
	if own := n.local.member.Load(); own != nil && own.ID == m.ID {
		if p := n.local.ps.Load(); p != nil {
			return p, nil
		}
	}
	if m.Addr == "" {
		return nil, fmt.Errorf("member %q is not known: %w", m.ID, tidemill.ErrUnavailable)
	}
	conn, err := n.sharedPeerConn(m.Addr, RolePS)
	if err != nil {
		return nil, err
	}
	return ps.NewClient(conn), nil
}

// trainerOfMember returns the trainer role of a member.
func (n *Node) trainerOfMember(_ context.Context, m tidemill.Member) (wire.Coordinator, error) {
	if own := n.local.member.Load(); own != nil && own.ID == m.ID {
		if t := n.local.trainer.Load(); t != nil {
			return t, nil
		}
	}
	conn, err := n.sharedPeerConn(m.Addr, RoleTrainer)
	if err != nil {
		return nil, err
	}
	return link.NewClient(conn), nil
}

// judgeOfMember returns the judge of another member.
func (n *Node) judgeOfMember(_ context.Context, m tidemill.Member) (judge.Hand, error) {
	conn, err := n.sharedPeerConn(m.Addr, RoleTrainer)
	if err != nil {
		return nil, err
	}
	return judge.NewClient(conn), nil
}

// judgeProxy serves the current session's judge over gRPC. On a node without a judge, it forwards calls to the leader.
type judgeProxy struct{ n *Node }

func (s judgeProxy) localOrLeaderJudge(ctx context.Context) (judge.Service, error) {
	if j := s.n.local.judge.Load(); j != nil {
		return j, nil
	}
	if err := s.n.checkMayForwardCommands(); err != nil {
		return nil, err
	}
	leader, err := jobrecord.Leader(ctx, s.n.sessions)
	if err != nil {
		return nil, err
	}
	if own := s.n.local.member.Load(); own != nil && own.ID == leader.ID {
		return nil, fmt.Errorf("this node is ending: %w", tidemill.ErrNotReady)
	}
	conn, err := s.n.sharedPeerConn(leader.Addr, RoleTrainer)
	if err != nil {
		return nil, err
	}
	return judge.NewClient(conn), nil
}

func (s judgeProxy) Versions(ctx context.Context, model string, evidence bool) ([]judge.VersionStatus, error) {
	j, err := s.localOrLeaderJudge(ctx)
	if err != nil {
		return nil, err
	}
	return j.Versions(ctx, model, evidence)
}

func (s judgeProxy) Explain(ctx context.Context, model string, version int64) (judge.Explanation, error) {
	j, err := s.localOrLeaderJudge(ctx)
	if err != nil {
		return judge.Explanation{}, err
	}
	return j.Explain(ctx, model, version)
}

func (s judgeProxy) ByHand(ctx context.Context, o judge.Order) (tidemill.Champion, error) {
	j, err := s.localOrLeaderJudge(ctx)
	if err != nil {
		return tidemill.Champion{}, err
	}
	return j.ByHand(ctx, o)
}

func (s judgeProxy) Label(ctx context.Context, l judge.Label) (map[string]int64, error) {
	j, err := s.localOrLeaderJudge(ctx)
	if err != nil {
		return nil, err
	}
	return j.Label(ctx, l)
}

func (s judgeProxy) Watch(ctx context.Context, model string, f func(*judge.State) error) error {
	j, err := s.localOrLeaderJudge(ctx)
	if err != nil {
		return err
	}
	return j.Watch(ctx, model, f)
}

// leaderCheckEvery is how often Follow checks that this process still leads.
const leaderCheckEvery = time.Second

// Follow streams a model's deltas while this process is the leader, because only the leading trainer collects them.
func (s judgeProxy) Follow(ctx context.Context, model string, f func(*delta.Delta) error) error {
	t, j := s.n.local.trainer.Load(), s.n.local.judge.Load()
	if t == nil || j == nil || !t.Leads() {
		return fmt.Errorf("this node does not lead the jobs: %w", tidemill.ErrNotReady)
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		for ctx.Err() == nil && t.Leads() && s.n.local.trainer.Load() == t {
			retry.Sleep(ctx, leaderCheckEvery)
		}
		stop()
	}()
	err := j.Follow(ctx, model, f)
	if ctx.Err() != nil {
		return fmt.Errorf("this node no longer leads the jobs: %w", tidemill.ErrNotReady)
	}
	return err
}

// followDeltas streams a model's deltas from the leading trainer to this process's serving role.
func (n *Node) followDeltas(ctx context.Context, model string, f func(*delta.Delta) error) error {
	leader, err := jobrecord.Leader(ctx, n.sessions)
	if err != nil {
		return err
	}
	if own := n.local.member.Load(); own != nil && own.ID == leader.ID {
		return judgeProxy{n}.Follow(ctx, model, f)
	}
	n.reach.followed.Store(&leader)
	conn, err := n.sharedPeerConn(leader.Addr, RoleTrainer)
	if err != nil {
		return err
	}
	return judge.NewClient(conn).Follow(ctx, model, f)
}

// notifyReplicasOfChampion makes this process's serving role check for the new champion immediately, and notifies the other
// replicas.
func (n *Node) notifyReplicasOfChampion(c tidemill.Champion) {
	if n.serving != nil {
		n.serving.Hint(c.Model)
	}
	n.announceChampion(c)
}

// psProxy serves the current session's parameter server over gRPC.
type psProxy struct{ n *Node }

func (s psProxy) localServer() (wire.PS, error) {
	if p := s.n.local.ps.Load(); p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("this node runs no ps at present: %w", tidemill.ErrNotReady)
}

func (s psProxy) Pull(ctx context.Context, req *wire.PullRequest, into *wire.PullReply) error {
	p, err := s.localServer()
	if err != nil {
		return err
	}
	return p.Pull(ctx, req, into)
}

func (s psProxy) Push(ctx context.Context, req *wire.PushRequest) error {
	p, err := s.localServer()
	if err != nil {
		return err
	}
	return p.Push(ctx, req)
}

func (s psProxy) Fence(ctx context.Context, req *wire.FenceRequest) (wire.Held, error) {
	p, err := s.localServer()
	if err != nil {
		return wire.Held{}, err
	}
	return p.Fence(ctx, req)
}

func (s psProxy) Snapshot(ctx context.Context, req *wire.SnapshotRequest, marked func()) (wire.Written, error) {
	p, err := s.localServer()
	if err != nil {
		return wire.Written{}, err
	}
	return p.Snapshot(ctx, req, marked)
}

func (s psProxy) Changes(ctx context.Context, req *wire.ChangesRequest, marked func()) (*delta.Delta, error) {
	p, err := s.localServer()
	if err != nil {
		return nil, err
	}
	return p.Changes(ctx, req, marked)
}

func (s psProxy) Adopt(ctx context.Context, req *wire.AdoptRequest) error {
	p, err := s.localServer()
	if err != nil {
		return err
	}
	return p.Adopt(ctx, req)
}

func (s psProxy) Copy(ctx context.Context, req *wire.CopyRequest, piece func(*wire.Piece) error) error {
	p, err := s.localServer()
	if err != nil {
		return err
	}
	return p.Copy(ctx, req, piece)
}

func (s psProxy) Status(ctx context.Context, job string) (wire.Status, error) {
	p, err := s.localServer()
	if err != nil {
		return wire.Status{}, err
	}
	return p.Status(ctx, job)
}

func (s psProxy) Counts(ctx context.Context, job string) (wire.Status, error) {
	p, err := s.localServer()
	if err != nil {
		return wire.Status{}, err
	}
	return p.Counts(ctx, job)
}

// leaderJobService returns the local job service if this process is the leader, and otherwise a connection to the leader.
func (n *Node) leaderJobService(ctx context.Context) (*control.Service, grpc.ClientConnInterface, error) {
	if j := n.Jobs(); j != nil && j.Leads() {
		return j, nil, nil
	}
	if err := n.checkMayForwardCommands(); err != nil {
		return nil, nil, err
	}
	m, err := jobrecord.Leader(ctx, n.sessions)
	if errors.Is(err, tidemill.ErrUnavailable) {
		err = errNoStream
	}
	if err != nil {
		return nil, nil, err
	}
	conn, err := n.sharedPeerConn(m.Addr, RoleTrainer)
	if err != nil {
		return nil, nil, err
	}
	return nil, conn, nil
}

// trainerProxy serves the current session's trainer over gRPC.
type trainerProxy struct{ n *Node }

func (s trainerProxy) Connect(ctx context.Context, member string) (wire.Link, error) {
	t := s.n.local.trainer.Load()
	if t == nil {
		return nil, fmt.Errorf("this node runs no trainer at present: %w", tidemill.ErrNotReady)
	}
	return t.Connect(ctx, member)
}
