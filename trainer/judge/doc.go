// Package judge decides which versions of a model may serve.
//
// Its input is a version in the store, from any source. Its output is a decision with evidence and,
// if the serving version changes, a champion record (internal/store/registry). The decision is
// stored first, and only the champion record changes what serves. To decide, the judge reads the
// rows after the version's cut and scores them with the version, the champion and a constant
// baseline. The decision rules are in trainer/judge/gate, which is pure.
//
// Invariant: a model's quality is tested only on rows that it was not trained on. A manual promotion
// skips the statistical test, but the version must still be intact, load, and give finite
// predictions that equal those of training.
//
// One process at a time judges a model: the holder of the model's lease. It first appends a fence
// record to the chain of champion records, so that its predecessor can no longer publish. It needs
// only the store to take over. The lease's value (wire.JudgeStatus) reports what the candidates wait
// for and the first row that the stream must retain. While no process judges, the champion keeps
// serving.
//
// Judging does not require a running job. While a job runs, its champion is monitored on incoming
// rows. After the job has ended, its last candidates are judged on the available rows, and again
// whenever substantially more have arrived. A model with imports, labelled versions or rivals is
// monitored on all rows, with or without a job.
//
// A modelJudge runs the loop for one model, with one of two policies: internal/line, the default,
// judges a job's successive versions together, and internal/book tests each separately.
// docs/design/gate.md has the reasons.
package judge
