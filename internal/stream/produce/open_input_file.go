package produce

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// input is one file, or the standard input.
type input struct {
	name     string // name of the input in messages
	format   file.Format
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

// openInput opens the i-th input of cfg.
func openInput(cfg *Config, i int) (*input, error) {
	if cfg.Stdin != nil {
		in := &input{name: "standard input", format: cfg.Read.Format, r: cfg.Stdin, pipe: true, close: func() error { return nil }, prefix: cfg.ID + "/0"}
		if cfg.As != "" {
			like, err := openInput(&Config{Files: []string{cfg.As}}, 0)
			if err != nil {
				return nil, err
			}
			in.prefix = like.prefix
			return in, like.close()
		}
		return in, nil
	}
	name := cfg.Files[i]
	in := &input{name: name, format: cfg.Read.Format}
	if in.format == "" {
		in.format, _ = file.FormatFromExtension(name) // for an unknown extension, see addSettingsToKeyPrefix
	}
	f, err := os.Open(name)
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("file %s: %w", name, tidemill.ErrNotFound)
		}
		return nil, fmt.Errorf("open %s: %w", name, err)
	}
	in.close = f.Close
	if err := in.setKeyPrefixAndSize(cfg, i, f); err != nil {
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

// setKeyPrefixAndSize sets the input's key prefix and size, and leaves f positioned at its beginning.
func (in *input) setKeyPrefixAndSize(cfg *Config, i int, f *os.File) error {
	fi, err := f.Stat()
	if err != nil {
		return fmt.Errorf("open %s: %w", in.name, err)
	}
	if fi.IsDir() {
		return tidemill.Invalid("%s is a folder", "name its files", in.name)
	}
	in.size, in.pipe = fi.Size(), !fi.Mode().IsRegular()
	if cfg.ID != "" {
		in.prefix = fmt.Sprintf("%s/%d", cfg.ID, i)
		return nil
	}
	if in.pipe {
		return tidemill.Invalid("%s is a pipe, so it needs an ID by which a later run can resume it", "give it one with --id", in.name)
	}
	h := xxh3.New()
	if _, err := io.Copy(h, f); err != nil {
		return fmt.Errorf("read %s: %w", in.name, err)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return fmt.Errorf("%s cannot be read twice, so it cannot be identified by its content: give an ID: %w", in.name, tidemill.ErrInvalid)
	}
	sum := h.Sum128().Bytes()
	in.prefix, in.hashed = fmt.Sprintf("%s:%s", in.format, hex.EncodeToString(sum[:])), true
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

// keyColumnSetting returns the part of a key prefix that encodes the key column.
func keyColumnSetting(cfg *Config) string {
	if cfg.KeyColumn == "" {
		return ""
	}
	return fmt.Sprintf(":by=%016x", xxh3.HashString(cfg.KeyColumn))
}
