package registry

import "slices"

// # Version retention
//
// A job makes versions all the time, so the trainer retires old ones: it deletes their files. A version keeps its files while it is in use
// or recent.
//
// Versions in use are kept at any age:
//
//   - the champion, its anchor, and the serve.keep previous champions;
//   - candidates that the gate may still publish;
//   - the six versions that the gate has marked to score rows at the label delay;
//   - versions that were promoted by hand or labelled. Both operations use the rule "write, then check" of garbage collection.
//
// Recent versions are the newest ones that fit two limits:
//
//   - Number. At most 100 are kept, or train.snapshot.keep if that is more. When disk space is short, the limit is train.snapshot.keep.
//   - Size. Together they may take three times the size of the newest version, or 24 MiB if that is more. A file that several versions
//     share counts once. This limit always leaves two versions.
//
// A job keeps more thin versions, because they share most of their files. With a keep above ten, the 24 MiB are 1 GiB. A job from before
// 9552c59 keeps its versions by their number alone.
//
// Records. A retired version keeps its manifest and decisions at first. But a model can publish 8,640 versions a day, so these records are
// compacted too. docs/cluster/storage.md says how many are kept.
//
// Deleted models keep two records: the highest version number, so that numbers are never reused, and a fence record that makes replicas
// unload the model. If records are merely missing, replicas keep serving.
//
// A deleted job likewise keeps the head of its snapshot chain, to fence processes that return.
//
// Rejected:
//   - Keeping the last number in the stream. Store and stream may be restored from different days.

// VersionRetentionState is the state of a version that ChooseVersionsToRetire needs.
type VersionRetentionState struct {
	Number int64
	// Over is set if the gate rejected the version or a newer version superseded it.
	Over bool
	// Held is set if the version has a label, or was or is being promoted manually.
	Held bool
	// Gone is set if the version's files have already been deleted.
	Gone bool
}

// ChooseVersionsToRetire returns the versions whose files may be deleted, in ascending order. versions must be in ascending
// order, and champions in the order in which they served. These versions are retained:
//   - the newest versions, as many as the argument keep specifies;
//   - the champion and its anchor;
//   - previous champions, at most as many as the argument older specifies;
//   - held versions;
//   - versions after the champion that the gate can still publish, because they are neither rejected nor superseded.
func ChooseVersionsToRetire(versions []VersionRetentionState, champions []int64, anchor int64, keep, older int) []int64 {
	serves := int64(0)
	if len(champions) > 0 {
		serves = champions[len(champions)-1]
	}
	stay := map[int64]bool{}
	for _, v := range slices.Backward(champions) {
		if len(stay) > older {
			break // the current champion and enough previous champions are already retained
		}
		stay[v] = true
	}
	stay[anchor] = true
	var out []int64
	for i, v := range versions {
		if len(versions)-i <= max(1, keep) || v.Held || v.Gone || stay[v.Number] || v.Number > serves && !v.Over {
			continue
		}
		out = append(out, v.Number)
	}
	return out
}
