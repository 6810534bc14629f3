package control

import (
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/model/upload"
	"github.com/tidemill/tidemill/jobs"
)

// Uses lists the names that a submission touches, so that its sender's rights can be checked.
type Uses struct {
	Jobs   []string // jobs, pipes and models that the submission creates, starts from or competes with
	Reads  []string // topics that the submission reads
	Fills  []string // topics that the submission writes to
	Scores []string // models whose predictions the submission stores
	Kafka  bool     // whether the submission makes nodes read files and dial Kafka brokers of its choice
}

// UsesOf returns the names that a submission touches. It parses the submission as Accept does, and returns the same
// errors for a malformed one. It does no I/O.
func UsesOf(s *jobs.Submission) (Uses, error) {
	var u Uses
	if err := upload.CheckJobFileSize(s.YAML); err != nil {
		return u, err
	}
	if sql.IsInsert(s.YAML) {
		err := u.addNamesFromPipeSQL(s.YAML, s.File)
		return u, err
	}
	doc, rows, _, err := parseJobFile(s.YAML, s.File)
	if err != nil {
		return u, err
	}
	if rows != nil && s.RivalOf != "" {
		doc.Spec.Stream.Topic = joinedTopicOfModel(doc, rows, s.RivalOf)
	}
	u.Jobs = append(u.Jobs, doc.Spec.Model)
	u.addTopicsFromStreamSpec(&doc.Spec.Stream)
	if zerofill.Wanted(doc.Spec) {
		source := zerofill.SourceTopic(doc.Spec.Stream.Topic)
		filled := zerofill.TopicName(source, 1)
		u.Jobs, u.Reads, u.Fills = append(u.Jobs, filled), append(u.Reads, source, filled), append(u.Fills, filled)
	}
	if s.RivalOf == doc.Spec.Model {
		u.Jobs = append(u.Jobs, s.RivalOf+rivalSuffix)
	} else if s.RivalOf != "" {
		u.Jobs = append(u.Jobs, s.RivalOf)
	}
	// The name is split as Service.warmStartManifest splits it. A bare name is a savepoint of the new job itself.
	if model, _, ok := strings.Cut(s.From.Name, "@"); ok {
		u.Jobs = append(u.Jobs, model)
	} else if job, _, ok := strings.Cut(s.From.Name, "/"); ok {
		u.Jobs = append(u.Jobs, job)
	}
	if rows != nil {
		own := u
		err = rows.Located(u.addNamesFromPipeSQL([]byte(rows.SQL), s.File))
		if s.RivalOf != "" { // a rival does not start a pipe of its own
			u.Jobs, u.Fills = own.Jobs, own.Fills
		}
	}
	return u, err
}

func (u *Uses) addTopicsFromStreamSpec(s *tidemill.StreamSpec) {
	u.Reads, u.Kafka = append(u.Reads, s.Topic), u.Kafka || s.Kafka != nil
	if s.Follow != "" {
		u.Reads = append(u.Reads, s.Follow)
	}
}

func (u *Uses) addNamesFromPipeSQL(text []byte, file string) error {
	stmt, err := sql.TranslatePipe(text, file)
	if err != nil {
		return err
	}
	doc, err := stmt.Parse()
	if err != nil {
		return err
	}
	u.Jobs, u.Fills = append(u.Jobs, stmt.Name), append(u.Fills, stmt.Into)
	u.addTopicsFromStreamSpec(&doc.Spec.Stream)
	for i := range stmt.Joins {
		u.Reads = append(u.Reads, stmt.Joins[i].Topic)
	}
	for _, item := range stmt.Items {
		if item.Model != "" {
			u.Scores = append(u.Scores, item.Model)
		}
		if item.Later != nil {
			u.Reads = append(u.Reads, item.Later.Topic)
		}
	}
	return nil
}
