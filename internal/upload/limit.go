package upload

import "github.com/tidemill/tidemill"

// MaxJobBytes bounds a job's file, in YAML or SQL.
const MaxJobBytes = 2 << 20

// CheckJobFile refuses a job's file of more than MaxJobBytes.
func CheckJobFile(data []byte) error {
	if len(data) > MaxJobBytes {
		return tidemill.Invalid("a job's file of %d bytes", "it has at most 2 MiB", len(data))
	}
	return nil
}
