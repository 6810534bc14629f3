package roles

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// faults injects random faults into the cluster for a while, heals them, and returns a log of them. If lies is true,
// the object store acknowledges some writes that a later power cut loses.
func (c *cluster) faults(t *testing.T, lies bool) (faultLog []string) {
	began, ctx := time.Now(), context.Background()
	logf := func(format string, args ...any) {
		faultLog = append(faultLog, fmt.Sprintf("%d ms: ", time.Since(began).Milliseconds())+fmt.Sprintf(format, args...))
		c.log.Info("—", "fault", faultLog[len(faultLog)-1])
	}
	number := func(n int) int {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.rng.IntN(n)
	}
	for range 14 {
		retry.Sleep(ctx, time.Duration(100+number(1500))*time.Millisecond)
		if a, _ := c.record(); a.State == tidemill.JobFinished || a.State == tidemill.JobFailed {
			break
		}
		p := c.procs[number(len(c.procs))]
		// disk turns a store fault on for a random time.
		disk := func(fault *bool) {
			c.store.set(func() { *fault = true })
			retry.Sleep(ctx, time.Duration(200+number(3000))*time.Millisecond)
			c.store.set(func() { *fault = false })
		}
		switch number(12) {
		case 0, 1:
			logf("crash %s", p.name)
			p.crash()
			retry.Sleep(ctx, time.Duration(number(4000))*time.Millisecond)
			p.start()
		case 2:
			logf("%s goes and comes back", p.name)
			p.end()
			p.start()
		case 3:
			logf("cut %s off from the lease stores", p.name)
			p.records.cut.Store(true)
			p.sessions.cut.Store(true)
			retry.Sleep(ctx, time.Duration(500+number(4000))*time.Millisecond)
			p.records.cut.Store(false)
			p.sessions.cut.Store(false)
		case 4:
			logf("storm")
			c.setLoss(0.1)
			retry.Sleep(ctx, time.Duration(200+number(1500))*time.Millisecond)
			c.setLoss(0)
		case 5:
			logf("a predecessor's fence record arrives")
			c.excused(c.lateFence(ctx))
		case 6:
			logf("a predecessor's assignment arrives")
			if err := c.lateAssignment(ctx); err != nil {
				t.Error(err)
			}
		case 7:
			logf("rows are read that nobody changes")
			c.peek(ctx, number)
		case 8:
			logf("the store is slow")
			disk(&c.store.slow)
		case 9:
			logf("the store is full")
			disk(&c.store.full)
		case 10:
			logf("the store fails")
			disk(&c.store.failing)
		case 11:
			if !lies {
				continue
			}
			logf("the store lies, and loses its power")
			disk(&c.store.lying)
			c.store.powerCut(number)
		}
	}
	return faultLog
}

// peek pulls rows that exist in no table, like a worker that prefetches and then dies.
func (c *cluster) peek(ctx context.Context, number func(int) int) {
	a, _ := c.record()
	for p, owner := range a.Partitions {
		for _, id := range a.PSes() {
			to := c.life(id)
			if to == nil || to.ctx.Err() != nil {
				continue
			}
			pctx, stop := context.WithTimeout(ctx, callTimeout)
			st, err := to.ps.Status(pctx, jobName)
			if err == nil {
				var ids []uint64
				for len(ids) < 3 {
					x := tidemill.Mix(uint64(number(1 << 30)))
					if a.Shards[tidemill.ShardOf(x, len(a.Shards))].Member == id {
						ids = append(ids, x)
					}
				}
				// The pull may or may not be served, depending on the job's state.
				_ = to.ps.Pull(pctx, &wire.PullRequest{
					Header: wire.Header{Job: jobName, Generation: a.Generation, Partition: p, Epoch: owner.Epoch, Round: st.Round + 1, Routes: a.Routes()},
					IDs:    [][]uint64{ids},
				}, &wire.PullReply{})
			}
			stop()
		}
	}
}

// lateFence appends a fence record to the chain, like a former leader that was paused just before writing it.
func (c *cluster) lateFence(ctx context.Context) error {
	chain, err := snapshot.ManifestChain(c.store.in, jobName)
	if err != nil {
		return err
	}
	n, _, err := snapshot.LatestRecordNumber(ctx, chain)
	if err != nil || n == 0 {
		return err
	}
	top, err := snapshot.ReadManifest(ctx, chain, n)
	if err != nil {
		return err
	}
	gen := top.Generation
	if top.Fence != nil {
		gen = max(gen, top.Fence.Generation)
	}
	return snapshot.CommitManifest(ctx, chain, &snapshot.Manifest{
		Format: snapshot.Format, Job: jobName, Number: n + 1, Generation: gen, Created: time.Now().UTC(),
		Fence: &snapshot.FenceRecord{Generation: gen, Holder: "paused"},
	})
}

// lateAssignment rewrites the current record on behalf of a leader that no longer exists.
func (c *cluster) lateAssignment(ctx context.Context) error {
	a, at := c.record()
	if a.State != tidemill.JobRunning {
		return nil
	}
	a.Seq++
	a.Leader = tidemill.Member{ID: "paused"}
	value, err := json.Marshal(&a)
	if err != nil {
		return err
	}
	_, err = c.records.Update(ctx, wire.JobPrefix+jobName, value, at)
	return err
}
