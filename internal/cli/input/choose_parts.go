package input

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/folder"
)

// isHidden reports whether a file or folder is private to the program that wrote it, as _SUCCESS, _temporary and .part-0.crc are.
func isHidden(name string) bool {
	return strings.HasPrefix(name, ".") || strings.HasPrefix(name, "~$") || (strings.HasPrefix(name, "_") && !folder.IsPartitionName(name))
}

var (
	// markerName matches what Spark, Hadoop and Dask leave beside the parts.
	markerName = regexp.MustCompile(`^_(SUCCESS|temporary|(common_|spark_)?metadata|(committed|started)_\w+)$`)
	// sideFileName matches documents, programs, checksums, backups and unfinished downloads.
	sideFileName = regexp.MustCompile(`(?i)^(readme|licen[cs]e|notice)(\.txt)?$|` +
		`\.(md|rst|html?|pdf|docx?|png|jpe?g|svg|ya?ml|sql|py|ipynb|sh|crc|md5|sha\d*|bak|orig|tmp|part|crdownload|inprogress(\..*)?|_copying_)$|~$`)
	// descriptionName matches the JSON files in which programs describe an export.
	descriptionName = regexp.MustCompile(`(?i)^(.*[._-])?manifest(\.json)?$|^(metadata|schema|dataset_info|datapackage)\.json$`)
	// partName matches the names that Spark, Hive, Athena, Redshift and DuckDB give to parts.
	partName = regexp.MustCompile(`^(part-|data_\d|\d+_(\d|part_))`)
)

func isMarker(name string) bool   { return markerName.MatchString(name) }
func isSideFile(name string) bool { return sideFileName.MatchString(filepath.Base(name)) }

// headBytes is the number of bytes from which the format of a file is recognized.
const headBytes = 4096

// firstBytes returns the beginning of a regular file, or nil.
func firstBytes(name string) []byte {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	f, err := os.Open(name)
	if err != nil {
		return nil
	}
	defer f.Close()
	head := make([]byte, headBytes)
	n, _ := io.ReadFull(f, head)
	return head[:n]
}

// formatFromMagic returns the format that the first bytes of a file state, if its extension states none.
func formatFromMagic(name string) file.Format {
	if _, err := file.FormatFromExtension(name); err == nil {
		return ""
	}
	switch head := firstBytes(name); {
	case bytes.HasPrefix(head, []byte("PAR1")):
		return file.Parquet
	case bytes.HasPrefix(head, []byte("ARROW1")):
		return file.Arrow
	}
	return ""
}

// formatOfPart returns the format that a file's name or first bytes state, or "". It also finds that of a name such as day.csv.1.
func formatOfPart(name string) (format file.Format, isByExtension bool) {
	if format, err := file.FormatFromExtension(name); err == nil {
		return format, true
	}
	if format = formatFromMagic(name); format == "" {
		format, _ = file.FormatFromExtension(strings.TrimSuffix(name, filepath.Ext(name)))
	}
	return format, false
}

// chooseParts returns the files of a folder that hold rows of its table. A file of unknown format is a part if it is like one of known
// format, or if there is none. leftOut names the other files of unknown format.
func chooseParts(found []folder.Part) (parts []folder.Part, leftOut []string, err error) {
	found = slices.DeleteFunc(found, func(p folder.Part) bool { return isSideFile(p.Name) })
	isDescription := func(p folder.Part) bool { return descriptionName.MatchString(filepath.Base(p.Name)) }
	if slices.ContainsFunc(found, func(p folder.Part) bool { return !isDescription(p) }) {
		found = slices.DeleteFunc(found, isDescription)
	}
	formats := make([]file.Format, len(found))
	for i := range found {
		var isByExtension bool
		if formats[i], isByExtension = formatOfPart(found[i].Name); !isByExtension {
			found[i].Format = formats[i]
		}
	}
	model := slices.IndexFunc(formats, func(f file.Format) bool { return f != "" })
	for i, p := range found {
		if formats[i] != "" {
			parts = append(parts, p)
			continue
		}
		head := firstBytes(p.Name)
		switch {
		case bytes.HasPrefix(head, []byte("Obj\x01")), bytes.HasPrefix(head, []byte("ORC")) && !bytes.ContainsRune(head[:min(len(head), 64)], ','):
			return nil, nil, &tidemill.InputError{Place: tidemill.Place{File: p.Name}, What: "files in Avro and ORC are not read", Remedy: "write the table as Parquet"}
		case model < 0:
		case beginsAlike(head, firstBytes(found[model].Name)), partName.MatchString(filepath.Base(p.Name)):
			p.Format = formats[model]
		default:
			leftOut = append(leftOut, p.Name)
			continue
		}
		parts = append(parts, p)
	}
	if model >= 0 && (formats[model] == file.CSV || formats[model] == file.TSV) {
		parts = withoutBareHeaders(parts)
	}
	return parts, leftOut, nil
}

// withoutBareHeaders leaves out the parts that hold only the header of the others, as Spark writes them for a task without rows.
func withoutBareHeaders(parts []folder.Part) []folder.Part {
	isOneLine := func(head []byte) bool {
		return len(head) < headBytes && !bytes.ContainsAny(bytes.TrimSpace(head), "\r\n")
	}
	at := slices.IndexFunc(parts, func(p folder.Part) bool { return !isOneLine(firstBytes(p.Name)) })
	if at < 0 {
		return parts
	}
	model := firstBytes(parts[at].Name)
	return slices.DeleteFunc(parts, func(p folder.Part) bool {
		head := firstBytes(p.Name)
		return isOneLine(head) && beginsAlike(head, model)
	})
}

// beginsAlike reports whether two texts have the same first line, or both begin with a JSON object.
func beginsAlike(a, b []byte) bool {
	firstLine := func(text []byte) []byte {
		line, _, _ := bytes.Cut(bytes.TrimPrefix(text, []byte("\ufeff")), []byte("\n"))
		return bytes.TrimSpace(line)
	}
	a, b = firstLine(a), firstLine(b)
	return bytes.Equal(a, b) || (bytes.HasPrefix(a, []byte(`{"`)) && bytes.HasPrefix(b, []byte(`{"`)))
}
