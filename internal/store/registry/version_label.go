package registry

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// # Version labels
//
// Labels have their own chain, separate from the champions. Each record holds all labels, so one write moves a label atomically.
//
// Even a rejected version can be labelled, because a client has to ask for the label explicitly.
//
// Rejected:
//   - Labels as manual promotions. Those keep their files forever, so a label that moves daily would keep them all.

// Labels is one record in the chain models/MODEL/label/. It holds all of the model's version labels, and describes the
// change that created the record.
type Labels struct {
	Model  string           `json:"model"`
	Seq    int64            `json:"seq"` // record number, starting at 1; 0 if no label was ever set
	Labels map[string]int64 `json:"labels"`

	Name    string    `json:"name"`    // label that this record set or removed
	Version int64     `json:"version"` // version that got the label; 0 if the label was removed
	By      string    `json:"by"`
	Why     string    `json:"why,omitempty"`
	At      time.Time `json:"at"`
}

const (
	maxLabels     = 16  // maximum labels per model; serving keeps each labelled version in memory
	keptLabels    = 100 // number of label records that are retained
	maxLabelBytes = 64  // maximum length of a label, in bytes
)

// reserved holds the names that have a built-in meaning and cannot be used as labels.
var reserved = map[string]bool{"champion": true, "previous": true, "latest": true}

// CheckVersionLabel returns an error if name is not a valid label: if it is malformed, is reserved, or looks like a version
// number.
func CheckVersionLabel(name string) error {
	const remedy = "use letters, digits, dots, - and _, beginning with a letter, such as canary"
	bad := name == "" || len(name) > maxLabelBytes
	for i, c := range name {
		letter := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z'
		bad = bad || !letter && (i == 0 || !(c >= '0' && c <= '9' || c == '.' || c == '-' || c == '_'))
	}
	switch {
	case bad:
		return tidemill.Invalid("%q cannot be a version's label", remedy, snapshot.TruncateText(name))
	case reserved[name]:
		return tidemill.Invalid("the label %s is reserved: it has a meaning of its own", "choose another name", name)
	case name[0] == 'v' && strings.Trim(name[1:], "0123456789") == "":
		return tidemill.Invalid("the label %s looks like a version number", "choose another name", name)
	}
	return nil
}

// VersionLabelChain returns the chain of a model's labels.
func VersionLabelChain(b *blob.Bucket, model string) (*snapshot.Chain, error) {
	if err := snapshot.CheckName("model", model); err != nil {
		return nil, err
	}
	return snapshot.NewChain(b, "models/"+model+"/label/", ".json"), nil
}

// ReadVersionLabels returns the last intact label record. Its Seq is set to the number of the last record, even if that record
// is damaged.
func ReadVersionLabels(ctx context.Context, c *snapshot.Chain) (Labels, error) {
	last, data, err := c.Last(ctx)
	if err != nil || last == 0 {
		return Labels{}, err
	}
	for n := last; ; {
		var rec Labels
		if err = snapshot.DecodeChecksummed(data, &rec); err == nil {
			rec.Seq = last
			return rec, nil
		}
		if n--; n == 0 {
			return Labels{Seq: last}, nil
		}
		data, err = c.Read(ctx, n)
		if errors.Is(err, tidemill.ErrNotFound) {
			return Labels{Seq: last}, nil // the earlier records were trimmed
		}
		if err != nil && !errors.Is(err, tidemill.ErrCorrupt) {
			return Labels{}, err
		}
	}
}

// SetVersionLabel assigns the label change.Name to version change.Version of change.Model, or removes the label if the version
// is 0. It returns the resulting labels. A labelled version keeps its files. It returns tidemill.ErrNotFound if the
// version is already retired, or if the label to remove does not exist.
func SetVersionLabel(ctx context.Context, b *blob.Bucket, change Labels) (Labels, error) {
	c, err := VersionLabelChain(b, change.Model)
	if err != nil {
		return Labels{}, err
	}
	if err := CheckVersionLabel(change.Name); err != nil {
		return Labels{}, err
	}
	now, before, err := appendVersionLabel(ctx, c, change)
	if err != nil || change.Version == 0 {
		return now, err
	}
	// RetireVersion writes its marker and then reads the labels. SetVersionLabel uses the opposite order, so at least one of
	// them sees the other.
	if gone := snapshot.CheckNotRetired(ctx, b, change.Model, change.Version); gone != nil {
		change.Version, change.Why = before, "the version's files are gone"
		_, _, err := appendVersionLabel(ctx, c, change)
		return Labels{}, errors.Join(gone, err)
	}
	return now, c.DeleteUpTo(ctx, now.Seq-keptLabels)
}

// appendVersionLabel appends a record with the change, retrying on conflicts. It returns the new record and the version that
// had the label before.
func appendVersionLabel(ctx context.Context, c *snapshot.Chain, change Labels) (now Labels, before int64, err error) {
	for {
		was, err := ReadVersionLabels(ctx, c)
		if err != nil {
			return Labels{}, 0, err
		}
		before = was.Labels[change.Name]
		now = change
		now.Seq, now.At = was.Seq+1, change.At.Round(0).UTC()
		if now.Labels = maps.Clone(was.Labels); now.Labels == nil {
			now.Labels = map[string]int64{}
		}
		switch {
		case change.Version != 0:
			now.Labels[change.Name] = change.Version
		case before == 0:
			return Labels{}, 0, fmt.Errorf("no version of model %s has the label %s: %w", change.Model, change.Name, tidemill.ErrNotFound)
		default:
			delete(now.Labels, change.Name)
		}
		if len(now.Labels) > maxLabels {
			return Labels{}, 0, tidemill.Invalid("model %s would have more than %d labels", "remove a label first", change.Model, maxLabels)
		}
		record, err := snapshot.EncodeChecksummed(&now)
		if err != nil {
			return Labels{}, 0, err
		}
		if err = c.AppendUnique(ctx, now.Seq, record); !errors.Is(err, tidemill.ErrExists) {
			return now, before, err
		}
	}
}

// versionsWithLabel returns the versions of a model that have a label.
func versionsWithLabel(ctx context.Context, b *blob.Bucket, model string) (map[int64]bool, error) {
	c, err := VersionLabelChain(b, model)
	if err != nil {
		return nil, err
	}
	rec, err := ReadVersionLabels(ctx, c)
	if err != nil {
		return nil, err
	}
	all := map[int64]bool{}
	for _, n := range rec.Labels {
		all[n] = true
	}
	return all, nil
}
