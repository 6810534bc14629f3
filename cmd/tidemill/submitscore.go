package main

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/expr"
	"github.com/tidemill/tidemill/internal/foreign"
	"github.com/tidemill/tidemill/internal/patherr"
	"github.com/tidemill/tidemill/internal/spec"
)

// modelFile is one that a job's columns compute with.
type modelFile struct {
	name string // as the job says it
	data []byte
}

// modelFiles reads and checks those of a job, relative to its own folder.
func modelFiles(doc *spec.Document, specFile string) ([]modelFile, error) {
	var out []modelFile
	for _, name := range expr.Scored(doc.Spec) {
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
			return nil, bad(fmt.Sprintf("model file %s: %v", path, patherr.Cause(err)), "give its path relative to the job's file")
		case !info.Mode().IsRegular() || info.Size() > foreign.MaxBytes:
			return nil, bad(fmt.Sprintf("%s is no file of at most %d MiB", path, foreign.MaxBytes>>20), "")
		}
		data, err := readModel(path)
		if err != nil {
			return nil, err
		}
		if _, err := foreign.Read(data); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		out = append(out, modelFile{name, data})
	}
	return out, nil
}

// holdModels has this process compute the columns of a job that need model files.
func holdModels(doc *spec.Document, specFile string) error {
	files, err := modelFiles(doc, specFile)
	if err != nil {
		return err
	}
	sums := map[string]string{}
	for _, f := range files {
		sum := sha256.Sum256(f.data)
		sums[f.name] = hex.EncodeToString(sum[:])
		if _, err := foreign.Hold(sums[f.name], func() ([]byte, error) { return f.data, nil }); err != nil {
			return err
		}
	}
	doc.Change(func(s *tidemill.Spec) { s.Files = sums })
	return nil
}

// sendModels stores files in the cluster, and returns how a submission names them.
func sendModels(ctx context.Context, c *cluster, files []modelFile) (map[string]string, error) {
	sums := map[string]string{}
	for _, f := range files {
		sum, err := asked(ctx, c, func(ctx context.Context) (string, error) { return c.jobs.Upload(ctx, f.data, f.name) })
		if err != nil {
			return nil, err
		}
		sums[f.name] = sum
	}
	return sums, nil
}
