package storefile

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
)

// Names of the entries in a stream's folder.
const (
	ConfigFile   = "meta.inf"
	ChecksumFile = "meta.sum"
	BlocksDir    = "msgs"
	ConsumersDir = "obs"
	// IndexFile and ExpiryFile are in BlocksDir. ExpiryFile has no checksum.
	IndexFile  = "index.db"
	ExpiryFile = "thw.db"
)

// StreamsDir returns the folder that holds the streams of a broker's directory.
func StreamsDir(dir string) string { return filepath.Join(dir, "jetstream", "$G", "streams") }

// Stream is the path of a stream's folder, which need not exist.
type Stream string

// List returns the streams in a folder, sorted by name. It leaves out those that the server had begun to delete.
func List(streamsDir string) ([]Stream, error) {
	entries, err := os.ReadDir(streamsDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var all []Stream
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".") {
			all = append(all, Stream(filepath.Join(streamsDir, e.Name())))
		}
	}
	return all, err
}

// Name returns the stream's name.
func (s Stream) Name() string { return filepath.Base(string(s)) }

// Path returns the path of an entry in the stream's folder.
func (s Stream) Path(elem ...string) string { return filepath.Join(string(s), filepath.Join(elem...)) }

// BlockPath returns the path of the block with the given number.
func (s Stream) BlockPath(number int) string { return s.Path(BlocksDir, strconv.Itoa(number)+".blk") }

// Codec returns the codec of the block with the given number.
func (s Stream) Codec(number int) *Codec { return NewCodec(fmt.Sprintf("%s-%d", s.Name(), number)) }

// Block describes a block's file.
type Block struct {
	Number int
	fs.FileInfo
}

// Blocks returns the stream's blocks, oldest first.
func (s Stream) Blocks() ([]Block, error) {
	entries, err := os.ReadDir(s.Path(BlocksDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var all []Block
	for _, e := range entries {
		digits, isBlock := strings.CutSuffix(e.Name(), ".blk")
		if n, err := strconv.Atoi(digits); isBlock && err == nil {
			info, err := e.Info()
			if err != nil {
				return nil, err
			}
			all = append(all, Block{n, info})
		}
	}
	slices.SortFunc(all, func(a, b Block) int { return cmp.Compare(a.Number, b.Number) })
	return all, nil
}

// IsIndexed reports whether the stream's index is intact, and no block was written or removed after it. The server then opens the
// stream without reading its blocks.
func (s Stream) IsIndexed(blocks []Block) bool {
	path := s.Path(BlocksDir, IndexFile)
	index, err := os.ReadFile(path)
	info, statErr := os.Stat(path)
	folder, folderErr := os.Stat(s.Path(BlocksDir))
	if cmp.Or(err, statErr, folderErr) != nil || len(index) < 2*checksumBytes || len(blocks) == 0 {
		return false
	}
	isNewer := func(b Block) bool { return b.ModTime().After(info.ModTime()) }
	body, sum := index[:len(index)-checksumBytes], index[len(index)-checksumBytes:]
	if isNewer(Block{FileInfo: folder}) || slices.ContainsFunc(blocks, isNewer) || !bytes.Equal(NewCodec(s.Name()).checksum(body), sum) {
		return false
	}
	// The index ends with the checksum of the newest message.
	last := blocks[len(blocks)-1]
	f, err := os.Open(s.BlockPath(last.Number))
	if err != nil {
		return false
	}
	defer f.Close()
	end := make([]byte, checksumBytes)
	_, err = f.ReadAt(end, last.Size()-checksumBytes)
	return err == nil && bytes.HasSuffix(body, end)
}

// Config is the content of a stream's ConfigFile.
type Config struct {
	Created time.Time
	jetstream.StreamConfig
}

// ReadConfig reads the stream's configuration. The error wraps tidemill.ErrCorrupt if the configuration is missing or damaged. Any
// other error means that it may be intact.
func (s Stream) ReadConfig() (c Config, err error) {
	data, err := os.ReadFile(s.Path(ConfigFile))
	sum, sumErr := os.ReadFile(s.Path(ChecksumFile))
	for _, err := range []error{err, sumErr} {
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return c, err
		}
	}
	if !bytes.Equal(sum, s.checksumOfConfig(data)) || json.Unmarshal(data, &c) != nil {
		return Config{}, fmt.Errorf("the configuration of %s: %w", s.Name(), tidemill.ErrCorrupt)
	}
	return c, nil
}

// EncodeConfig returns the contents of ConfigFile and ChecksumFile.
func (s Stream) EncodeConfig(c Config) (data, sum []byte, err error) {
	data, err = json.Marshal(c)
	return data, s.checksumOfConfig(data), err
}

func (s Stream) checksumOfConfig(data []byte) []byte {
	return hex.AppendEncode(nil, NewCodec(s.Name()).checksum(data))
}
