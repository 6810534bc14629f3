package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/backup"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// This file has the faults that an operator causes with the stream's data directory: it is copied, moved or restored.

// startNodeOnStreamCopy starts a second node on a copy of the stream's directory. That node must exit by itself and report that it
// is a copy.
func (c *chaosRun) startNodeOnStreamCopy(ctx context.Context, original *fleetNode) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), readyTimeout)
	defer cancel()
	s := &fleetNode{name: "copy", role: node.RoleStream}
	dir := c.fleet.dataDir(s.name)
	if err := copyDirInUse(dir, c.fleet.streamDir()); err != nil {
		return fmt.Errorf("the directory of %s was not copied: %w", original.name, err)
	}
	if err := c.fleet.prepareNode(s); err != nil {
		return err
	}
	defer s.logs.Close()
	if err := c.fleet.launch(s); err != nil {
		return err
	}
	defer s.kill()
	p, _, _ := s.process()
	select {
	case <-p.Done():
	case <-ctx.Done():
		return fmt.Errorf("a copy of the stream still runs after %v: %w", readyTimeout, tidemill.ErrConflict)
	}
	if !strings.Contains(p.Tail(3), "another copy of it") {
		return fmt.Errorf("a copy of the stream exited (%v) without reporting that it is a copy: %s: %w", p.Err(), p.Tail(3), tidemill.ErrConflict)
	}
	c.logf("      the copy was refused")
	return os.RemoveAll(dir)
}

// copyDirInUse copies a directory that is in use. Files that are deleted meanwhile are left out.
func copyDirInUse(to, from string) error {
	return fs.WalkDir(os.DirFS(from), ".", func(name string, d fs.DirEntry, err error) error {
		var data []byte
		if err == nil && d.Type().IsRegular() {
			data, err = os.ReadFile(filepath.Join(from, name))
		}
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case d.IsDir():
			return os.MkdirAll(filepath.Join(to, name), 0o700)
		}
		return os.WriteFile(filepath.Join(to, name), data, 0o600)
	})
}

// moveOrRestoreStream moves or restores the stream. The caller must have reserved the nodes with reserveNonReplicasForFault.
func (c *chaosRun) moveOrRestoreStream(ctx context.Context, f fault, prog *progressTracker) {
	defer func() {
		for _, s := range c.fleet.nodes {
			c.releaseFaultTargets(s.name)
		}
	}()
	c.recordFault(f.role, f.kind)
	c.logf("%-5s stream, %v", f.kind, f.lasts.Round(10*time.Millisecond))
	undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.cfg.Patient)
	defer cancel()
	var err error
	if f.kind == faultMove {
		err = c.restartStreamAtNewAddress(undo, f)
	} else if _, err = c.backUp(undo); err == nil {
		retry.Sleep(ctx, f.lasts) // the restore loses everything written during this pause
		_, err = c.restoreStream(undo, f.pick%2 == 0, prog)
	}
	if err != nil {
		c.recordViolation("%s of the stream: %v", f.kind, err)
	}
}

// restartStreamAtNewAddress kills or stops the stream's node, and starts it at other addresses.
func (c *chaosRun) restartStreamAtNewAddress(ctx context.Context, f fault) error {
	s := c.fleet.nodes[0]
	if f.pick%2 == 0 {
		s.kill()
	} else if err := s.stop(ctx); err != nil {
		return err
	}
	retry.Sleep(ctx, f.lasts/2)
	return c.startStream(ctx, true)
}

// startStream starts the stream node and makes it join the trainers. If moved is true, the node advertises new
// addresses, but this process still reaches it at the old ones. startStream returns once a trainer answers using that
// stream.
func (c *chaosRun) startStream(ctx context.Context, moved bool) error {
	f, s := c.fleet, c.fleet.nodes[0]
	if moved && f.net != nil {
		rpc, err1 := f.net.ChangeOutsideAddress(s.name, false, s.rpc)
		gossip, err2 := f.net.ChangeOutsideAddress(s.name, true, s.gossip)
		stream, err3 := f.net.ChangeOutsideAddress(s.name, false, s.stream)
		if err := errors.Join(err1, err2, err3); err != nil {
			return err
		}
		s.rpc.Outside, s.gossip.Outside, s.stream.Outside = rpc.Outside, gossip.Outside, stream.Outside
		c.logf("      the stream is at %s now", s.stream.Outside)
	}
	var seeds []string
	for _, t := range f.nodesWithRole(node.RoleTrainer) {
		seeds = append(seeds, t.gossip.Outside)
	}
	if err := f.launch(s, "--join", strings.Join(seeds, ",")); err != nil {
		return err
	}
	if err := f.awaitReady(ctx, s); err != nil {
		return err
	}
	began := time.Now()
	if _, err := c.fetchJobStatus(ctx, countsJob); err != nil {
		return err
	}
	c.logf("      a trainer answers %v after the stream was ready", time.Since(began).Round(10*time.Millisecond))
	return nil
}

// fetchJobStatus requests a job's status, retrying until a trainer answers.
func (c *chaosRun) fetchJobStatus(ctx context.Context, job string) (st jobs.Status, err error) {
	for {
		out, err := c.fleet.runCommand(ctx, "job", job, "--server", c.fleet.addressForCommands())
		if err == nil {
			return st, json.Unmarshal(out, &st)
		}
		if !retry.Sleep(ctx, 500*time.Millisecond) {
			return st, err
		}
	}
}

func (c *chaosRun) backupDir() string { return filepath.Join(c.cfg.Dir, "backup") }

// backUp takes a backup into the run's backup directory.
func (c *chaosRun) backUp(ctx context.Context) (t backup.TakeResult, err error) {
	out, err := c.fleet.runCommand(ctx, "backup", c.backupDir(), "--server", c.fleet.nodes[0].rpc.Inside, "--stream-url", c.fleet.streamURL())
	if err != nil {
		return t, err
	}
	return t, json.Unmarshal(out, &t)
}

// restoreStream kills the stream node, replaces its directory with the last backup, restarts it, and produces all rows
// again. The other nodes keep running. It returns the number of restored snapshots, after checking that each has the
// digest of its original.
func (c *chaosRun) restoreStream(ctx context.Context, moved bool, prog *progressTracker) (snapshots int, err error) {
	f := c.fleet
	defer c.load.allowFailures()()
	if c.singleEvents != nil {
		c.singleEvents.mayLose.Store(true)
	}
	f.nodes[0].kill()
	lost, published, err := readStoppedClusterStore(ctx, f.storeDir(), c.queries.model)
	if err != nil {
		return 0, fmt.Errorf("the store before the restore: %w", err)
	}
	c.replaced = append(c.replaced, published...)
	if err := clearDir(f.streamDir()); err != nil {
		return 0, err
	}
	command := []string{f.binary, "restore", c.backupDir(), "--data-dir", f.dataDir(f.nodes[0].name)}
	if f.disk != nil {
		command = append(f.disk.enter(), command...)
	}
	if _, err := process.Run(ctx, command[0], command[1:]...); err != nil {
		return 0, err
	}
	restored, _, err := readStoppedClusterStore(ctx, f.storeDir(), c.queries.model)
	if err != nil {
		return 0, fmt.Errorf("the restored store: %w", err)
	}
	for n, digest := range restored {
		if digest != lost[n] {
			return 0, fmt.Errorf("restored snapshot %d has digest %s, and had %s: %w", n, digest, lost[n], tidemill.ErrCorrupt)
		}
	}
	c.logf("      %d of %d snapshots are restored, with equal digests", len(restored), len(lost))
	prog.resetAfterRestore()
	if err := c.startStream(ctx, moved); err != nil {
		return 0, err
	}
	// The old producer has kept running until now. It must not have left a gap that the new producer cannot fill.
	if err := c.restartProducerFromStart(); err != nil {
		return 0, err
	}
	return len(restored), c.awaitReplicasConsistent(ctx)
}

// restartProducerFromStart replaces the producer by one that reads its file from the beginning.
func (c *chaosRun) restartProducerFromStart() error {
	c.mu.Lock()
	p := c.producer
	c.busy[roleProducer] = true
	c.mu.Unlock()
	defer c.releaseFaultTargets(roleProducer)
	p.Kill()
	return c.startProducer()
}

// agreeFor is how long the replicas must answer without errors to count as settled. It exceeds the time that a replica
// needs to notice a restored store.
const agreeFor = 5 * time.Second

// awaitReplicasConsistent waits until every replica has answered without errors for agreeFor, and none serves a version newer
// than the store's champion.
func (c *chaosRun) awaitReplicasConsistent(ctx context.Context) error {
	rows := c.load.queries.rows(rand.New(rand.NewPCG(0, 0)))
	defer rows.Release()
	for since := time.Now(); ; {
		newest, err := int64(0), error(nil)
		for i := range c.load.clients {
			a, terr := c.load.predictOnReplica(ctx, i, rows)
			newest, err = max(newest, a.Version), errors.Join(err, terr)
		}
		if err != nil {
			since = time.Now()
		} else if time.Since(since) >= agreeFor {
			var st jobs.Status
			if st, err = c.fetchJobStatus(ctx, c.queries.model); err == nil && (newest <= st.Champion || st.Constant != nil) {
				c.logf("      the replicas serve the restored store")
				return nil
			}
		}
		if !retry.Sleep(ctx, 250*time.Millisecond) {
			return fmt.Errorf("the replicas do not serve the restored store; one answered as version %d: %w", newest, errors.Join(err, ctx.Err()))
		}
	}
}

// readStoppedClusterStore reads a store that no process is using. It returns the digests of the counting job's snapshots by number,
// and the champion records of the served model. It also verifies the files of the newest snapshot.
func readStoppedClusterStore(ctx context.Context, dir, served string) (map[int64]string, []tidemill.Champion, error) {
	b, err := fileblob.Open(dir, fileblob.Options{})
	if err != nil {
		return nil, nil, err
	}
	defer b.Close()
	chain, err := snapshot.ManifestChain(b, countsJob)
	if err != nil {
		return nil, nil, err
	}
	numbers, err := chain.List(ctx, 0)
	if err != nil {
		return nil, nil, err
	}
	digests := map[int64]string{}
	var newest *snapshot.Manifest
	for _, n := range numbers {
		m, err := snapshot.ReadManifest(ctx, chain, n)
		if err != nil {
			return nil, nil, err
		}
		if m.Fence == nil {
			digests[n], newest = m.Digest.String(), m
		}
	}
	if newest != nil {
		if err := snapshot.VerifyDigest(ctx, b, newest); err != nil {
			return nil, nil, err
		}
	}
	published, err := readChampionRecords(ctx, b, served)
	return digests, published, err
}

// clearDir deletes the contents of a directory, which may be a mount point.
func clearDir(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}
