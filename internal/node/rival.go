package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cluster"
	"github.com/tidemill/tidemill/internal/patherr"
)

// carriesName is the file of a data directory that says since when its stream is carried at its present address. A copy of the
// directory is started at another one, and so begins to carry anew.
const carriesName = "carries.json"

type carrying struct {
	Stream string `json:"stream"`
	Since  int64  `json:"since"` // Unix milliseconds
}

// carriesSince returns since when a directory's stream is carried at url, and notes it.
func carriesSince(dir, url string, now time.Time) (int64, error) {
	var c carrying
	if err := readJSON(dir, carriesName, &c); err != nil {
		return 0, err
	}
	if c.Stream == url && c.Since != 0 {
		return c.Since, nil
	}
	c = carrying{Stream: url, Since: now.UnixMilli()}
	return c.Since, writeJSON(dir, carriesName, c)
}

// rivalName is the file of a data directory whose stream was refused, since another node carries it.
const rivalName = "rival.json"

// Rival is the node that carries a cluster's stream where a data directory holds another copy of it.
type Rival struct {
	Node   string    `json:"node"`
	Stream string    `json:"stream"` // URL
	At     time.Time `json:"at"`     // when this copy was refused
}

func noteRival(dir string, m cluster.Member) error {
	return writeJSON(dir, rivalName, Rival{Node: m.ID, Stream: "nats://" + m.Stream, At: time.Now().UTC().Truncate(time.Second)})
}

// forgetRival is for a directory whose stream is carried after all.
func forgetRival(dir string) error {
	if err := os.Remove(filepath.Join(dir, rivalName)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return dirError(err)
	}
	return nil
}

// ReadRival returns who carries the stream of a data directory that was refused; ok: it was.
func ReadRival(dir string) (r Rival, ok bool, err error) {
	err = readJSON(dir, rivalName, &r)
	return r, r.Stream != "", err
}

// readJSON reads a file of a data directory, if it is there.
func readJSON(dir, name string, v any) error {
	b, err := os.ReadFile(filepath.Join(dir, name))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(b, v)
	}
	if err != nil {
		return fmt.Errorf("%s of data directory %q: %w: %w", name, filepath.Base(dir), tidemill.ErrCorrupt, patherr.Cause(err))
	}
	return nil
}

func writeJSON(dir, name string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	tmp := filepath.Join(dir, name+".tmp")
	if err := os.WriteFile(tmp, append(b, '\n'), 0o644); err != nil {
		return dirError(err)
	}
	return os.Rename(tmp, filepath.Join(dir, name))
}
