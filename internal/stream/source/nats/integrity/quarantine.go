package integrity

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/atomicfile"
)

// lossesFile lists the losses of one incident, in the incident's folder.
const lossesFile = "losses.json"

// QuarantineDir returns the folder that holds the damaged files of the broker's directory dir. Each incident has a folder in it.
func QuarantineDir(dir string) string { return filepath.Clean(dir) + "-quarantine" }

// Loss describes rows that a partition has lost. If Topic is empty, it stands for records of jobs or topics.
type Loss struct {
	Topic     string         `json:"topic,omitempty"`
	Partition int            `json:"partition"`
	Offsets   tidemill.Range `json:"offsets"`
	// AtLeast is true if later rows may be lost too. Their offsets are then used again.
	AtLeast bool `json:"at_least,omitempty"`
}

// Incidents describes the damage that checks have found, for as long as its folders remain in the quarantine.
type Incidents struct {
	Folders []string // names of the folders, oldest first
	Losses  []Loss
}

// ReadIncidents returns the incidents of the broker's directory dir.
func ReadIncidents(dir string) (all Incidents, err error) {
	entries, err := os.ReadDir(QuarantineDir(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return all, nil
	}
	for _, e := range entries {
		all.Folders = append(all.Folders, e.Name())
		var losses []Loss
		data, err := os.ReadFile(filepath.Join(QuarantineDir(dir), e.Name(), lossesFile))
		if err == nil && json.Unmarshal(data, &losses) != nil {
			losses = []Loss{{AtLeast: true}}
		}
		all.Losses = append(all.Losses, losses...)
	}
	all.Losses = mergeLosses(all.Losses)
	return all, err
}

// mergeLosses sorts losses, and joins those that overlap. A later incident may cover the offsets of an earlier one, and an interrupted
// repair lists its losses again.
func mergeLosses(losses []Loss) (merged []Loss) {
	slices.SortFunc(losses, func(a, b Loss) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offsets.First, b.Offsets.First))
	})
	for _, l := range losses {
		n := len(merged)
		if n == 0 || merged[n-1].Topic != l.Topic || merged[n-1].Partition != l.Partition || merged[n-1].Offsets.Next < l.Offsets.First {
			merged = append(merged, l)
			continue
		}
		last := &merged[n-1]
		last.Offsets.Next, last.AtLeast = max(last.Offsets.Next, l.Offsets.Next), last.AtLeast || l.AtLeast
	}
	return merged
}

// LostRows returns the number of lost rows by topic. The topic "" is present if records were lost.
func (i Incidents) LostRows() map[string]int64 {
	rows := map[string]int64{}
	for _, l := range i.Losses {
		rows[l.Topic] += l.Offsets.Next - l.Offsets.First
	}
	return rows
}

// Describe returns a sentence for each topic of LostRows.
func (i Incidents) Describe() map[string]string {
	const mostRanges = 3
	texts := map[string]string{}
	for topic, rows := range i.LostRows() {
		var ranges []string
		bound := ""
		for _, l := range i.Losses {
			if l.Topic == topic {
				ranges = append(ranges, fmt.Sprintf("offsets %v of partition %d", l.Offsets, l.Partition))
			}
			if l.Topic == topic && l.AtLeast {
				bound = "at least "
			}
		}
		if len(ranges) > mostRanges {
			ranges = append(ranges[:mostRanges], fmt.Sprintf("and %d more ranges", len(ranges)-mostRanges))
		}
		texts[topic] = fmt.Sprintf("topic %s has lost %s%d of its rows to damage on the stream's disk: %s", topic, bound, rows, strings.Join(ranges, ", "))
	}
	if _, ok := texts[""]; ok {
		texts[""] = "damage on the stream's disk has destroyed records, so jobs, pipes or topics may be missing or have earlier settings"
	}
	return texts
}

// RecordLosses adds an incident that has no damaged file in the broker's directory dir.
func RecordLosses(dir string, losses []Loss) error {
	return (&quarantine{dir: dir}).storeLosses(losses)
}

// quarantine keeps the files of one incident. It creates the incident's folder when it is first needed.
type quarantine struct {
	dir    string // the broker's directory
	folder string // empty if there is no incident
}

// place returns the path of a file in the incident's folder.
func (q *quarantine) place(name string) (_ string, err error) {
	if q.folder == "" {
		if err := os.MkdirAll(QuarantineDir(q.dir), 0o700); err != nil {
			return "", err
		}
		if q.folder, err = os.MkdirTemp(QuarantineDir(q.dir), time.Now().UTC().Format("20060102-150405-")); err != nil {
			return "", err
		}
	}
	return filepath.Join(q.folder, name), nil
}

// placeOf returns the path at which a file of the store is kept.
func (q *quarantine) placeOf(path string) (string, error) {
	relative, err := filepath.Rel(filepath.Dir(filepath.Clean(q.dir)), path)
	if err != nil {
		return "", err
	}
	return q.place(strings.ReplaceAll(relative, string(filepath.Separator), "~"))
}

func (q *quarantine) storeLosses(losses []Loss) error {
	if len(losses) == 0 {
		return nil
	}
	data, err := json.MarshalIndent(losses, "", " ")
	if err != nil {
		return err
	}
	to, err := q.place(lossesFile)
	if err != nil {
		return err
	}
	return atomicfile.WriteFile(to, data, 0o600)
}

// copy keeps a copy of a file. If the file does not exist, it only records the incident.
func (q *quarantine) copy(path string) error {
	to, err := q.placeOf(path)
	if err != nil || exists(to) { // the original of a salvaged file is already there
		return err
	}
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return atomicfile.WriteFile(to, data, 0o600)
}

// move takes a file or folder out of the store.
func (q *quarantine) move(path string) error {
	to, err := q.placeOf(path)
	if err != nil {
		return err
	}
	return os.Rename(path, to)
}
