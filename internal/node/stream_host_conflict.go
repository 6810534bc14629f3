package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/cluster"
	"github.com/tidemill/tidemill/internal/system/atomicfile"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// hostingFile is the file in a data directory that records since when its stream has been hosted at its current
// address. A copy of the directory runs at another address, and so gets a new start time.
const hostingFile = "carries.json"

type streamHostRecord struct {
	Stream string `json:"stream"`
	Since  int64  `json:"since"` // start of hosting, in Unix milliseconds
}

// streamHostedSince returns the time since which a directory's stream has been hosted at url. For a new url it stores and
// returns now.
func streamHostedSince(dir, url string, now time.Time) (int64, error) {
	var c streamHostRecord
	if err := readJSON(dir, hostingFile, &c); err != nil && !errors.Is(err, tidemill.ErrCorrupt) { // a damaged file is written again
		return 0, err
	}
	if c.Stream == url && c.Since != 0 {
		return c.Since, nil
	}
	c = streamHostRecord{Stream: url, Since: now.UnixMilli()}
	return c.Since, writeJSON(dir, hostingFile, c)
}

// rivalName is the file that marks a data directory whose stream was refused because another node hosts that stream.
const rivalName = "rival.json"

// OtherStreamHost is the node that hosts a cluster's stream, as recorded in a data directory that holds another copy of that
// stream.
type OtherStreamHost struct {
	Node   string    `json:"node"`
	Stream string    `json:"stream"` // URL of the rival's stream
	At     time.Time `json:"at"`     // when this copy was refused
}

func recordOtherStreamHost(dir string, m cluster.Member) error {
	return writeJSON(dir, rivalName, OtherStreamHost{Node: m.ID, Stream: "nats://" + m.Stream, At: time.Now().UTC().Truncate(time.Second)})
}

// forgetOtherStreamHost removes the rival file once the directory's stream has started after all.
func forgetOtherStreamHost(dir string) error {
	if err := os.Remove(filepath.Join(dir, rivalName)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return dataDirWriteError(err)
	}
	return nil
}

// ReadOtherStreamHost returns the node in whose favour the data directory's stream was refused. ok is false if it was not
// refused.
func ReadOtherStreamHost(dir string) (r OtherStreamHost, ok bool, err error) {
	err = readJSON(dir, rivalName, &r)
	return r, r.Stream != "", err
}

// readJSON decodes a file in a data directory into v. A missing file is not an error.
func readJSON(dir, name string, v any) error {
	b, err := os.ReadFile(filepath.Join(dir, name))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s of data directory %q cannot be read: %w", name, filepath.Base(dir), errtext.WithoutPath(err))
	}
	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("%s of data directory %q: %w: %w", name, filepath.Base(dir), tidemill.ErrCorrupt, err)
	}
	return nil
}

func writeJSON(dir, name string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if err := atomicfile.WriteFile(filepath.Join(dir, name), append(b, '\n'), 0o644); err != nil {
		return dataDirWriteError(err)
	}
	return nil
}
