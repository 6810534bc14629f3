package node

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/lease/natskv"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/stream/source/nats/integrity"
	"github.com/tidemill/tidemill/internal/system/atomicfile"
)

// This file connects the check for damage to a data directory, and covers the few files outside the stream without which a node cannot start.

func streamDir(dataDir string) string { return filepath.Join(dataDir, "stream") }

// diskBuckets returns the configurations of the embedded stream's buckets that lie on disk.
func diskBuckets() []jetstream.StreamConfig {
	return []jetstream.StreamConfig{natsource.TopicsBucketConfig(), natskv.ReplacementConfig(RecordsBucket)}
}

func newStreamGuard(dataDir string, log *slog.Logger) *integrity.Guard {
	return integrity.NewGuard(streamDir(dataDir), diskBuckets(), log)
}

// startGuardedBroker starts a broker. If it refuses its files, the error names the remedy.
func startGuardedBroker(cfg broker.Config) (*broker.Broker, error) {
	b, err := broker.Start(cfg)
	if errors.Is(err, tidemill.ErrCorrupt) {
		return nil, withRepairAdvice(err)
	}
	return b, err
}

func withRepairAdvice(err error) error {
	return fmt.Errorf("%w; to move the damaged files aside and keep every intact row and record, run: tidemill repair", err)
}

// ReadIncidents returns the damage that was found in the stream of a data directory.
func ReadIncidents(dataDir string) (integrity.Incidents, error) {
	return integrity.ReadIncidents(streamDir(dataDir))
}

// incidents returns the damage that was found in the stream that this node hosts.
func (n *Node) incidents() integrity.Incidents {
	if !n.cfg.hostsEmbeddedStream() {
		return integrity.Incidents{}
	}
	all, _ := ReadIncidents(n.cfg.DataDir) // doctor reports a folder that cannot be read
	return all
}

// damagedFile is a small file of a data directory that is damaged or missing.
type damagedFile struct {
	name    string // relative to the data directory
	content []byte // what the file has to hold; nil if a node writes it by itself
}

// findDamagedFiles checks the cluster's name in a data directory, and if hasStore is true, the name and the format of its object store.
func findDamagedFiles(dir string, hasStore bool) (all []damagedFile) {
	own, err := readClusterIdentity(dir)
	if errors.Is(err, tidemill.ErrCorrupt) {
		all = append(all, damagedFile{name: clusterKey})
	}
	if !hasStore {
		return all
	}
	store := filepath.Join(dir, "store")
	name, nameErr := os.ReadFile(filepath.Join(store, clusterBlob))
	_, jobsErr := os.Stat(filepath.Join(store, "jobs"))
	bucket, err := fileblob.Open(store, fileblob.Options{ReadOnly: true})
	if err == nil {
		_ = bucket.Close() // nothing was written
	} else if errors.Is(err, tidemill.ErrCorrupt) || (errors.Is(err, tidemill.ErrNotFound) && nameErr == nil) {
		all = append(all, damagedFile{filepath.Join("store", "FORMAT"), []byte(strconv.Itoa(fileblob.FirstFormat) + "\n")})
	}
	_, err = parseClusterIdentity(name, "the object store")
	isMissing := errors.Is(nameErr, os.ErrNotExist) && jobsErr == nil && own.ID != "" && !own.Telling
	if isMissing || (nameErr == nil && errors.Is(err, tidemill.ErrCorrupt)) {
		f := damagedFile{name: filepath.Join("store", clusterBlob)}
		if own.ID != "" {
			f.content, _ = snapshot.EncodeChecksummed(clusterIdentity{ID: own.ID}) // a name can always be encoded
		}
		all = append(all, f)
	}
	return all
}

// checkOwnFiles returns an error if findDamagedFiles finds a file.
func (c *Config) checkOwnFiles() error {
	if all := findDamagedFiles(c.DataDir, c.hostsStore() && !c.hasStoreURL() && c.BeginAnew == ""); len(all) > 0 {
		return withRepairAdvice(fmt.Errorf("file %s of the data directory is damaged or missing: %w", all[0].name, tidemill.ErrCorrupt))
	}
	return nil
}

// Repair makes a data directory usable whose node refuses to start because of damage. It returns the folder that has the damaged files,
// or "" if there were none.
func Repair(dir string) (folder string, err error) {
	if _, err := os.Stat(filepath.Join(dir, infoName)); err != nil {
		if _, err := os.Stat(streamDir(dir)); err != nil {
			return "", tidemill.Invalid("%q is no node's data directory", "name one with --data-dir", dir)
		}
	}
	unlock, err := fileblob.LockDir(dir)
	if err != nil {
		return "", fmt.Errorf("the node of this data directory is running; stop it first: %w", err)
	}
	defer func() { err = errors.Join(err, unlock()) }()
	if err := CheckNoIncompleteRestore(dir); err != nil {
		return "", err
	}
	damaged := findDamagedFiles(dir, true)
	var paths []string
	for _, f := range damaged {
		paths = append(paths, filepath.Join(dir, f.name))
	}
	folder, err = integrity.Repair(streamDir(dir), diskBuckets(), paths...)
	for i, f := range damaged {
		if err == nil && f.content != nil {
			err = atomicfile.WriteFile(paths[i], f.content, 0o600)
		}
	}
	return folder, err
}
