package broker

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/minio/highwayhash"
	"github.com/nats-io/nats-server/v2/server"
)

// QuarantinedStorePart describes a part of the store that Start moved aside because it could not be opened.
type QuarantinedStorePart struct {
	What  string // original path, relative to the store's directory
	Where string // new path, relative to the parent of the store's directory
	Why   string
}

// The server's layout: Dir/jetstream/ACCOUNT/streams/NAME/{meta.inf,meta.sum,msgs,obs}.
const (
	storeDir   = "jetstream"
	streamsDir = "streams"
	metaFile   = "meta.inf"
	metaSum    = "meta.sum"
)

// moveToQuarantine moves the path rel, relative to dir, into the sibling directory DIR-quarantine. It fails if a file under rel
// cannot be read, because the part may then be intact.
func moveToQuarantine(dir, rel, why string) (QuarantinedStorePart, error) {
	if err := checkReadable(dir, rel); err != nil {
		return QuarantinedStorePart{}, err
	}
	base := filepath.Base(filepath.Clean(dir)) + "-quarantine"
	side := filepath.Join(filepath.Dir(filepath.Clean(dir)), base)
	if err := os.MkdirAll(side, 0o700); err != nil {
		return QuarantinedStorePart{}, fmt.Errorf("make the quarantine folder: %w", pathless(err))
	}
	flat := strings.ReplaceAll(rel, string(filepath.Separator), "~")
	for n := 1; ; n++ {
		name := fmt.Sprintf("%03d-%s", n, flat)
		to := filepath.Join(side, name)
		if _, err := os.Lstat(to); err == nil {
			continue
		}
		if err := os.Rename(filepath.Join(dir, rel), to); err != nil {
			return QuarantinedStorePart{}, fmt.Errorf("move %s aside: %w", rel, pathless(err))
		}
		return QuarantinedStorePart{What: rel, Where: filepath.Join(base, name), Why: why}, nil
	}
}

// checkReadable reads every file under the path rel, relative to dir, and returns the first error of the file system.
func checkReadable(dir, rel string) error {
	return filepath.WalkDir(filepath.Join(dir, rel), func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			err = readIfRegular(path)
		}
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		name, _ := filepath.Rel(dir, path) // path is under dir
		return fmt.Errorf("%s of the stream cannot be read (check its permissions and its disk; to start without its rows, move %s away): %w", name, rel, pathless(err))
	})
}

func readIfRegular(path string) error {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(io.Discard, f)
	return err
}

// forEachStreamDir calls f for each stream in order, with the stream's directory relative to dir.
func forEachStreamDir(dir string, f func(rel, account, name string) error) error {
	accounts, err := os.ReadDir(filepath.Join(dir, storeDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the store: %w", pathless(err))
	}
	for _, a := range accounts {
		rel := filepath.Join(storeDir, a.Name(), streamsDir)
		streams, err := os.ReadDir(filepath.Join(dir, rel))
		if err != nil {
			continue // the entry is not an account directory
		}
		for _, s := range streams {
			// A leading dot marks a stream that was being deleted.
			if strings.HasPrefix(s.Name(), ".") || !s.IsDir() {
				continue
			}
			if err := f(filepath.Join(rel, s.Name()), a.Name(), s.Name()); err != nil {
				return err
			}
		}
	}
	return nil
}

// quarantineBadMeta moves aside streams with damaged metadata, which the server would skip with only a warning.
func quarantineBadMeta(dir string) (moved []QuarantinedStorePart, err error) {
	if fi, err := os.Lstat(filepath.Join(dir, storeDir)); err == nil && !fi.IsDir() {
		q, err := moveToQuarantine(dir, storeDir, "it is not a folder")
		return append(moved, q), err
	}
	err = forEachStreamDir(dir, func(rel, _, name string) error {
		why := describeBadMetadata(filepath.Join(dir, rel), name)
		if why == "" {
			return nil
		}
		q, err := moveToQuarantine(dir, rel, why)
		if err == nil {
			moved = append(moved, q)
		}
		return err
	})
	return moved, err
}

// describeBadMetadata describes the problem with a stream's metadata file, or returns "" if it is valid.
func describeBadMetadata(folder, name string) string {
	meta, err := os.ReadFile(filepath.Join(folder, metaFile))
	if err != nil {
		return "its metadata file cannot be read"
	}
	sum, err := os.ReadFile(filepath.Join(folder, metaSum))
	if err != nil {
		return "its metadata file has no checksum"
	}
	key := sha256.Sum256([]byte(name))
	h, err := highwayhash.NewDigest64(key[:])
	if err != nil {
		return "" // cannot happen with a 32-byte key; leave the check to the server
	}
	h.Write(meta)
	if hex.EncodeToString(h.Sum(nil)) != string(sum) {
		return "its metadata file does not match its checksum"
	}
	if !json.Valid(meta) {
		return "its metadata file cannot be parsed"
	}
	return ""
}

func quarantineStore(dir, why string) ([]QuarantinedStorePart, error) {
	q, err := moveToQuarantine(dir, storeDir, why)
	if err != nil {
		return nil, err
	}
	return []QuarantinedStorePart{q}, nil
}

func quarantineStreams(dir string, rels []string, why string) (moved []QuarantinedStorePart, err error) {
	for _, rel := range rels {
		q, err := moveToQuarantine(dir, rel, why)
		if err != nil {
			return moved, err
		}
		moved = append(moved, q)
	}
	return moved, nil
}

type streamMessageLoss struct {
	name            string
	messages, bytes uint64
}

// findMissingAndDamagedStreams returns the streams that existed on disk before the server started but are not being served. It also returns
// the messages that the served streams have lost.
func findMissingAndDamagedStreams(srv *server.Server, dir string, before map[string]bool) (missing []string, lost []streamMessageLoss, err error) {
	info, err := srv.Jsz(&server.JSzOptions{Accounts: true, Streams: true, Limit: 1 << 20})
	if err != nil {
		return nil, nil, fmt.Errorf("list the broker's streams: %w", err)
	}
	served := make(map[string]bool)
	for _, a := range info.AccountDetails {
		for _, s := range a.Streams {
			served[a.Name+"/"+s.Name] = true
			if l := s.State.Lost; l != nil && len(l.Msgs) > 0 {
				lost = append(lost, streamMessageLoss{s.Name, uint64(len(l.Msgs)), l.Bytes})
			}
		}
	}
	err = forEachStreamDir(dir, func(rel, account, name string) error {
		if before[rel] && !served[account+"/"+name] {
			missing = append(missing, rel)
		}
		return nil
	})
	return missing, lost, err
}

// listStreamDirs returns the folders of the streams in a store. Only streams that existed before the server started can have failed to
// open: clients connect at once, and a stream that one of them is just creating has a folder before the server lists it.
func listStreamDirs(dir string) (map[string]bool, error) {
	stored := map[string]bool{}
	err := forEachStreamDir(dir, func(rel, _, _ string) error {
		stored[rel] = true
		return nil
	})
	return stored, err
}
