package input

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// ExpandPaths returns the files that the arguments name, in order. A folder expands to the tables in it and in its subfolders,
// sorted by name. A pattern such as 'day-*.csv' that the shell has not expanded expands to the matching files.
func ExpandPaths(given []string) ([]string, error) {
	var all []string
	for _, name := range given {
		st, err := os.Stat(name)
		if err != nil && strings.ContainsAny(name, "*?[") {
			found, globErr := filepath.Glob(name)
			if !strings.HasPrefix(filepath.Base(name), ".") { // skip hidden files, as shells do
				found = slices.DeleteFunc(found, func(f string) bool { return strings.HasPrefix(filepath.Base(f), ".") })
			}
			if globErr != nil || len(found) == 0 {
				return nil, &tidemill.InputError{Place: tidemill.Place{File: name}, What: "no file matches this pattern", Remedy: "check the pattern"}
			}
			more, err := ExpandPaths(found)
			if err != nil {
				return nil, err
			}
			all = append(all, more...)
			continue
		}
		if err != nil || !st.IsDir() {
			all = append(all, name)
			continue
		}
		found, err := tableFilesIn(name)
		if err != nil {
			return nil, WrapFileError(name, err)
		}
		if len(found) == 0 {
			return nil, &tidemill.InputError{Place: tidemill.Place{File: name}, What: "the folder has no tables", Remedy: "name the files, and add --format if their extensions are unknown"}
		}
		all = append(all, found...)
	}
	return all, nil
}

// FindTables returns the result of ExpandPaths, if it passes Check.
func FindTables(given ...string) ([]string, error) {
	files, err := ExpandPaths(given)
	if err != nil {
		return nil, err
	}
	return files, Check(files)
}

// CheckNotInput returns an error if the path in --output is one of the files that the arguments name.
func CheckNotInput(output string, given ...string) error {
	files, err := ExpandPaths(given)
	out, missing := os.Stat(output)
	for _, name := range files {
		if in, err := os.Stat(name); missing == nil && err == nil && os.SameFile(in, out) {
			return tidemill.Invalid("--output would replace the input %s", "name another file", name)
		}
	}
	return err
}

// tableFilesIn returns the files below dir whose names imply a table format. It skips empty files, and names that begin with
// ".", "_" or "~$".
func tableFilesIn(dir string) (all []string, err error) {
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		own := path != dir && strings.HasPrefix(d.Name(), ".") || strings.HasPrefix(d.Name(), "_") || strings.HasPrefix(d.Name(), "~$")
		switch {
		case err != nil:
			return err
		case d.IsDir() && own:
			return fs.SkipDir
		case d.IsDir() || own:
			return nil
		}
		if _, err := file.FormatFromExtension(path); err != nil {
			return nil //nolint:nilerr // a README, say
		}
		if st, err := os.Stat(path); err != nil || st.Size() == 0 {
			return err
		}
		all = append(all, path)
		return nil
	})
	return all, err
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
