package control

import (
	"context"
	"errors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/foreign"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// loadScoreModelFiles loads the model files that the job's SCORE columns use, so that its spec can be compiled.
func (j *inferredJob) loadScoreModelFiles(ctx context.Context) error {
	svc, doc := j.svc, j.doc
	names := expr.ReferencedModelFiles(doc.Spec)
	place := doc.Place("columns")
	if len(names) > 0 && doc.Spec.Architecture.Kind == tidemill.Graph {
		return &tidemill.InputError{Place: place, What: "a job of kind graph cannot have SCORE columns", Remedy: "use architecture auto, or another kind"}
	}
	for _, name := range names {
		sum := doc.Spec.Files[name]
		if sum == "" {
			return &tidemill.InputError{Place: place, What: "the model file " + name + " was not sent along", Remedy: "submit with a client that supports SCORE"}
		}
		data, err := svc.loadUploadedModelFile(ctx, sum, place)
		if err != nil {
			return err
		}
		j.files = append(j.files, data)
	}
	return nil
}

// loadUploadedModelFile reads a previously uploaded model file of another library, and loads it into this process. place is the
// location that errors refer to.
func (svc *Service) loadUploadedModelFile(ctx context.Context, sum string, place tidemill.Place) ([]byte, error) {
	svc.uploads.Note(sum)
	data, err := snapshot.ReadGraphFile(ctx, svc.cfg.Bucket, sum)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, &tidemill.InputError{Place: place, What: err.Error(), Remedy: "submit again to upload the file again"}
	}
	if err == nil {
		_, err = foreign.LoadCached(sum, func() ([]byte, error) { return data, nil })
	}
	return data, err
}

// setModelFileChecksums stores in s the checksums of the submitted model files that its columns use.
func setModelFileChecksums(s *tidemill.Spec, files map[string]string) {
	s.Files = nil
	for _, name := range expr.ReferencedModelFiles(s) {
		if sum := files[name]; sum != "" {
			if s.Files == nil {
				s.Files = map[string]string{}
			}
			s.Files[name] = sum
		}
	}
}
