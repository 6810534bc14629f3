package jobfile

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/compute/foreign"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// Model is a model file that a job's score columns use.
type Model struct {
	Name string // file name as written in the job
	Data []byte
}

// ReadReferencedModelFiles reads and validates the model files that a job names. Relative paths start at the job file's folder.
func ReadReferencedModelFiles(doc *spec.Document, specFile string) ([]Model, error) {
	var out []Model
	for _, name := range expr.ReferencedModelFiles(doc.Spec) {
		path := name
		if specFile != "-" && !filepath.IsAbs(name) {
			path = filepath.Join(filepath.Dir(specFile), name)
		}
		bad := func(what, remedy string) error {
			return &tidemill.InputError{Place: doc.Place("columns"), What: what, Remedy: remedy}
		}
		info, err := os.Stat(path)
		switch {
		case err != nil:
			return nil, bad(fmt.Sprintf("model file %s: %v", path, errtext.WithoutPath(err)), "give its path relative to the job's file")
		case !info.Mode().IsRegular() || info.Size() > foreign.MaxBytes:
			return nil, bad(fmt.Sprintf("%s is not a regular file of at most %d MiB", path, foreign.MaxBytes>>20), "")
		}
		data, err := input.ReadForeignModel(path)
		if err != nil {
			return nil, err
		}
		if _, err := foreign.Read(data); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		out = append(out, Model{name, data})
	}
	return out, nil
}

// LoadModelsForScoreColumns loads a job's model files into this process, so that it can compute the job's score columns. It records their
// checksums in doc.
func LoadModelsForScoreColumns(doc *spec.Document, specFile string) error {
	files, err := ReadReferencedModelFiles(doc, specFile)
	if err != nil {
		return err
	}
	sums := map[string]string{}
	for _, f := range files {
		sum := sha256.Sum256(f.Data)
		sums[f.Name] = hex.EncodeToString(sum[:])
		if _, err := foreign.LoadCached(sums[f.Name], func() ([]byte, error) { return f.Data, nil }); err != nil {
			return err
		}
	}
	doc.Change(func(s *tidemill.Spec) { s.Files = sums })
	return nil
}
