package upload

import "github.com/tidemill/tidemill"

// MaxJobBytes is the maximum size of a job file, in YAML or SQL.
const MaxJobBytes = 2 << 20

// CheckJobFileSize rejects a job file that is larger than MaxJobBytes.
func CheckJobFileSize(data []byte) error {
	if len(data) > MaxJobBytes {
		return tidemill.Invalid("the job file is too large: %d bytes", "the limit is 2 MiB", len(data))
	}
	return nil
}
