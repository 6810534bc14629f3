package bench

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/peerenv"
)

// peerLearnerScript is a script that runs other learners on a table.
type peerLearnerScript struct {
	name  string
	locks []string // lock files of the packages that the script needs
	uses  []string // other scripts that this script imports
}

var (
	onlinePeers  = peerLearnerScript{name: "quality.py", locks: []string{"vw", "tables"}}
	holdoutPeers = peerLearnerScript{name: "boosting.py", locks: []string{"tables", "boosting"}}
	streamPeers  = peerLearnerScript{name: "streams.py", locks: []string{"tables", "boosting"}, uses: []string{"boosting.py"}}
)

// idName matches the column names id, user_id and userId, but not humid.
var idName = regexp.MustCompile(`(?i:(^|[^a-z])id)$|[a-z]I[dD]$`)

// idColumns returns the id columns under the names that they have in the peers' file, separated by commas.
func (t *qualityTrial) idColumns() string {
	var ids []string
	for i, f := range t.table.Schema().Fields() {
		if idName.MatchString(f.Name) || slices.Contains(t.set.IDs, f.Name) {
			ids = append(ids, fmt.Sprintf("c%d", i))
		}
	}
	return strings.Join(ids, ",")
}

// runPeers runs a script on the labelled rows and decodes its result into out. It uses a cached result instead if the
// rows, the arguments, the scripts and the lock files are unchanged.
func (t *qualityTrial) runPeers(ctx context.Context, script peerLearnerScript, out any, args ...string) error {
	rows := filepath.Join(t.cfg.Dir, "peer.csv")
	defer os.Remove(rows)
	if err := t.table.WriteNumericLabelCSV(ctx, rows, &t.label); err != nil {
		return err
	}
	args = append([]string{"--task", t.label.Type, "--classes", fmt.Sprint(max(2, len(t.label.Classes)))}, args...)
	var entry string
	if t.cfg.Cache != "" {
		var err error
		if entry, err = t.cacheFileName(script, rows, args); err != nil {
			return err
		}
		if text, err := os.ReadFile(entry); err == nil && json.Valid(text) { // an interrupted write leaves invalid JSON, which is ignored
			return json.Unmarshal(text, out)
		}
	}
	cmd := exec.CommandContext(ctx, t.env.python, append([]string{filepath.Join(t.env.scripts, script.name), rows}, args...)...)
	cmd.Env = append(os.Environ(), "OMP_NUM_THREADS=1", "OPENBLAS_NUM_THREADS=1")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	text, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("the peers failed on %s: %w: %s", t.set.Set, err, peerenv.LastLine(stderr.String()))
	}
	if err := json.Unmarshal(text, out); err != nil {
		return fmt.Errorf("%s: %w", script.name, err)
	}
	// Do not cache a result that lacks a peer, or it would still be used after that peer is installed.
	if entry == "" || slices.ContainsFunc(script.locks, func(lock string) bool { return t.env.missing[lock] != nil }) {
		return nil
	}
	return os.WriteFile(entry, text, 0o644)
}

// cacheFileName returns the name of the file that holds a script's result.
func (t *qualityTrial) cacheFileName(script peerLearnerScript, rows string, args []string) (string, error) {
	code := []string{filepath.Join(t.env.scripts, script.name)}
	for _, name := range script.uses {
		code = append(code, filepath.Join(t.env.scripts, name))
	}
	for _, lock := range script.locks {
		code = append(code, filepath.Join(t.env.scripts, lock+".lock"))
	}
	ofInput, err := hashTextAndFiles(strings.Join(args, " "), rows)
	if err != nil {
		return "", err
	}
	ofCode, err := hashTextAndFiles("", code...)
	return filepath.Join(t.cfg.Cache, fmt.Sprintf("%s-%s-%x-%x.json", t.set.Set, strings.TrimSuffix(script.name, ".py"), ofInput, ofCode)), err
}

// hashTextAndFiles returns a short hash of a text and of the contents of files.
func hashTextAndFiles(text string, files ...string) ([]byte, error) {
	h := sha256.New()
	h.Write([]byte(text))
	for _, name := range files {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		_, err = io.Copy(h, f)
		f.Close()
		if err != nil {
			return nil, err
		}
	}
	return h.Sum(nil)[:8], nil
}

// peerLosses is the result of quality.py and of streams.py.
type peerLosses struct {
	Losses  map[string]float64 `json:"losses"`
	Missing map[string]string  `json:"missing"`
}

// recordSkippedPeers records peers that did not run, and why.
func (r *QualityResult) recordSkippedPeers(peers map[string]string) {
	for peer, why := range peers {
		if r.Missing == nil {
			r.Missing = map[string]string{}
		}
		r.Missing[peer] = why
	}
}

// runOnlinePeers runs Vowpal Wabbit and River on all rows.
func (t *qualityTrial) runOnlinePeers(ctx context.Context, r *QualityResult) error {
	if err := t.env.missing["vw"]; err != nil {
		r.recordSkippedPeers(map[string]string{"vw": err.Error()})
		return nil
	}
	var reply peerLosses
	if err := t.runPeers(ctx, onlinePeers, &reply); err != nil {
		return err
	}
	r.Peers = reply.Losses
	r.recordSkippedPeers(reply.Missing)
	for peer, loss := range reply.Losses {
		if t.label.Type == tidemill.Regression {
			loss /= 2
			r.Peers[peer] = loss
		}
		if r.PeerLoss == nil || loss < *r.PeerLoss {
			r.Peer, r.PeerLoss = peer, &loss
		}
	}
	return nil
}
