package registry

import "slices"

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
