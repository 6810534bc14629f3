// Package rebuild retrains a version from the stream and compares the result with the stored version. It takes the
// nearest intact snapshot before the version, reads the schedules of the later manifests, and repeats the same rounds
// in one process. It uses the real parameter server and worker; a standInTrainer takes the trainer's place and repeats the
// original grants.
//
// The two are equal only if the state's digest and every file that serving loads are bit-identical. If that cannot be
// determined, Result gives the reason: dropped rows, a different numeric profile, asynchronous training, or collected
// snapshots. There is no fallback to a weaker comparison.
//
// The only write to the store is a savepoint that pins the snapshot while it is copied. The output goes into a separate
// bucket.
package rebuild
