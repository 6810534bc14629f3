package input

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/folder"
)

// A Table is the table that the arguments of a command name.
type Table struct {
	*folder.Table
	// Notes name the files of a folder that were left out although they might hold rows.
	Notes []string

	downloads string // the folder with the copies of objects; "" if there are none
}

// Close deletes the copies of a bucket's objects.
func (t *Table) Close() {
	if t.downloads != "" {
		_ = os.RemoveAll(t.downloads)
	}
}

// FindTable returns the table of the given files, folders, patterns such as 'day-*.csv', and URLs of those in a bucket. The arguments keep
// their order, and the parts of a folder or pattern are in natural order. The caller closes the table.
func FindTable(ctx context.Context, given ...string) (*Table, error) {
	var f finder
	err := f.addAll(ctx, given)
	t := &Table{Notes: f.notes, downloads: f.downloads}
	for _, p := range f.parts {
		if err == nil && p.Member == "" {
			err = Check([]string{p.Path()})
		}
	}
	if err != nil {
		t.Close()
		return nil, err
	}
	t.Table = folder.New(f.parts)
	return t, nil
}

// CheckTable returns the error of FindTable. It downloads nothing, and so does not check a bucket.
func CheckTable(given ...string) error {
	_, err := FindTable(context.Background(), slices.DeleteFunc(slices.Clone(given), IsBucket)...)
	return err
}

// finder collects the parts of a table.
type finder struct {
	parts     []folder.Part
	notes     []string
	downloads string
	checked   map[string]bool // the folders that checkNoTableLogAbove has passed
}

func (f *finder) addAll(ctx context.Context, given []string) error {
	for _, name := range given {
		begin := len(f.parts)
		if err := f.add(ctx, name, len(given) > 1); err != nil {
			return err
		}
		for i := begin; i < len(f.parts); i++ {
			f.parts[i].Position = i
		}
		sortParts(f.parts[begin:])
	}
	if len(f.parts) == 0 && len(given) > 0 {
		return noTablesError(given[0])
	}
	if isExpandedPattern(given) {
		sortParts(f.parts)
	}
	return nil
}

// add adds the parts of one argument. hasSiblings is true if there are others, as after the shell has expanded a pattern.
func (f *finder) add(ctx context.Context, name string, hasSiblings bool) error {
	switch {
	case IsBucket(name):
		return f.addFromBucket(ctx, name)
	case isPattern(name) && !exists(name):
		return f.addMatches(name)
	case hasSiblings:
		if err := f.checkNoTableLogAbove(filepath.Dir(filepath.Clean(name))); err != nil || isMarker(filepath.Base(name)) {
			return err
		}
	}
	if !IsFolder(name) {
		f.parts = append(f.parts, folder.Part{Name: name, Format: formatFromMagic(name)})
		return nil
	}
	found, err := f.partsBelow(name)
	if err == nil && len(found) == 0 && !(hasSiblings && folder.IsPartitionName(filepath.Base(name))) {
		err = noTablesError(name)
	}
	f.parts = append(f.parts, found...)
	return err
}

func noTablesError(name string) error {
	return &tidemill.InputError{Place: tidemill.Place{File: name}, What: "the folder has no tables", Remedy: "name the files, and add --format if their extensions are unknown"}
}

func isPattern(name string) bool { return strings.ContainsAny(name, "*?[") }

// splitPattern returns the folder before the first wildcard of a pattern, and the elements after that folder.
func splitPattern(pattern string) (root string, rest []string) {
	elements := strings.Split(filepath.ToSlash(pattern), "/")
	at := slices.IndexFunc(elements, isPattern)
	if at < 0 {
		return pattern, nil
	}
	return path.Clean(strings.Join(append(elements[:at:at], "."), "/")), elements[at:]
}

// matches reports whether the elements of a pattern match a path or a folder above it. The element ** matches any number of folders.
func matches(pattern, elements []string) bool {
	switch {
	case len(pattern) == 0:
		return true
	case len(elements) == 0:
		return false
	case pattern[0] == "**":
		return matches(pattern[1:], elements) || matches(pattern, elements[1:])
	}
	ok, _ := path.Match(pattern[0], elements[0])
	return ok && matches(pattern[1:], elements[1:])
}

// addMatches adds the files that a pattern matches, and the parts of the folders that it matches.
func (f *finder) addMatches(pattern string) error {
	root, rest := splitPattern(pattern)
	begin := len(f.parts)
	if slices.Contains(rest, "**") || slices.Equal(rest, []string{"*"}) {
		found, err := f.partsBelow(root)
		if err != nil {
			return err
		}
		f.parts = append(f.parts, slices.DeleteFunc(found, func(p folder.Part) bool { return !matches(rest, strings.Split(p.Member, "/")) })...)
	} else {
		found, _ := filepath.Glob(pattern) // a malformed pattern matches nothing
		for _, name := range found {
			below, _ := filepath.Rel(root, name)
			if isBelowHiddenName(below, rest) {
				continue
			}
			if err := f.add(context.Background(), name, true); err != nil {
				return err
			}
		}
	}
	if len(f.parts) == begin {
		return &tidemill.InputError{Place: tidemill.Place{File: pattern}, What: "no file matches this pattern", Remedy: "check the pattern"}
	}
	return nil
}

// isBelowHiddenName reports whether a wildcard at the start of a pattern's element has matched a hidden name in the path.
func isBelowHiddenName(name string, pattern []string) bool {
	for i, element := range strings.Split(filepath.ToSlash(name), "/") {
		if i < len(pattern) && isHidden(element) && isPattern(pattern[i][:min(1, len(pattern[i]))]) {
			return true
		}
	}
	return false
}

// partsBelow returns the parts in a folder and its subfolders, in the order of text.
func (f *finder) partsBelow(dir string) ([]folder.Part, error) {
	if err := f.checkNoTableLogAbove(dir); err != nil {
		return nil, err
	}
	found, err := filesBelow(dir, "", nil)
	if err != nil {
		return nil, err
	}
	parts, leftOut, err := chooseParts(found)
	if len(leftOut) > 0 && len(parts) > 0 {
		const most = 3
		names := strings.Join(leftOut[:min(len(leftOut), most)], ", ")
		if len(leftOut) > most {
			names += fmt.Sprintf(" and %d more", len(leftOut)-most)
		}
		f.notes = append(f.notes, "files that are not like the table's parts were left out: "+names)
	}
	return parts, err
}

// filesBelow returns the files below dir that are neither hidden nor empty. It follows symbolic links, except those to a folder in
// above. member is the path of dir below the folder that the user named.
func filesBelow(dir, member string, above []os.FileInfo) (found []folder.Part, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, WrapFileError(dir, err)
	}
	own, err := os.Stat(dir)
	if err != nil {
		return nil, WrapFileError(dir, err)
	}
	if slices.ContainsFunc(above, func(outer os.FileInfo) bool { return os.SameFile(outer, own) }) {
		return nil, nil
	}
	if slices.ContainsFunc(entries, func(e os.DirEntry) bool { return isTableLogName(e.Name()) }) {
		if err := checkNoTableLog(dir); err != nil {
			return nil, err
		}
	}
	for _, e := range entries {
		if isHidden(e.Name()) {
			continue
		}
		p := folder.Part{Name: filepath.Join(dir, e.Name()), Member: path.Join(member, e.Name())}
		info, err := os.Stat(p.Name)
		switch {
		case err != nil && isSideFile(p.Name):
		case err != nil:
			return nil, WrapFileError(p.Name, err)
		case info.IsDir():
			more, err := filesBelow(p.Name, p.Member, append(above, own))
			if err != nil {
				return nil, err
			}
			found = append(found, more...)
		case info.Size() > 0:
			found = append(found, p)
		}
	}
	return found, nil
}
