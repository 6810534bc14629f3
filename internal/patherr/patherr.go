// Package patherr removes file paths from errors. Messages name a file by its role or base name, because they reach
// logs and clients that should not see a machine's directories.
package patherr

import (
	"errors"
	"io/fs"
)

// WithoutPath returns the reason inside the first *fs.PathError of err, or err itself when it has none.
func WithoutPath(err error) error {
	if p, ok := errors.AsType[*fs.PathError](err); ok {
		return p.Err
	}
	return err
}
