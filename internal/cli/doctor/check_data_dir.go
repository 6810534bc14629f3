package doctor

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	"github.com/tidemill/tidemill/internal/system/diskspace"
	"github.com/tidemill/tidemill/internal/system/mapped"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

const (
	syncs        = 15                    // number of flushes that are timed
	slowSync     = 20 * time.Millisecond // slower flushes get a warning, because each acknowledged append waits for one
	verySlowSync = 200 * time.Millisecond
)

// checkDataDir examines the data directory and its lock.
func (e *checker) checkDataDir() {
	const check = "data directory"
	dir := e.cfg.DataDir
	st, err := os.Stat(dir)
	switch {
	case errors.Is(err, os.ErrNotExist):
		e.checkNewDataDir(check)
		return
	case err != nil:
		e.addFinding(check, Fail, "it cannot be read: %v", "check its owner and permissions, or choose another with --data-dir", errtext.WithoutPath(err))
		return
	case !st.IsDir():
		e.addFinding(check, Fail, "it is a file", "choose another with --data-dir")
		return
	}
	if node.CheckNoIncompleteRestore(dir) != nil {
		e.addFinding(check, Fail, "it holds an incomplete restore", "wait for `tidemill restore` if it is running, and otherwise run it again")
		return
	}
	if i, err := node.ReadInfoFile(dir); err == nil {
		e.info, e.known = i, true
	} else if !errors.Is(err, tidemill.ErrNotFound) {
		e.addFinding(check, Warn, "node.json cannot be read", "the next start rewrites it; until then, give --server")
	}
	f, err := os.CreateTemp(dir, ".doctor-")
	if err != nil {
		e.addFinding(check, Fail, "files cannot be created in it: %v", "check its owner, permissions and the disk", errtext.WithoutPath(err))
		return
	}
	f.Close()
	os.Remove(f.Name())
	e.usable = true
	if _, err := os.Stat(filepath.Join(dir, "LOCK")); err == nil {
		unlock, err := fileblob.LockDir(dir)
		switch {
		case errors.Is(err, tidemill.ErrExists):
			e.running = true
		case err != nil:
			e.addFinding(check, Fail, "it cannot be locked: %v", "use a local disk: network file systems without locks are not safe", err)
			return
		default:
			_ = unlock()
		}
	}
	if !e.checkStoreFormat(check, filepath.Join(dir, "store", "FORMAT")) {
		return
	}
	switch {
	case e.running && e.known:
		e.addFinding(check, OK, "in use by node %s, process %d", "", e.info.ID, e.info.PID)
	case e.running:
		e.addFinding(check, OK, "in use by a process", "")
	default:
		e.addFinding(check, OK, "writable and not in use", "")
	}
}

// checkNewDataDir examines a data directory that does not exist yet, and verifies that it can be created.
func (e *checker) checkNewDataDir(check string) {
	parent := filepath.Dir(e.cfg.DataDir)
	for {
		st, err := os.Stat(parent)
		if err == nil && st.IsDir() {
			break
		}
		if up := filepath.Dir(parent); up != parent {
			parent = up
			continue
		}
		e.addFinding(check, Fail, "it does not exist and cannot be created", "choose another with --data-dir")
		return
	}
	probe, err := os.MkdirTemp(parent, ".doctor-")
	if err != nil {
		e.addFinding(check, Fail, "it does not exist and cannot be created: %v", "choose another with --data-dir", errtext.WithoutPath(err))
		return
	}
	os.Remove(probe)
	e.addFinding(check, OK, "it does not exist yet; the first start creates it", "")
}

// checkStoreFormat reports whether this program can read the object store's format, and adds a finding if it cannot.
func (e *checker) checkStoreFormat(check, file string) bool {
	b, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return true // the directory has no store yet
	}
	n, perr := strconv.Atoi(strings.TrimSpace(string(b)))
	switch {
	case err != nil || perr != nil:
		e.addFinding(check, Fail, "the store's format cannot be read", "restore the store from a backup, or choose another --data-dir")
	case n > fileblob.Format:
		e.addFinding(check, Fail, "the store has format %d; this program reads up to %d", "use a newer tidemill", n, fileblob.Format)
	default:
		return true
	}
	return false
}

// checkDisk examines the disk's free space and the latency of a flush.
func (e *checker) checkDisk(ctx context.Context) {
	dir := e.cfg.DataDir
	for {
		if st, err := os.Stat(dir); err == nil && st.IsDir() {
			break
		}
		up := filepath.Dir(dir)
		if up == dir {
			break
		}
		dir = up
	}
	if free, total, ok := diskspace.Disk(dir); ok {
		gib := float64(free) / (1 << 30)
		switch spare := diskspace.HeadroomBytes(total, free); {
		case free < spare/2:
			e.addFinding("disk space", Fail, "%.1f GiB free, too little for snapshots and versions", "free disk space, or move --data-dir to another disk", gib)
		case free < 2*spare:
			e.addFinding("disk space", Warn, "%.1f GiB free; the stream stops growing at %.1f GiB free", "free disk space, or move --data-dir to another disk", gib, float64(spare)/(1<<30))
		default:
			e.addFinding("disk space", OK, "%.1f GiB free", "", gib)
		}
	}
	const useLocalDisk = "for a large model, move --data-dir to a local disk"
	switch mapped.FileSystemOf(dir) {
	case mapped.InMemory:
		e.addFinding("file system", Warn, "it lies in memory, so a version needs memory for all its rows", useLocalDisk)
	case mapped.OnNetwork:
		e.addFinding("file system", Warn, "it is on the network, so a request waits long for rows that are not in memory", useLocalDisk)
	case mapped.OnLocalDisk:
	}
	if !e.usable {
		return
	}
	took, err := medianFlushTime(ctx, dir)
	const remedy = "use a local SSD: every acknowledged append waits for a flush"
	switch {
	case err != nil:
		e.addFinding("disk flush", Fail, "a file cannot be flushed: %v", "check the disk", errtext.WithoutPath(err))
	case took > verySlowSync:
		e.addFinding("disk flush", Fail, "%v each", remedy, took.Round(time.Millisecond))
	case took > slowSync:
		e.addFinding("disk flush", Warn, "%v each", remedy, took.Round(time.Millisecond))
	default:
		e.addFinding("disk flush", OK, "%v each", "", took.Round(10*time.Microsecond))
	}
}

// medianFlushTime returns the median time of writing and flushing 4 KiB.
func medianFlushTime(ctx context.Context, dir string) (time.Duration, error) {
	f, err := os.CreateTemp(dir, ".doctor-")
	if err != nil {
		return 0, err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	page := make([]byte, 4096)
	var took []time.Duration
	for range syncs {
		begin := time.Now()
		if _, err := f.Write(page); err != nil {
			return 0, err
		}
		if err := f.Sync(); err != nil {
			return 0, err
		}
		took = append(took, time.Since(begin))
		if ctx.Err() != nil {
			break
		}
	}
	slices.Sort(took)
	return took[len(took)/2], nil
}

// checkPorts tests whether a node's default ports are free, or are in use by this node or by another program.
func (e *checker) checkPorts() {
	own := map[string]bool{}
	if e.running {
		for _, a := range []string{e.info.GRPC, e.info.HTTP, e.info.RPC, e.info.Gossip, strings.TrimPrefix(e.info.Stream, "nats://")} {
			if _, port, err := net.SplitHostPort(a); err == nil {
				own[port] = true
			}
		}
	}
	var taken, ours []string
	for _, a := range []string{node.DefaultGRPC, node.DefaultHTTP, node.DefaultRPC, node.DefaultGossip, node.DefaultStream} {
		_, port, _ := net.SplitHostPort(a)
		lis, err := net.Listen("tcp", a)
		switch {
		case err == nil:
			lis.Close()
		case own[port]:
			ours = append(ours, port)
		case errors.Is(err, syscall.EADDRINUSE):
			taken = append(taken, port)
		default:
			e.addFinding("ports", Fail, "cannot listen on port %s", "check the machine's loopback address and this user's permissions", port)
			return
		}
	}
	switch {
	case len(taken) > 0:
		e.addFinding("ports", Warn, "in use by other processes: %s; start picks free ports instead", "choose other ports with flags, or stop those processes", strings.Join(taken, ", "))
	case len(ours) > 0:
		e.addFinding("ports", OK, "%s are used by this node; the other default ports are free", "", strings.Join(ours, ", "))
	default:
		e.addFinding("ports", OK, "the default ports are free", "")
	}
}
