package input

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/foreign"
	"github.com/tidemill/tidemill/internal/model/upload"
)

// maxSchemaBytes is the size limit of a schema file.
const maxSchemaBytes = 16 << 20

// ReadJob reads a job's file, or the standard input for "-".
func ReadJob(stdin io.Reader, name string) ([]byte, error) {
	if name == "-" {
		return readAtMost(stdin, "standard input", "a job file", 0, upload.MaxJobBytes)
	}
	return ReadFileWithLimit(name, "a job file", upload.MaxJobBytes)
}

// ReadForeignModel reads a model file of another library.
func ReadForeignModel(name string) ([]byte, error) {
	if info, err := os.Stat(name); err == nil && (!info.Mode().IsRegular() || info.Size() > foreign.MaxBytes) {
		return nil, tidemill.Invalid("%s is not a regular file of at most %d MiB", "", name, foreign.MaxBytes>>20)
	}
	return ReadFileWithLimit(name, "a model file", foreign.MaxBytes)
}

// ReadFileWithLimit reads a file of at most limit bytes; kind names it in the error. A larger regular file is refused unread, and a pipe or a
// device as soon as it passes the limit.
func ReadFileWithLimit(name, kind string, limit int64) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, WrapFileError(name, err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, WrapFileError(name, err)
	}
	return readAtMost(f, name, kind, info.Size(), limit)
}

// readAtMost reads all of r, and fails if it holds more than limit bytes. size is the expected length, or 0 if that is
// unknown.
func readAtMost(r io.Reader, name, kind string, size, limit int64) ([]byte, error) {
	if size <= limit {
		b := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
		n, err := b.ReadFrom(io.LimitReader(r, limit+1))
		if err != nil {
			return nil, WrapFileError(name, err)
		}
		if n <= limit {
			return b.Bytes(), nil
		}
	}
	return nil, &tidemill.InputError{Place: tidemill.Place{File: name}, What: fmt.Sprintf("it is larger than %d MiB, the limit for %s", limit>>20, kind), Remedy: "check that this is the right file"}
}
