// Package judge decides which versions of a model may serve.
//
// Its input is a version in the store, from any source. Its output is a decision with evidence and,
// if the serving version changes, a champion record (internal/store/registry). To decide, it reads the
// rows after the version's cut and scores them with the version, the champion and a constant
// baseline. The decision rules are in judge/gate, which is pure.
//
// One process at a time judges a model: the holder of the model's lease. The lease's value
// (wire.JudgeStatus) reports what the candidates wait for and the first row that the stream must
// retain. A process that takes over a model needs only the store.
//
//	judge.go                      follows jobs and members, and starts runs; unclaimed_models.go finds models without a judge
//	model_judge.go                the loop for one model, and the interface of the two policies
//	skip_versions.go              skips versions if too many wait
//	restore_model_judge.go        restores a run's state from the store
//	operator_orders.go            promote and rollback; version_label.go has version labels
//	list_and_explain_versions.go  lists and explains versions; publish_judge_status.go publishes a run's status
//
//	internal/line    the policy of the default gate
//	internal/book    the policy that tests each version separately
//	internal/rows    reads the topic
//	internal/models  holds versions in memory
//	internal/record  writes decisions and champion records
//	internal/relay   passes live updates on to replicas
//
// Judging does not require a running job. While a job runs, its champion is monitored on incoming
// rows. After the job has ended, its last candidates are judged on the available rows, and again
// whenever substantially more have arrived. A model with imports, labelled versions or rivals is
// monitored on all rows, with or without a job.
package judge
