package upgrade

import (
	"encoding/json"

	"github.com/tidemill/tidemill"
)

// PreviousRelease is the last release that stored editions. It rebuilds the versions of all releases before it, too.
const PreviousRelease = "85f9f36"

// These are the newest formats that hold an edition, and the ones among them that have a meaning of their own.
const (
	wholeSumsFormat    = 4 // of a snapshot
	lastSnapshotFormat = 7
	lastVersionFormat  = 3
	thinVersionFormat  = 3
)

// decodeSpec completes s, which was decoded from the member "spec" of an old record, and returns its edition.
func decodeSpec(record []byte, s *tidemill.Spec) (edition, error) {
	var old struct {
		Spec oldSpec `json:"spec"`
	}
	if err := json.Unmarshal(record, &old); err != nil {
		return 0, err
	}
	old.Spec.apply(s)
	return old.Spec.Rules, nil
}

// Snapshot completes the spec and the release that were decoded from a snapshot's manifest of the given format.
func Snapshot(record []byte, format int, s *tidemill.Spec, release *string) error {
	if format > lastSnapshotFormat {
		return nil
	}
	_, err := decodeSpec(record, s)
	*release, s.Former.WholeSums = PreviousRelease, format == wholeSumsFormat
	return err
}

// Version completes the spec and the member "thin" that were decoded from a version's manifest of the given format.
func Version(record []byte, format int, s *tidemill.Spec, thin *bool) error {
	if format > lastVersionFormat {
		return nil
	}
	*thin = format == thinVersionFormat
	_, err := decodeSpec(record, s)
	return err
}

// Job completes a, which was decoded from a job's record of the given format. Old records have no format number, which is 0.
func Job(record []byte, format int, a *tidemill.Assignment) error {
	if format > 0 {
		return nil
	}
	e, err := decodeSpec(record, &a.Spec)
	a.Unconverted = e < of85f9f36
	return err
}

// IsTrainedByOtherRules reports whether a leader of an earlier release runs a job by rules that this program lacks. Its workers and
// parameter servers then take no part in the job. a was decoded from a record of the given format.
func IsTrainedByOtherRules(format int, a *tidemill.Assignment) bool {
	return format == 0 && a.Unconverted && !tidemill.JobOver(a.State)
}

// JobRecordCopy returns the key under which earlier releases kept a copy of a job's record. It is deleted with the job.
func JobRecordCopy(job string) string { return "whole." + job }
