// Package modelkind tells from its first bytes what kind of model a file holds. Every command that takes a model file asks it,
// so that none mistakes one kind for a damaged file of another.
package modelkind

import (
	"io"
	"os"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/foreign"
	"github.com/tidemill/tidemill/internal/model/exported"
	"github.com/tidemill/tidemill/internal/model/graphfile"
)

// Kind is a kind of model file.
type Kind int

// The kinds of model files.
const (
	Unknown  Kind = iota
	Exported      // a version that tidemill export wrote
	Graph         // a graph from Keras or PyTorch, which a job trains
	Foreign       // a model of another library, which package foreign reads or gives advice on
)

// Of returns the kind of the file with the given content.
func Of(data []byte) Kind {
	switch {
	case exported.StartsWithMagic(data):
		return Exported
	case graphfile.LooksLikeGraphFile(data):
		return Graph
	case foreign.IsModelFile(data):
		return Foreign
	}
	return Unknown
}

// OfFile is like Of for the file at path, of which it reads only the beginning. It returns Unknown if the file is not regular
// or cannot be read.
func OfFile(path string) Kind {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return Unknown
	}
	f, err := os.Open(path)
	if err != nil {
		return Unknown
	}
	defer f.Close()
	head, _ := io.ReadAll(io.LimitReader(f, 4096)) // the caller reports a file that cannot be read
	return Of(head)
}

// CheckReadableModel returns an error unless the file is an exported model, or a readable model of another library.
func CheckReadableModel(data []byte) error {
	switch Of(data) {
	case Exported:
		return nil
	case Graph:
		return tidemill.Invalid("this is a graph file, which has to be trained first", "name it in a job's architecture.graph")
	default:
		_, err := foreign.Read(data)
		return err
	}
}
