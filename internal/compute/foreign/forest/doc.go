// Package forest evaluates ensembles of decision trees, independently of the library that trained
// them.
//
// A file reader fills Trees, using its library's comparison rules; New validates them and lays them
// out for traversal. A row's sum does not depend on the other rows of its batch: trees are added in
// order, starting from Base.
package forest
