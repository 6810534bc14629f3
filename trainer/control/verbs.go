package control

// The names of the operations on jobs, in the audit log and on the command line.
const (
	VerbSubmit          = "submit"
	VerbUpload          = "upload"
	VerbImport          = "import"
	VerbPause           = "pause"
	VerbResume          = "resume"
	VerbCancel          = "cancel"
	VerbFinish          = "finish"
	VerbDelete          = "delete"
	VerbReplayDead      = "replay-dead"
	VerbSavepoint       = "savepoint"
	VerbSavepoints      = "savepoints"
	VerbDeleteSavepoint = "delete-savepoint"
)
