package input

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// CheckNotInput returns an error if the path in --output is one of the files that the arguments name.
func CheckNotInput(output string, given ...string) error {
	out, err := os.Stat(output)
	given = slices.DeleteFunc(slices.Clone(given), func(name string) bool { return IsBucket(name) || !exists(name) && !isPattern(name) })
	if err != nil || len(given) == 0 {
		return nil //nolint:nilerr // a new file replaces nothing
	}
	var f finder
	if err := f.addAll(context.Background(), given); err != nil {
		return err
	}
	for _, p := range f.parts {
		if in, err := os.Stat(p.Name); err == nil && os.SameFile(in, out) {
			return tidemill.Invalid("--output would replace the input %s", "name another file", p.Name)
		}
	}
	return nil
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// IsFolder reports whether an argument names a folder, or anything in a bucket.
func IsFolder(name string) bool {
	info, err := os.Stat(name)
	return IsBucket(name) || (err == nil && info.IsDir())
}

// Check returns an error if one of the files is missing, empty or a directory.
func Check(files []string) error {
	for _, name := range files {
		if name == "-" {
			return tidemill.Invalid("standard input (-) and files cannot be combined", "give one or the other")
		}
		st, err := os.Stat(name)
		if err != nil {
			return WrapFileError(name, err)
		}
		if st.IsDir() {
			return &tidemill.InputError{Place: tidemill.Place{File: name}, What: "this is a directory", Remedy: "name files"}
		}
		if st.Mode().IsRegular() && st.Size() == 0 {
			return &tidemill.InputError{Place: tidemill.Place{File: name}, What: "the file is empty", Remedy: "give one with rows"}
		}
	}
	return nil
}

// WrapFileError converts an error from opening or reading a named file to an InputError.
func WrapFileError(name string, err error) error {
	return &tidemill.InputError{Place: tidemill.Place{File: name}, What: errtext.WithoutPath(err).Error(), Remedy: "check the name"}
}

// IsFileArgument reports whether an argument names a file rather than a job or topic. That is the case if the file exists, the name
// has a known file extension, or it is not a valid topic name.
func IsFileArgument(name string) bool {
	if info, err := os.Stat(name); err == nil && !info.IsDir() {
		return true
	}
	_, unknown := file.FormatFromExtension(name)
	return unknown == nil || source.CheckName("topic", name) != nil ||
		slices.Contains([]string{".yaml", ".yml", ".sql", ".onnx", ".txt", ".ubj"}, strings.ToLower(filepath.Ext(name)))
}
