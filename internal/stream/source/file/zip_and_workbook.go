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

// WorkbookReader returns the table of an Excel workbook as CSV; see package file/workbook.
type WorkbookReader func(name string, r io.Reader, sheet string, limit int64) (io.Reader, error)

// Sheet is the reader that a WorkbookReader returns. Its text may go on with the rows of further sheets.
type Sheet interface {
	io.Reader
	// Name returns the names of all sheets that are read, separated by commas.
	Name() string
	// NameAt returns the name of the sheet that a line of the CSV comes from.
	NameAt(line int) string
	// Notices returns remarks for the user on how the sheets were chosen and read.
	Notices() []string
	// Cell takes the first line of a CSV record and a field number, and returns the field's row and column in its sheet and
	// its cell name, such as C7. All numbers count from 1.
	Cell(line, field int) (row, column int, name string)
	// Formats reports whether some cells of a field are shown as percentages, and whether some are shown as dates.
	Formats(field int) (percentages, dates bool)
}

// FindSheetHeader takes a sheet as CSV, and returns the lines, from 1, in which its header and its rows begin. Both are 0 if the
// sheet has no header.
func FindSheetHeader(text []byte) (header, rows int) {
	f := measureDialectFit(text, true, Dialect{Separator: ',', Quotes: true}, len(text))
	if len(f.recs) == 0 {
		return 0, 0
	}
	head, body := f.recs[f.top], f.recs[f.top+1:]
	if why, _ := whyNotHeader(head, body); why != "" {
		return 0, 0
	}
	if hasUnitsRow(body) {
		return head.line, body[0].line + 1
	}
	return head.line, head.line + 1
}

// errorWithSheetAndCell rewrites err so that it names the sheet and the cell. f describes the error, raw is the CSV record that
// contains it, and line is the number of the record's first line.
func errorWithSheetAndCell(err *tidemill.InputError, s Sheet, f *recordError, raw []byte, line int) {
	field, quoted := 1, false
	for _, c := range raw[:min(f.at, len(raw))] {
		quoted = quoted != (c == '"')
		field += boolToInt(c == ',' && !quoted)
	}
	row, column, cell := s.Cell(line, field)
	err.Place.Line, err.Place.Column, err.What = row, column, fmt.Sprintf("sheet %q, cell %s: %s", s.NameAt(line), cell, err.What)
}

// unzstd decompresses zstd data.
func unzstd(name string, r io.Reader) (io.Reader, error) {
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(256<<20))
	if err != nil {
		return nil, damagedArchiveError(name, "zstd", err)
	}
	return &decompressor{name: name, kind: "zstd", r: z}, nil
}

// unzip returns the only file in a zip archive. If the archive is an Excel workbook, it returns a sheet as CSV.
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
		return nil, damagedArchiveError(name, "zip", err)
	}
	for _, f := range z.File {
		switch f.Name {
		case "xl/workbook.xml", "xl/workbook.bin":
			if opts.Workbook == nil || strings.HasSuffix(f.Name, ".bin") {
				return nil, refuse("save it as .xlsx, or export the sheet as csv", "the file is an Excel workbook in an unsupported format")
			}
			return opts.Workbook(name, bytes.NewReader(data), opts.Sheet, opts.MaxMemory)
		case "mimetype":
			return nil, refuse("save it as .xlsx, or export the sheet as csv", "the file is a LibreOffice workbook or another kind of document")
		}
	}
	file, names := singleFileInZip(z.File)
	if file == nil {
		return nil, refuse("unpack it, and name the files or their folder", "the archive has %d files%s", len(names), truncateText(" "+strings.Join(names, ", ")))
	}
	in, err := file.Open()
	if err != nil {
		return nil, damagedArchiveError(name, "zip", err)
	}
	return &decompressor{name: name, kind: "zip", r: in}, nil
}

// singleFileInZip returns the single file in an archive, ignoring directories and operating system metadata. If there is not
// exactly one, it returns nil and the names of all files.
func singleFileInZip(all []*zip.File) (only *zip.File, names []string) {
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

// formatInZip infers the format from the name of the single file in an archive. It returns "" if that fails.
func formatInZip(name string) Format {
	z, err := zip.OpenReader(name)
	if err != nil {
		return ""
	}
	defer z.Close()
	if f, _ := singleFileInZip(z.File); f != nil {
		return extensions[path.Ext(strings.ToLower(f.Name))]
	}
	return ""
}

// decompressor wraps a decompressing reader and turns its errors into messages about a damaged file.
type decompressor struct {
	name, kind string
	r          io.Reader
}

func (w *decompressor) Read(p []byte) (int, error) {
	n, err := w.r.Read(p)
	if err != nil && err != io.EOF {
		err = damagedArchiveError(w.name, w.kind, err)
	}
	return n, err
}

func damagedArchiveError(name, kind string, err error) error {
	return &tidemill.InputError{Place: tidemill.Place{File: name}, What: fmt.Sprintf("the %s data is damaged or cut short: %v", kind, err), Remedy: "copy the file again"}
}
