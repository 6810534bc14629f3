// Package rebuild retrains a version from the stream and compares it with the stored one. It takes
// the nearest intact snapshot before the version, reads the schedules of the later manifests, and
// repeats the same rounds in one process. It uses the real parameter server and worker; a replayer
// takes the trainer's place and repeats the original grants.
//
// Equal means bit-identical, in the digest of the state and in every file that serving loads. If
// that cannot be determined (rows that the stream dropped, another numeric profile, a job that was
// not synchronous, snapshots that were collected), Result gives the reason. There is no fallback to
// a weaker comparison.
//
// The only write to the store is a savepoint that holds the snapshot while it is copied. The output
// goes into a separate bucket.
package rebuild
