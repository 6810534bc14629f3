package snapshot

import (
	"fmt"
	"strings"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
)

// CheckName returns an error that wraps tidemill.ErrInvalid unless s is a valid name for a job, model or member. A
// valid name has 1 to 128 letters, digits, '_', '-' and '.', and is not "." or "..". The argument what is the kind of
// name, for the error message.
func CheckName(what, s string) error {
	if s == "" || len(s) > 128 || s == "." || s == ".." || strings.ContainsFunc(s, func(r rune) bool { return !isNameChar(r) }) {
		return tidemill.Invalid("%s name %q", "use 1 to 128 letters, digits, '_', '-' and '.'", what, TruncateText(s))
	}
	return nil
}

func isNameChar(r rune) bool {
	return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '_' || r == '-' || r == '.'
}

// Number formats n as nine digits, so that blob names sort in numeric order.
func Number(n int64) string { return fmt.Sprintf("%09d", n) }

// maxNumber is the largest nine-digit number.
const maxNumber = 999_999_999

// ParseRecordNumber parses the output of Number for a positive number; ok is false for any other input.
func ParseRecordNumber(s string) (n int64, ok bool) {
	if len(s) != 9 {
		return 0, false
	}
	for _, c := range []byte(s) {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = n*10 + int64(c-'0')
	}
	return n, n > 0
}

// tableBlobSuffix returns the suffix of a table blob's name in a snapshot. The table's index and first shard make it unique,
// and the table's name makes it readable.
func tableBlobSuffix(i int, name string, shard int) string {
	return fmt.Sprintf("table-%02d-%s-s%05d.arrow", i, sanitizeTableName(name), shard)
}

// deletedRowsBlobSuffix returns the name suffix of the blob that lists a table's deleted rows.
func deletedRowsBlobSuffix(i int, name string) string {
	return fmt.Sprintf("table-%02d-%s-removed.arrow", i, sanitizeTableName(name))
}

// versionBlobSuffix returns the name suffix of a table's k-th blob in a version.
func versionBlobSuffix(i, k int, name string) string {
	if k == 0 {
		return fmt.Sprintf("table-%02d-%s.arrow", i, sanitizeTableName(name))
	}
	return fmt.Sprintf("table-%02d-%s-%d.arrow", i, sanitizeTableName(name), k)
}

// sanitizeTableName sanitizes and truncates a table name for use in a blob name.
func sanitizeTableName(name string) string {
	s := strings.Map(func(r rune) rune {
		if !isNameChar(r) {
			return '_'
		}
		return r
	}, name)
	return s[:min(len(s), 64)]
}

// PartBlobNaming holds the components of the blob names that one parameter server uses in one snapshot. They are unique to
// the attempt: no other attempt or process uses the same names.
type PartBlobNaming struct {
	Job        string
	Number     int64  // number of the snapshot being attempted
	Generation uint64 // the job's generation; together with Epoch, it separates a fenced owner's late writes from the current owner's
	Epoch      uint64 // highest epoch among the server's shards
	Attempt    int64  // counts the process's snapshot attempts, because a failed snapshot number is retried
	Member     string
}

// Prefix returns the blob name prefix for WritePart. If a component is invalid, the error wraps tidemill.ErrInvalid.
func (p PartBlobNaming) Prefix() (string, error) {
	if err := CheckName("job", p.Job); err != nil {
		return "", err
	}
	if err := CheckName("member", p.Member); err != nil {
		return "", err
	}
	if p.Number < 1 || p.Number > maxNumber {
		return "", tidemill.Invalid("snapshot number %d is out of range", "use a number from 1 to 999999999", p.Number)
	}
	return fmt.Sprintf("jobs/%s/snapshot/%s/g%d-e%d-a%d-%s-", p.Job, Number(p.Number), p.Generation, p.Epoch, p.Attempt, p.Member), nil
}

// ManifestChain returns the chain of a job's manifests.
func ManifestChain(b *blob.Bucket, job string) (*Chain, error) {
	if err := CheckName("job", job); err != nil {
		return nil, err
	}
	return NewChain(b, "jobs/"+job+"/snapshot/", "/manifest.json"), nil
}

// VersionPrefix returns the name prefix of a version's files.
func VersionPrefix(model string, n int64) (string, error) {
	if err := CheckName("model", model); err != nil {
		return "", err
	}
	if n < 1 || n > maxNumber {
		return "", tidemill.Invalid("version number %d is out of range", "use a number from 1 to 999999999", n)
	}
	return "models/" + model + "/version/" + Number(n) + "/", nil
}
