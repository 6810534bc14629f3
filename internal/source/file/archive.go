package file

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/tidemill/tidemill"
)

// WorkbookReader returns a sheet of an Excel workbook as csv; see package file/workbook.
type WorkbookReader func(name string, r io.Reader, sheet string, limit int64) (io.Reader, error)

// Sheet is the reader that a WorkbookReader returns.
type Sheet interface {
	io.Reader
	Name() string
	// Notices are remarks on how the sheet was chosen and read.
	Notices() []string
	// Cell returns the row and the name, such as C7, of a field of the record that begins in line. All count from 1.
	Cell(line, field int) (row int, name string)
}

// placeInSheet makes err, the error of a fault in the csv record raw that began in line, name the cell.
func placeInSheet(err *tidemill.InputError, s Sheet, f *fault, raw []byte, line int) {
	field, quoted := 1, false
	for _, c := range raw[:min(f.at, len(raw))] {
		quoted = quoted != (c == '"')
		field += one(c == ',' && !quoted)
	}
	row, cell := s.Cell(line, field)
	err.Place.Line, err.Place.Column, err.What = row, field, fmt.Sprintf("sheet %q, cell %s: %s", s.Name(), cell, err.What)
}

// unzstd decompresses zstd data.
func unzstd(name string, r io.Reader) (io.Reader, error) {
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(256<<20))
	if err != nil {
		return nil, damagedError(name, "zstd", err)
	}
	return &reworded{name: name, kind: "zstd", r: z}, nil
}

// unzip returns the one file of a zip archive, or the sheet of a workbook, which is such an archive.
func unzip(name string, r io.Reader, opts *Options) (io.Reader, error) {
	data, err := io.ReadAll(io.LimitReader(r, opts.MaxMemory+1))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	refuse := func(remedy, what string, args ...any) error {
		return &tidemill.InputError{Place: tidemill.Place{File: name}, What: fmt.Sprintf(what, args...), Remedy: remedy}
	}
	if int64(len(data)) > opts.MaxMemory {
		return nil, refuse("unpack it", "the archive has more than %d bytes", opts.MaxMemory)
	}
	z, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	if err != nil {
		return nil, damagedError(name, "zip", err)
	}
	for _, f := range z.File {
		switch f.Name {
		case "xl/workbook.xml", "xl/workbook.bin":
			if opts.Workbook == nil || strings.HasSuffix(f.Name, ".bin") {
				return nil, refuse("save it as .xlsx, or export the sheet as csv", "the file is an Excel workbook that is not read here")
			}
			return opts.Workbook(name, bytes.NewReader(data), opts.Sheet, opts.MaxMemory)
		case "mimetype":
			return nil, refuse("save it as .xlsx, or export the sheet as csv", "the file is a workbook of LibreOffice, or another document")
		}
	}
	file, names := onlyFile(z.File)
	if file == nil {
		return nil, refuse("unpack it, and name the files or their folder", "the archive has %d files%s", len(names), shorten(" "+strings.Join(names, ", ")))
	}
	in, err := file.Open()
	if err != nil {
		return nil, damagedError(name, "zip", err)
	}
	return &reworded{name: name, kind: "zip", r: in}, nil
}

// onlyFile returns the file of an archive that has one beside what systems add, else nil and the names of all.
func onlyFile(all []*zip.File) (only *zip.File, names []string) {
	for _, f := range all {
		base := path.Base(f.Name)
		if f.FileInfo().IsDir() || strings.HasPrefix(f.Name, "__MACOSX/") || strings.HasPrefix(base, ".") || strings.EqualFold(base, "desktop.ini") {
			continue
		}
		only, names = f, append(names, f.Name)
	}
	if len(names) != 1 {
		return nil, names
	}
	return only, names
}

// formatInZip tells the format of an archive's one file by its name.
func formatInZip(name string) Format {
	z, err := zip.OpenReader(name)
	if err != nil {
		return ""
	}
	defer z.Close()
	if f, _ := onlyFile(z.File); f != nil {
		return extensions[path.Ext(strings.ToLower(f.Name))]
	}
	return ""
}

// reworded words the errors of a damaged file.
type reworded struct {
	name, kind string
	r          io.Reader
}

func (w *reworded) Read(p []byte) (int, error) {
	n, err := w.r.Read(p)
	if err != nil && err != io.EOF {
		err = damagedError(w.name, w.kind, err)
	}
	return n, err
}

func damagedError(name, kind string, err error) error {
	return &tidemill.InputError{Place: tidemill.Place{File: name}, What: fmt.Sprintf("the %s data is damaged or cut short: %v", kind, err), Remedy: "copy the file again"}
}
