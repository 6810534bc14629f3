// Package errtext prepares error messages for users.
//
// Errors wrap one of the kinds of package tidemill, which appends the kind's name to the message, as in
// "cancel the job first: conflict". Programs get the kind separately, as a status code or a JSON field. For a reader the name
// only hides the remedy, so [StripErrorKinds] removes it where a message leaves the process.
package errtext

import (
	"context"
	"errors"
	"io/fs"
	"regexp"
	"strings"

	"github.com/tidemill/tidemill"
)

var (
	// kindName matches the name of a kind of error, and the punctuation around it.
	kindName = regexp.MustCompile(`: (` + strings.Join([]string{
		tidemill.ErrInvalid.Error(), tidemill.ErrNotFound.Error(), tidemill.ErrExists.Error(), tidemill.ErrFenced.Error(),
		tidemill.ErrNotReady.Error(), tidemill.ErrConflict.Error(), tidemill.ErrCorrupt.Error(), tidemill.ErrFull.Error(),
		tidemill.ErrUnavailable.Error(), tidemill.ErrDenied.Error(), context.DeadlineExceeded.Error(),
	}, "|") + `)($|\n|[:;.] | \(|\))`)
	// endsInName matches a clause whose last word is the name or number of an object.
	endsInName = regexp.MustCompile(`^\S+( \S+)?$|["\d]$|\b(model|job|topic|blob|file|key|bucket|lease) \S+$`)
	// verb matches words, such as "is" or "cannot", which show that a message states a problem instead of only naming
	// an object.
	verb = regexp.MustCompile(`\b(is|are|was|were|has|have|had|no|not|cannot|could|does|did|needs?|lacks|but)\b|;`)
	// damage matches a message that already reports damaged data.
	damage = regexp.MustCompile(`damaged|corrupt|checksum|cannot be|;`)
	quoted = regexp.MustCompile(`"[^"]*"`)
	// corruptKind matches the name of tidemill.ErrCorrupt in a message, but not the same word in the name of a job or a file.
	corruptKind = regexp.MustCompile(`(?m)(^|: | is )` + tidemill.ErrCorrupt.Error() + `($|[ :;,)])`)
)

// ReportsDamage reports whether a message is that of an error that wraps tidemill.ErrCorrupt. It is for errors that another process
// has reported as text.
func ReportsDamage(message string) bool { return corruptKind.MatchString(message) }

// StripErrorKinds returns an error message without the names of the kinds of error that were appended to its parts.
//
// A kind stays if the message would otherwise not say what is wrong. For example, `topic "t": not found` becomes
// `topic "t" was not found`.
func StripErrorKinds(message string) string {
	done := ""
	for {
		m := kindName.FindStringSubmatchIndex(message)
		if m == nil {
			return done + message
		}
		done += message[:m[0]]
		done += kindSuffixReplacement(done, message[m[2]:m[3]], message[m[4]:m[5]] == ": ")
		message = message[m[3]:]
	}
}

// kindSuffixReplacement returns the text to substitute for an error kind's suffix, such as ": not found", in a message. The first
// argument is the message up to that suffix. hasCause reports whether another error follows.
func kindSuffixReplacement(before, kind string, hasCause bool) string {
	before = quoted.ReplaceAllString(before[strings.LastIndexByte(before, '\n')+1:], `""`)
	clause := before
	if i := strings.LastIndex(before, ": "); i >= 0 {
		clause = before[i+2:]
	}
	onlyName := endsInName.MatchString(clause) && !verb.MatchString(before)
	switch {
	case kind == tidemill.ErrCorrupt.Error() && !damage.MatchString(before):
		return ": the data is corrupt"
	case kind == context.DeadlineExceeded.Error() && !verb.MatchString(before):
		return ": timed out"
	case !onlyName:
		return ""
	case kind == tidemill.ErrNotFound.Error():
		return " was not found"
	case kind == tidemill.ErrExists.Error():
		return " already exists"
	case hasCause:
		return ""
	}
	return ": " + kind
}

// WithoutPath returns the reason inside the first *fs.PathError of err, or err itself when it has none. Messages name a file
// by its role or base name, because they reach logs and clients that should not see a machine's directories.
func WithoutPath(err error) error {
	if p, ok := errors.AsType[*fs.PathError](err); ok {
		return p.Err
	}
	return err
}

// PastEvent is the phrase by which commands recognize a replica's refusal of a row whose time is past.
const PastEvent = "is a past event"

// PlaceholderRemedy is the advice for records with the cause tidemill.Unavailable.
const PlaceholderRemedy = "in PostgreSQL, run ALTER TABLE … REPLICA IDENTITY FULL"

// LoadFailureRemedy returns the advice for a replica that cannot load a model's serving version for the given reason. Only damage
// calls for a rollback.
func LoadFailureRemedy(model, reason string) string {
	if ReportsDamage(reason) {
		return "The previous version, if any, keeps serving. To replace the damaged version: tidemill rollback " + model
	}
	return "The previous version, if any, keeps serving, and the replica keeps trying."
}

// UnreadStore begins the report of a replica that serves a model, and cannot ask the object store whether the model has a newer version.
// Replicas report it in place of a failure to load a version. UnreadStoreRemedy is the advice for it.
const (
	UnreadStore       = "keeps serving, but cannot look for newer versions in the object store"
	UnreadStoreRemedy = "Check that the object store runs, and that the replica can reach it. The replica keeps trying."
)

// ReportsUnreadStore reports whether a replica's report begins with UnreadStore.
func ReportsUnreadStore(reason string) bool { return strings.HasPrefix(reason, UnreadStore) }
