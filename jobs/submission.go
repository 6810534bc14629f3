package jobs

// Submission is a job file together with the options of the submit command.
type Submission struct {
	YAML []byte // content of the job file: YAML or an SQL statement
	File string // name of the job file, for error messages
	// UntilEnd makes the job finish at the current end of the stream.
	UntilEnd bool
	// FewVersions says that the caller waits for the job's last version. A job that ends with the rows that exist then makes
	// only the versions that the gate needs, and no live updates.
	FewVersions bool
	From        From
	Graph       string // SHA-256 of the previously uploaded graph file
	// Files maps the name of each model file that the job's columns use to its SHA-256. The files must already be
	// uploaded.
	Files map[string]string
	// RivalOf names the model that the job competes with. It is "" if the job is not a rival.
	RivalOf string
}

// SubmitStatus is the response to a submission. It holds the job's status and, for a warm start, the state that was
// carried over or dropped.
type SubmitStatus struct {
	Status
	From    *Ancestor `json:"from,omitempty"`
	Carried []Item    `json:"carried,omitempty"` // outcome of the warm start for each item; dropped items come first
	Notes   []string  `json:"notes,omitempty"`   // notes for the user, for example about obsolete keys
}

// From specifies the snapshot from which a new job is warm-started.
type From struct {
	// Name is a savepoint of the job's own name (LABEL) or of another job (JOB/LABEL), a snapshot (JOB/NUMBER), or a
	// version (MODEL@V). With "", the job starts from scratch.
	Name string
	// Yes confirms a warm start that drops trained state or skips rows.
	Yes bool
}

// PartBytes is the size of the largest piece of an uploaded file that a node accepts.
const PartBytes = 1 << 20
