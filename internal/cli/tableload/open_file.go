package tableload

import (
	"fmt"
	"io"
	"os"

	"github.com/tidemill/tidemill/internal/stream/source/folder"
)

// openFile opens one of the table's files for reading from its beginning. If err is nil, the caller must call done after reading.
func (t *Table) openFile(p *folder.Part) (_ io.Reader, done func(), err error) {
	name := p.Name
	if t.cfg.Input != nil || t.copies[name] != nil {
		return t.openCopy(name, t.cfg.Input)
	}
	f, err := p.Open()
	if err != nil {
		return nil, nil, err
	}
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
		return f, func() { _ = f.Close() }, nil
	}
	defer f.Close()
	return t.openCopy(name, f)
}

// openCopy implements openFile for an input that can be read only once. The first call copies it to a temporary file.
func (t *Table) openCopy(name string, in io.Reader) (_ io.Reader, done func(), err error) {
	if t.copies[name] == nil {
		f, err := os.CreateTemp("", "tidemill-rows-")
		if err == nil {
			_ = os.Remove(f.Name()) // the system frees an unlinked file when the process exits
			t.copies[name], t.closers = f, append(t.closers, func() { _ = f.Close() })
			_, err = io.Copy(f, in)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("copy %s to a temporary file: %w", name, err)
		}
	}
	_, err = t.copies[name].Seek(0, io.SeekStart)
	return t.copies[name], func() {}, err
}
