package produce

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"io"
	"math"
	"os"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/folder"
)

// input is one file, or the standard input.
type input struct {
	name     string // name of the input in messages
	part     *folder.Part
	format   file.Format
	file     *os.File // nil for the standard input
	r        io.Reader
	close    func() error
	read     *int64 // counter of the bytes read; nil if they are not counted
	size     int64
	pipe     bool   // true for a pipe, whose rows may arrive at any time
	prefix   string // prefix of the input's append keys
	settings string // part of the prefix that encodes the settings by which rows are numbered and partitioned
	hashed   bool   // true if the key prefix is derived from the content and the settings instead of an ID

	options   file.Options   // the options with which the input is read
	completed []progressMark // the marks that acceptCompletedLine has accepted
}

// openInput opens a part of cfg.Table, or cfg.Stdin if that is set.
func openInput(cfg *Config, p *folder.Part) (*input, error) {
	in := &input{name: p.Name, part: p, format: cmp.Or(cfg.Read.Format, p.Format)}
	if cfg.Stdin != nil {
		in.r, in.pipe, in.close, in.prefix = cfg.Stdin, true, func() error { return nil }, cfg.ID+"/0"
		if cfg.As == nil {
			return in, nil
		}
		like, err := openInput(&Config{}, cfg.As)
		if err != nil {
			return nil, err
		}
		err = like.addContentHashToKeyPrefix()
		in.prefix = like.prefix
		return in, cmp.Or(err, like.close())
	}
	if in.format == "" {
		in.format, _ = file.FormatFromExtension(p.Name) // for an unknown extension, see addSettingsToKeyPrefix
	}
	f, err := p.Open()
	if err != nil {
		return nil, err
	}
	in.file, in.close = f, f.Close
	if err := in.setKeyPrefixAndSize(cfg); err != nil {
		f.Close()
		return nil, err
	}
	switch in.format {
	case file.Parquet:
		in.r = f // Parquet is read by seeking, so bytes read would not measure progress
	default:
		c := &countingReader{File: f}
		in.r, in.read = c, &c.n
	}
	return in, nil
}

// countingReader counts the bytes read sequentially from a file. It still supports seeking, which formats with a footer need.
type countingReader struct {
	*os.File
	n int64
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.File.Read(p)
	c.n += int64(n)
	return n, err
}

// setKeyPrefixAndSize sets the input's size and its key prefix, apart from the hash of its content.
func (in *input) setKeyPrefixAndSize(cfg *Config) error {
	fi, err := in.file.Stat()
	if err != nil {
		return fmt.Errorf("open %s: %w", in.name, err)
	}
	if fi.IsDir() {
		return tidemill.Invalid("%s is a folder", "name its files", in.name)
	}
	in.size, in.pipe = fi.Size(), !fi.Mode().IsRegular()
	if cfg.ID != "" {
		in.prefix = fmt.Sprintf("%s/%d", cfg.ID, in.part.Position)
		return nil
	}
	if in.pipe {
		return tidemill.Invalid("%s is a pipe, so it needs an ID by which a later run can resume it", "give it one with --id", in.name)
	}
	in.prefix, in.hashed = string(in.format), true
	return nil
}

// addContentHashToKeyPrefix reads the whole file, without moving its position.
func (in *input) addContentHashToKeyPrefix() error {
	h := xxh3.New()
	if _, err := io.CopyBuffer(h, io.NewSectionReader(in.file, 0, math.MaxInt64), make([]byte, min(in.size+1, 32<<10))); err != nil {
		return fmt.Errorf("read %s: %w", in.name, err)
	}
	sum := h.Sum128().Bytes()
	in.prefix += ":" + hex.EncodeToString(sum[:])
	return nil
}

// addSettingsToKeyPrefix extends a content-based key prefix with the settings by which rows are numbered and partitioned.
// It also replaces the format that the file's name suggested with the format that the file is read in.
func (in *input) addSettingsToKeyPrefix(cfg *Config, rs file.Rows) {
	if !in.hashed {
		return
	}
	digest := strings.TrimPrefix(in.prefix, string(in.format))
	in.format = cmp.Or(file.DetectedLayoutOf(rs).Format, in.format)
	in.prefix = string(in.format) + digest
	if !file.HasHeader(rs) {
		in.settings += ":no-header"
	}
	if file.DetectedLayoutOf(rs).IsContainerLog() {
		in.settings += ":unwrapped"
	}
	in.settings += keyColumnSetting(cfg)
	in.prefix += in.settings
}

// placeInFolder returns the end of a key prefix that distinguishes the input from equal bytes elsewhere in its table, or "". partition is
// from folder.Rows.Partition.
func (r *runner) placeInFolder(partition string) (place string) {
	in := r.in
	if !in.hashed {
		return ""
	}
	if partition != "" {
		place = fmt.Sprintf(":in=%016x", xxh3.HashString(partition))
	}
	if in.part.Member == "" {
		return place
	}
	earlier := r.equalParts[in.prefix+place]
	r.equalParts[in.prefix+place]++
	if earlier > 0 {
		place += fmt.Sprintf(":copy=%d", earlier)
	}
	return place
}

// keyColumnSetting returns the part of a key prefix that encodes the key column.
func keyColumnSetting(cfg *Config) string {
	if cfg.KeyColumn == "" {
		return ""
	}
	return fmt.Sprintf(":by=%016x", xxh3.HashString(cfg.KeyColumn))
}
